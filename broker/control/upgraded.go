package control

import (
	"weida/broker/control/feature"
	"weida/internal/varint"
)

// Some behaviour of the AMQP listener changes with cluster version 9, and programs may depend on the earlier one. The
// registry therefore stores whether the cluster has served them.

// UpgradedToVersion9 reports whether the cluster has reached version 9 from an earlier version with the AMQP listener.
func (s *State) UpgradedToVersion9() bool { return s.upgradedTo9 }

// noteUpgrade is called before the cluster version rises.
func (s *State) noteUpgrade(to uint32) {
	const version9 = 9
	if s.clusterVersion >= MaintenanceVersion && s.clusterVersion < version9 && to >= version9 {
		s.upgradedTo9 = true
	}
	if s.clusterVersion < feature.DeclaredArguments && to >= feature.DeclaredArguments && len(s.queues) > 0 {
		s.version11At = s.version
	}
	if s.clusterVersion < feature.DelayQueues && to >= feature.DelayQueues && len(s.index.delayedExchanges) > 0 {
		s.delayQueuesAt = s.version
	}
}

// PredatesVersion11 reports whether the queue with a uid was created before the cluster reached version 11.
func PredatesVersion11(s *State, uid uint64) bool { return uid < s.version11At }

func (s *State) writeVersion11At(add func([]byte)) {
	if s.version11At != 0 {
		add(varint.Append(nil, s.version11At))
	}
}

func (s *State) readVersion11At(d *decoder) {
	s.version11At = d.Uint()
	if s.version11At == 0 {
		d.Fail("the index is 0")
	}
}

// writeDelayQueuesAt keeps the snapshot equal to that of release 0.8.0, which reads the index.
func (s *State) writeDelayQueuesAt(add func([]byte)) {
	if s.delayQueuesAt != 0 {
		add(varint.Append(nil, s.delayQueuesAt))
	}
}

func (s *State) readDelayQueuesAt(d *decoder) {
	s.delayQueuesAt = d.Uint()
	if s.delayQueuesAt == 0 {
		d.Fail("the index is 0")
	}
}

func (s *State) writeUpgradedTo9(add func([]byte)) {
	if s.upgradedTo9 {
		add([]byte{1})
	}
}

func (s *State) readUpgradedTo9(d *decoder) {
	if s.upgradedTo9 = d.Byte() == 1; !s.upgradedTo9 {
		d.Fail("the value is not 1")
	}
}
