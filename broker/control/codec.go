package control

import (
	"encoding/binary"
	"maps"
	"slices"

	"weida/internal/varint"
)

// The encoding of resources in commands and snapshots. It is canonical: numbers are varints in their shortest form,
// strings and lists carry their length, and maps are sorted by key.

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendTexts(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = appendText(b, s)
	}
	return b
}

func appendMetadata(b []byte, m *Metadata) []byte {
	b = appendText(b, m.Name)
	b = varint.Append(b, m.UID, m.Generation, m.ResourceVersion)
	b = binary.AppendVarint(b, m.CreationTimestamp)
	b = binary.AppendVarint(b, m.DeletionTimestamp)
	return binary.AppendVarint(b, m.DrainUntil)
}

func appendQueueSpec(b []byte, s *QueueSpec) []byte {
	b = binary.AppendVarint(b, int64(s.Replicas))
	b = appendText(b, string(s.Durability))
	b = varint.Append(b, s.Limits.Messages, s.Limits.Bytes, s.Limits.MessageBytes)
	b = binary.AppendUvarint(b, uint64(len(s.Placement.Nodes)))
	for _, n := range s.Placement.Nodes {
		b = appendText(b, n)
	}
	b = appendText(b, s.Placement.PreferredLeader)
	return binary.AppendVarint(b, int64(s.DrainDeadline))
}

func appendConnectorSpec(b []byte, s *ConnectorSpec) []byte {
	b = appendText(appendText(appendText(b, s.Protocol), s.Direction), s.Address)
	b = binary.AppendUvarint(b, uint64(len(s.Policy)))
	for _, k := range slices.Sorted(maps.Keys(s.Policy)) {
		b = appendText(appendText(b, k), s.Policy[k])
	}
	return appendText(appendText(appendText(b, s.Queue), s.Evidence), s.Loss)
}

// appendStatus1 encodes a status in the format of version 1.
func appendStatus1(b []byte, s *Status) []byte {
	b = binary.AppendUvarint(b, s.ObservedGeneration)
	b = appendText(b, string(s.Phase))
	b = varint.AppendBool(b, s.Destroying)
	b = binary.AppendUvarint(b, uint64(len(s.Placement)))
	for _, r := range s.Placement {
		b = varint.AppendBool(appendText(appendText(b, r.Node), r.Disk), r.Owner)
	}
	return appendConditions(b, s.Conditions)
}

// decoder reads resources. It allocates no more than the input's length justifies.
type decoder struct{ varint.Reader }

func newDecoder(b []byte) decoder { return decoder{varint.Reader{Rest: b}} }

func (d *decoder) text() string { return string(d.Take(d.Uint())) }

func (d *decoder) texts() (list []string) {
	for range d.count(1) {
		list = append(list, d.text())
	}
	return list
}

// count reads the length of a list whose elements take at least size bytes each.
func (d *decoder) count(size int) int {
	n := d.Uint()
	if n > uint64(len(d.Rest)/size) {
		d.Fail("a list is cut short")
		return 0
	}
	return int(n)
}

func (d *decoder) metadata() Metadata {
	return Metadata{
		Name: d.text(), UID: d.Uint(), Generation: d.Uint(), ResourceVersion: d.Uint(),
		CreationTimestamp: d.Int(), DeletionTimestamp: d.Int(), DrainUntil: d.Int(),
	}
}

func (d *decoder) queueSpec() QueueSpec {
	var s QueueSpec
	s.Replicas = int(d.Int())
	s.Durability = Durability(d.text())
	s.Limits = QueueLimits{Messages: d.Uint(), Bytes: d.Uint(), MessageBytes: d.Uint()}
	for range d.count(1) {
		s.Placement.Nodes = append(s.Placement.Nodes, d.text())
	}
	s.Placement.PreferredLeader = d.text()
	s.DrainDeadline = Duration(d.Int())
	return s
}

func (d *decoder) connectorSpec() ConnectorSpec {
	s := ConnectorSpec{Protocol: d.text(), Direction: d.text(), Address: d.text()}
	last := ""
	for i := range d.count(2) {
		k, v := d.text(), d.text()
		if i == 0 {
			s.Policy = make(map[string]string)
		} else if k <= last {
			d.Fail("keys of a policy out of order")
		}
		last, s.Policy[k] = k, v
	}
	s.Queue, s.Evidence, s.Loss = d.text(), d.text(), d.text()
	return s
}

