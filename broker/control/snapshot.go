package control

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"weida/internal/lists"
	"weida/internal/varint"
)

// snapshotVersion is the first byte of every snapshot. Version 1 had neither nodes nor steps of placements, version 2
// no nonces of nodes. Version 4 adds the cluster version, and is written only once that has been raised. From
// cluster version 4 on the clients follow, from cluster version 5 on the delivery policies, and from cluster version 7
// on an extension block.
const (
	snapshotVersion         = 4
	unraisedSnapshotVersion = 3
)

// Snapshot encodes the whole registry. The same state gives the same bytes.
func (s *State) Snapshot() []byte { return s.Snapshotter()() }

// Snapshotter returns a function that gives the Snapshot of the registry as it is now. The function needs no lock, and
// does most of the work for the queues.
func (s *State) Snapshotter() func() []byte { return s.withDeclaredSpecs().encoder() }

// encoder copies the queues, and encodes everything else at once.
func (s *State) encoder() func() []byte {
	head := []byte{unraisedSnapshotVersion}
	if s.ClusterVersion() > FirstClusterVersion {
		head = varint.Append([]byte{snapshotVersion}, uint64(s.clusterVersion))
	}
	head = binary.AppendUvarint(head, s.version)
	head = appendCluster(head, &s.cluster)
	head = binary.AppendUvarint(head, uint64(s.nodes.len()))
	for _, name := range slices.Sorted(maps.Keys(s.nodes.byName)) {
		head = appendNode(head, s.nodes.byName[name])
	}
	afterQueues := binary.AppendUvarint(nil, uint64(len(s.connectors)))
	for _, name := range slices.Sorted(maps.Keys(s.connectors)) {
		c := s.connectors[name]
		afterQueues = appendStatus(appendConnectorSpec(appendMetadata(afterQueues, &c.Metadata), &c.Spec), &c.Status)
	}
	afterQueues = s.placements.retired.append(afterQueues)
	if s.ClusterVersion() >= OperationsVersion {
		afterQueues = s.clients.append(afterQueues, s.ClusterVersion())
	}
	frozen := &State{clusterVersion: s.clusterVersion}
	frozen.ordered = lists.Map(s.ordered, func(q *Queue) *Queue { return new(q.clone()) })
	fields := lists.Map(s.otherExtensions(), extensionField.recorded)
	return func() []byte {
		queues := slices.Clone(frozen.ordered)
		sortByName(queues)
		b := append(make([]byte, 0, len(queues)*queueSizeUsual), head...)
		b = binary.AppendUvarint(b, uint64(len(queues)))
		for _, q := range queues {
			b = appendStatus(appendQueueSpec(appendMetadata(b, &q.Metadata), &q.Spec), &q.Status)
		}
		b = append(b, afterQueues...)
		if frozen.ClusterVersion() >= DeliveryVersion {
			b = appendPolicies(b, queues)
		}
		return appendExtensions(b, slices.Concat(fields, frozen.queueExtensions()))
	}
}

// Restore decodes a snapshot. It refuses states that no log can produce, and allocates no more than the input's length
// justifies. It does not retain b. The history of changes starts empty.
func Restore(b []byte) (*State, error) {
	s, err := decodeState(b)
	if err == nil {
		s.restorePolicies()
		s.reindexAll()
	}
	return s, err
}

// Copier returns a function that makes a copy of the registry as it is now, without its history. The function needs no
// lock. Unlike Restore, it does not compute the effective specs again.
func (s *State) Copier() func() *State {
	encode, declared, policies := s.encoder(), maps.Clone(s.declared), s.policies
	return func() *State {
		copied, err := decodeState(encode())
		if err != nil {
			panic("bug: control: the registry cannot decode itself: " + err.Error())
		}
		copied.declared = maps.Clone(declared)
		copied.policies = policies
		copied.reindexAll()
		return copied
	}
}

func decodeState(b []byte) (*State, error) {
	if len(b) == 0 {
		return nil, errors.New("control: snapshot: cut short")
	}
	if b[0] == 0 || b[0] > snapshotVersion {
		return nil, fmt.Errorf("control: snapshot of version %d, this build reads 1 to %d", b[0], snapshotVersion)
	}
	d := newDecoder(b[1:])
	s := new(State)
	if b[0] > unraisedSnapshotVersion {
		s.clusterVersion = d.clusterVersion()
	}
	s.version = d.Uint()
	s.history.floor = s.version
	s.exchanges.routes.SetVersion(s.version)
	if b[0] >= 2 {
		d.members(s, b[0])
	}
	d.resources(s, b[0])
	if b[0] >= 2 {
		s.placements.retired.read(&d, &s.nodes)
	}
	if s.ClusterVersion() >= OperationsVersion {
		d.clients(s)
	}
	if s.ClusterVersion() >= DeliveryVersion {
		d.policies(s)
	}
	err := decodeExtensions(&d, s.extensions)
	if s.ClusterVersion() < MaintenanceVersion {
		err = d.End()
	}
	if err != nil {
		return nil, fmt.Errorf("control: snapshot: %w", err)
	}
	s.allowBindsByPublish()
	for _, q := range s.queues { // only now is it known which are exclusive
		s.placements.loads.count(q.object(), 1)
	}
	return s, nil
}

// members reads the control group and the nodes.
func (d *decoder) members(s *State, version byte) {
	c := d.cluster()
	last := ""
	for range d.count(nodeSizeMin) {
		n := d.node(version)
		if d.Err == nil {
			d.checkNode(s, n, last)
			s.put(n.object())
		}
		last = n.Metadata.Name
	}
	if d.Err == nil {
		if why := s.nodes.rowsFlaw(c.Step, c.Replicas); why != "" {
			d.Fail("the control group: " + why)
		}
		s.cluster = c
	}
}

