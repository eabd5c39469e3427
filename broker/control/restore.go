package control

import (
	"weida/broker/control/clusterid"
	"weida/broker/control/feature"
	"weida/internal/varint"
)

const numberEndRestore = 50

// EndRestore lets a cluster that replaces a lost one serve applications. It changes nothing in any other cluster.
type EndRestore struct {
	// AMQPSince is State.AMQPSince of the lost cluster. The new one keeps the defaults that its applications know.
	AMQPSince uint32
}

// Restoring reports whether the cluster replaces a lost one, and has not applied an EndRestore.
func (s *State) Restoring() bool {
	id, _ := clusterid.Parse(s.cluster.ID) // a cluster that is not founded has no id
	return id.Restored() && !s.restoreEnded
}

// RestoreEnded reports whether an EndRestore has taken effect.
func (s *State) RestoreEnded() bool { return s.restoreEnded }

// AMQPSince returns the cluster version, 7 or 8, whose AMQP defaults the cluster keeps. It is 0 for today's defaults.
func (s *State) AMQPSince() uint32 {
	switch {
	case s.fromVersion7 || s.clusterVersion == MaintenanceVersion:
		return MaintenanceVersion
	case s.upgradedTo9 || s.clusterVersion == MaintenanceVersion+1:
		return MaintenanceVersion + 1
	}
	return 0
}

func (s *State) endRestore(c *EndRestore) Result {
	if !s.Restoring() {
		return Result{}
	}
	var r requirement
	r.add(true, "the end of a restore needs", feature.RestoredClusters)
	if err := r.check(KindCluster, "", s.ClusterVersion()); err != nil {
		return Result{Err: err}
	}
	s.restoreEnded = true
	s.fromVersion7, s.upgradedTo9 = c.AMQPSince == MaintenanceVersion, c.AMQPSince != 0
	return Result{Changed: true}
}

func (c *EndRestore) append(b []byte) []byte {
	return varint.Append(append(b, numberEndRestore), uint64(c.AMQPSince))
}

func (d *decoder) endRestore() *EndRestore {
	since := d.Uint()
	if since > uint64(MaxClusterVersion) {
		d.Fail("an unknown cluster version")
	}
	return &EndRestore{AMQPSince: uint32(since)}
}

func (s *State) writeRestoreEnded(add func([]byte)) {
	if s.restoreEnded {
		add([]byte{1})
	}
}

func (s *State) readRestoreEnded(d *decoder) {
	if s.restoreEnded = d.Byte() == 1; !s.restoreEnded {
		d.Fail("the value is not 1")
	}
}

func (c *Found) writeID(add func([]byte)) {
	if c.ID != "" {
		add(appendText(nil, c.ID))
	}
}

func (c *Found) readID(d *decoder) {
	if c.ID = d.text(); c.ID == "" {
		d.Fail("the id is empty")
	}
}