// status1 decodes a status of version 1.
func (d *decoder) status1() Status {
	s := Status{ObservedGeneration: d.Uint(), Phase: Phase(d.text()), Destroying: d.Bool()}
	for range d.count(3) {
		s.Placement = append(s.Placement, Replica{Node: d.text(), Disk: d.text(), Owner: d.Bool()})
	}
	s.Conditions = d.conditions()
	return s
}

func appendNodeSpec(b []byte, s *NodeSpec) []byte {
	return appendText(appendText(appendText(b, s.Fingerprint), s.Address), s.Admin)
}

func (d *decoder) nodeSpec() NodeSpec {
	return NodeSpec{Fingerprint: d.text(), Address: d.text(), Admin: d.text()}
}

// Flag bits of an encoded replica.
const (
	isOwner = 1 << iota
	isLearner
	leads
	isMade
	// The bits from reasonShift on are the number of the MoveReason, since cluster version 8.
	reasonShift = iota
)

func appendReplica(b []byte, r *Replica) []byte {
	b = varint.Append(b, r.Replica, r.Number)
	b = appendText(appendText(b, r.Node), r.Disk)
	bits := r.Reason.number() << reasonShift
	for i, set := range []bool{r.Owner, r.Learner, r.Lead, r.Made} {
		if set {
			bits |= 1 << i
		}
	}
	return appendText(appendText(append(b, bits), string(r.Next)), r.Lost)
}

// replicaSizeMin is the fewest bytes a replica takes.
const replicaSizeMin = 7

func (d *decoder) replica() Replica {
	r := Replica{Replica: d.Uint(), Number: d.Uint(), Node: d.text(), Disk: d.text()}
	bits := d.Byte()
	r.Reason = d.moveReason(bits >> reasonShift)
	r.Owner, r.Learner, r.Lead, r.Made = bits&isOwner != 0, bits&isLearner != 0, bits&leads != 0, bits&isMade != 0
	r.Next, r.Lost = Next(d.text()), d.text()
	return r
}

func appendReplicas(b []byte, list []Replica) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for i := range list {
		b = appendReplica(b, &list[i])
	}
	return b
}

func (d *decoder) replicas() []Replica {
	n := d.count(replicaSizeMin)
	list := slices.Grow([]Replica(nil), n)
	for range n {
		list = append(list, d.replica())
	}
	return list
}

func appendConditions(b []byte, list []Condition) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, c := range list {
		b = appendText(appendText(appendText(b, c.Type), c.Reason), c.Message)
	}
	return b
}

func (d *decoder) conditions() []Condition {
	var list []Condition
	for range d.count(3) {
		list = append(list, Condition{Type: d.text(), Reason: d.text(), Message: d.text()})
	}
	return list
}

// appendFindings encodes the part of a status that reconcilers write.
func appendFindings(b []byte, s *Status) []byte {
	b = binary.AppendUvarint(b, s.ObservedGeneration)
	b = varint.AppendBool(appendText(b, string(s.Phase)), s.Destroying)
	return appendConditions(b, s.Conditions)
}

func (d *decoder) findings() Status {
	return Status{ObservedGeneration: d.Uint(), Phase: Phase(d.text()), Destroying: d.Bool(), Conditions: d.conditions()}
}

// appendStatus encodes a whole status.
func appendStatus(b []byte, s *Status) []byte {
	b = varint.Append(appendFindings(b, s), s.Epoch)
	b = appendReplicas(appendText(b, string(s.Step)), s.Placement)
	b = binary.AppendUvarint(b, uint64(len(s.Founders)))
	for _, f := range s.Founders {
		b = varint.Append(b, f.Replica, f.Number)
	}
	return b
}

func (d *decoder) status() Status {
	s := d.findings()
	s.Epoch, s.Step, s.Placement = d.Uint(), Step(d.text()), d.replicas()
	for range d.count(2) {
		s.Founders = append(s.Founders, Founder{d.Uint(), d.Uint()})
	}
	return s
}

func appendNode(b []byte, n *Node) []byte {
	b = appendNodeSpec(appendMetadata(b, &n.Metadata), &n.Spec)
	b = varint.AppendBool(appendText(b, string(n.Status.State)), n.Status.Voter)
	b = appendText(varint.Append(appendText(b, n.Status.Disk), n.Status.Incarnation), n.Status.Nonce)
	return appendConditions(b, n.Status.Conditions)
}