// resources reads queues and connectors.
func (d *decoder) resources(s *State, version byte) {
	status := d.status
	if version == 1 {
		status = d.status1
	}
	last := ""
	for range d.count(queueSizeMin) {
		q := &Queue{Kind: KindQueue, Metadata: d.metadata(), Spec: d.queueSpec(), Status: status()}
		if d.Err == nil {
			d.check(s, KindQueue, &q.Metadata, &q.Status, last, queueFlaw(&q.Spec))
			s.nodes.shareTexts(q.Status.Placement)
			s.put(q.object())
		}
		last = q.Metadata.Name
	}
	slices.SortFunc(s.ordered, compareUIDs)
	last = ""
	for range d.count(connectorSizeMin) {
		c := &Connector{Kind: KindConnector, Metadata: d.metadata(), Spec: d.connectorSpec(), Status: status()}
		if d.Err == nil {
			d.check(s, KindConnector, &c.Metadata, &c.Status, last, "")
			s.put(c.object())
			s.placements.loads.count(c.object(), 1)
		}
		last = c.Metadata.Name
	}
}

// shareTexts saves memory: it replaces the texts of decoded replicas by the equal ones of their nodes.
func (t *nodeTable) shareTexts(rows []Replica) {
	for i := range rows {
		r := &rows[i]
		if n := t.get(r.Number); n != nil && r.Node == n.Spec.Fingerprint && r.Disk == n.Status.Disk {
			r.Node = n.Spec.Fingerprint
			r.Disk = n.Status.Disk
		}
	}
}

// checkNode refuses a node that no log can produce.
func (d *decoder) checkNode(s *State, n *Node, last string) {
	m := &n.Metadata
	_, known := s.names[m.UID]
	removing := m.DeletionTimestamp != 0
	var why string
	switch {
	case flaw(m.Name, 1, memberMax) != "" || flaw(n.Spec.Fingerprint, 1, memberMax) != "":
		why = "invalid name or fingerprint"
	case m.Name <= last:
		why = "names out of order"
	case m.UID == 0 || known || m.ResourceVersion < m.UID || m.ResourceVersion > s.version || m.Generation != 1:
		why = "number is zero or duplicate, or version is out of range"
	case m.CreationTimestamp <= 0 || m.DeletionTimestamp < 0 || m.DrainUntil != m.DeletionTimestamp:
		why = "inconsistent timestamps"
	case removing != (n.Status.State == NodeRemoving) || !knownState(n.Status.State):
		why = "state is unknown or contradicts the deletion timestamp"
	case len(n.Status.Conditions) > conditionsMax:
		why = "too many conditions"
	}
	for _, o := range s.nodes.byName {
		if o.Spec.Fingerprint == n.Spec.Fingerprint {
			why = "duplicate fingerprint"
		}
	}
	if why != "" {
		d.Fail(fmt.Sprintf("%s %.80q: %s", KindNode, m.Name, why))
	}
}

func knownState(s NodeState) bool {
	switch s {
	case NodeJoining, NodeMember, NodeDraining, NodeRemoving:
		return true
	}
	return false
}

// The fewest bytes a resource takes.
const (
	nodeSizeMin      = 7 + 3 + 5
	queueSizeMin     = 7 + 8 + 5
	connectorSizeMin = 7 + 7 + 5
)

// queueSizeUsual is about the bytes of a queue with three replicas.
const queueSizeUsual = 512

// check refuses a resource that no log can produce. It ignores limits that may differ between builds, so that existing
// resources survive a stricter limit.
func (d *decoder) check(s *State, k Kind, m *Metadata, st *Status, last, specFlaw string) {
	why := specFlaw
	deleting := m.DeletionTimestamp != 0
	_, known := s.names[m.UID]
	switch {
	case why != "":
	case flaw(m.Name, 1, NameMax) != "":
		why = "a name " + flaw(m.Name, 1, NameMax)
	case m.Name <= last:
		why = "names out of order"
	case m.UID == 0 || (known && k != KindDefinition): // the entry of a queue can make policies
		why = "uid is zero or duplicate"
	case m.ResourceVersion < m.UID || m.ResourceVersion > s.version:
		why = "version is below the uid or beyond the log"
	case m.Generation == 0 || m.Generation > 1+m.ResourceVersion-m.UID || st.ObservedGeneration > m.Generation:
		why = "generation or observed generation is out of range"
	case m.CreationTimestamp <= 0 || deleting != (m.DrainUntil != 0) || deleting && m.ResourceVersion == m.UID:
		why = "inconsistent timestamps"
	case deleting && (m.DeletionTimestamp < 0 || m.DrainUntil < m.DeletionTimestamp):
		why = "draining that ends before it begins"
	case deleting != (st.Phase == Deleting) || st.Destroying && !deleting:
		why = "phase contradicts the deletion timestamp"
	case validateStatus(k, m.Name, st) != nil:
		why = validateStatus(k, m.Name, st).Message
	default:
		why = s.nodes.rowsFlaw(st.Step, st.Placement)
	}
	if why != "" {
		d.Fail(fmt.Sprintf("%s %.80q: %s", k, m.Name, why))
	}
}

func queueFlaw(s *QueueSpec) string {
	if s.Replicas < 1 || s.Durability != Flushed && s.Durability != Written || s.DrainDeadline <= 0 {
		return "a spec without replicas, durability or drain deadline"
	}
	return ""
}