func (d *decoder) node(version byte) *Node {
	n := &Node{Kind: KindNode, Metadata: d.metadata(), Spec: d.nodeSpec(), Status: NodeStatus{
		State: NodeState(d.text()), Voter: d.Bool(), Disk: d.text(), Incarnation: d.Uint(),
	}}
	if version >= 3 {
		n.Status.Nonce = d.text()
	}
	n.Status.Conditions = d.conditions()
	return n
}

func appendCluster(b []byte, c *Cluster) []byte {
	b = varint.Append(appendText(b, c.ID), c.Epoch)
	return appendReplicas(appendText(b, string(c.Step)), c.Replicas)
}

func (d *decoder) cluster() Cluster {
	return Cluster{ID: d.text(), Epoch: d.Uint(), Step: Step(d.text()), Replicas: d.replicas()}
}

func (c *Observe) append(b []byte, rules int) []byte {
	b = varint.Append(appendText(b, string(c.Kind)), c.UID, c.Generation)
	if rules == 1 {
		return appendStatus1(b, &c.Status)
	}
	b = appendFindings(varint.Append(b, c.Epoch), &c.Status)
	b = binary.AppendUvarint(b, uint64(len(c.Made)))
	return varint.Append(b, c.Made...)
}

func (d *decoder) observe(rules int) *Observe {
	c := &Observe{Kind: Kind(d.text()), UID: d.Uint(), Generation: d.Uint()}
	if rules == 1 {
		c.Status = d.status1()
		return c
	}
	c.Epoch, c.Status = d.Uint(), d.findings()
	for range d.count(1) {
		c.Made = append(c.Made, d.Uint())
	}
	return c
}

func (c *Found) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendVarint(b, c.At), uint64(len(c.Seeds)))
	for _, s := range c.Seeds {
		b = appendText(appendText(appendText(appendText(b, s.Name), s.Fingerprint), s.Address), s.Admin)
	}
	return b
}

func (d *decoder) found() *Found {
	c := &Found{At: d.Int()}
	for range d.count(4) {
		c.Seeds = append(c.Seeds, Seed{d.text(), d.text(), d.text(), d.text()})
	}
	return c
}

func (c *Register) append(b []byte) []byte {
	b = appendText(appendText(appendNodeSpec(b, &c.NodeSpec), c.Name), c.Disk)
	b = binary.AppendVarint(varint.Append(b, c.Incarnation), c.At)
	if c.number() == numberRegister {
		return b
	}
	return appendText(appendText(b, c.Nonce), c.After)
}

// number returns the command number. A Register without nonces keeps the older encoding.
func (c *Register) number() byte {
	if c.Nonce == "" && c.After == "" {
		return numberRegister
	}
	return numberRegisterNonce
}

func (d *decoder) register(number byte) *Register {
	c := &Register{NodeSpec: d.nodeSpec(), Name: d.text(), Disk: d.text(), Incarnation: d.Uint(), At: d.Int()}
	if number == numberRegisterNonce {
		if c.Nonce, c.After = d.text(), d.text(); c.Nonce == "" && c.After == "" {
			d.Fail("a registration with nonces has none")
		}
	}
	return c
}

func (c *Place) append(b []byte) []byte {
	return appendSpots(varint.Append(appendText(b, string(c.Kind)), c.UID, c.Generation, c.Epoch), c.Want)
}

func appendSpots(b []byte, list []Spot) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, w := range list {
		b = varint.AppendBool(varint.AppendBool(varint.Append(b, w.Number), w.Learner), w.Lead)
	}
	return b
}

func (d *decoder) spots() (list []Spot) {
	for range d.count(3) {
		list = append(list, Spot{d.Uint(), d.Bool(), d.Bool()})
	}
	return list
}

func (d *decoder) place() *Place {
	return &Place{Kind: Kind(d.text()), UID: d.Uint(), Generation: d.Uint(), Epoch: d.Uint(), Want: d.spots()}
}

func (c *Lost) append(b []byte) []byte {
	if c.Kind == "" {
		b = append(b, numberLost)
	} else {
		b = appendText(append(b, numberDamaged), string(c.Kind))
	}
	return appendText(varint.Append(b, c.UID, c.Replica), c.Reason)
}
