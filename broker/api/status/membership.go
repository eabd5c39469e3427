package status

import (
	"cmp"
	"slices"

	"weida/broker/control"
)

// MemberList is the answer of GET /v1/members: what any client needs to reach the cluster.
type MemberList struct {
	ResourceVersion uint64          `json:"resourceVersion"`
	Members         []MemberAddress `json:"members"`
	ClusterAdmin    bool            `json:"clusterAdmin"` // the caller may administer the cluster
	// Features names what a request may use. Released packages for Python and JavaScript read it.
	Features []string `json:"features,omitempty"`
}

// FeatureIdempotencyKeys says that every node honours the header Idempotency-Key.
const FeatureIdempotencyKeys = "idempotency-keys"

// FeatureHandlerErrors says that every node takes the field error of a settlement.
const FeatureHandlerErrors = "handler-errors"

// MemberAddress says where a node is, and which key it proves.
type MemberAddress struct {
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint"`
	Address     string `json:"address"` // of its messaging port; "" if no address is known that a client can dial
	// State is left out for a member on which queues are placed.
	State control.NodeState `json:"state,omitempty"`
	// HTTPS is https://HOST:PORT. It is left out if the member has no such port, or has not told this node.
	HTTPS string `json:"https,omitempty"`
}

// JoinSettings is what a new node's file takes over from a member's. Settings at their defaults are left out.
type JoinSettings struct {
	Cluster    string           `json:"cluster"` // its id; "" on a node without seeds, which none can join
	Trust      []TrustedKey     `json:"trust"`
	MessageMax int64            `json:"messageMax,omitempty"`
	Election   control.Duration `json:"election,omitempty"`
	Heartbeat  control.Duration `json:"heartbeat,omitempty"`
	Streams    int              `json:"streams,omitempty"`
	// AMQP is nil unless the member has an AMQP listener on a fixed port.
	AMQP *JoinAMQP `json:"amqp,omitempty"`
	// FileKeys are the keys that the member's node file sets, without their values.
	FileKeys []string `json:"fileKeys,omitempty"`
}

// JoinAMQP is what a new node takes over from a member's section amqp.
type JoinAMQP struct {
	PortOffset               int               `json:"portOffset"` // from the messaging port
	Declare                  string            `json:"declare,omitempty"`
	Plaintext                bool              `json:"plaintext,omitempty"`
	StopWait                 *control.Duration `json:"stopWait,omitempty"`
	DeliveryCount            string            `json:"deliveryCount,omitempty"`
	AutoDelete               string            `json:"autoDelete,omitempty"`
	Priorities               string            `json:"priorities,omitempty"`
	GlobalPrefetch           string            `json:"globalPrefetch,omitempty"`
	Handover                 string            `json:"handover,omitempty"`
	TemporaryQueues          int               `json:"temporaryQueues,omitempty"`
	TemporaryQueuesPerSecond int               `json:"temporaryQueuesPerSecond,omitempty"`
}

// TrustedKey is an entry of a node file's trust list.
type TrustedKey struct {
	Fingerprint string `json:"fingerprint"`
	Role        string `json:"role"`
}

// ReplaceRequest is what a client sends to replace a node. An empty address keeps the node's.
type ReplaceRequest struct {
	Spec *control.NodeSpec `json:"spec,omitempty"`
}

// NodeAnswer is what a change of the members did, or would do.
type NodeAnswer struct {
	Node    Member  `json:"node"`
	Changed bool    `json:"changed"`
	DryRun  bool    `json:"dryRun"`
	Verdict Verdict `json:"verdict"` // for remove and drain: the can-stop check of the node
}

// CheckLeaving runs the can-stop check for a node that is drained or removed. A failed check refuses only a removal.
func CheckLeaving(c *Cluster, m control.Mutation, dry bool) (Verdict, error) {
	n := c.nodeNamed(m.Name)
	if n == nil {
		return Verdict{}, noSuchNode(m.Name)
	}
	v := c.CanStop(n.Number())
	if m.Verb == control.NodeDrain {
		return v, nil
	}
	if err := c.checkLastHold(n); err != nil || dry {
		return v, err
	}
	if c.hasLastCopies(n) {
		return v, unsafe("%s; do what that says, or give the data up with `weida node replace --force`", whyLastCopies)
	}
	if !v.OK {
		f := v.Findings[0]
		return v, unsafe("the node is needed by %s: %s; needed: %s",
			firstOf(f.Group, len(v.Findings), "group"), f.Why, f.Needed)
	}
	if len(v.Pauses) > 0 && !c.answers(n.Number()) { // a drain copies from the node
		all := c.census()
		first := cmp.Or(all.viewOf(QueueGroup(v.Pauses[0])), all.viewOf(v.Pauses[0]))
		return v, unsafe("the node has the only copy of %s, and does not answer; needed: "+
			"start it and run `weida node drain %s`; if its disk is lost, %s, or delete the %s",
			firstListed(v.Pauses), n.Metadata.Name, c.recovery(first), first.queue.Noun())
	}
	if len(v.Pauses) > 0 {
		return v, unsafe("the node has the only copy of %s; needed: "+
			"`weida node drain %s`, and wait until it has none", firstListed(v.Pauses), n.Metadata.Name)
	}
	return v, nil
}

// CheckReplacing refuses a replacement that would give up data or a node that works. It needs no group's leader, so
// it also decides during the elections that follow a crash. The registry itself protects the control group.
func CheckReplacing(c *Cluster, m control.Mutation, force bool) error {
	n := c.nodeNamed(m.Name)
	if n == nil || force || n.Spec.Fingerprint == m.Node.Fingerprint {
		return nil // the registry decides
	}
	if c.answers(n.Number()) {
		return unsafe("the node is running, and a replacement gives up its data; stop " +
			"it first, or use --force")
	}
	if c.hasLastCopies(n) {
		return unsafe("%s; copy that directory to a safe place, and use --force", whyLastCopies)
	}
	var needy []string
	for i := range c.Registry.Queues {
		if q := &c.Registry.Queues[i]; c.needsNode(q, n) {
			needy = append(needy, q.ListedName())
		}
	}
	if len(needy) > 0 && c.controlLost() { // --force would need the control group
		return unsafe("no majority of the cluster answers; start the other nodes; if "+
			"their disks are lost, %s", recoverOffline)
	}
	if len(needy) > 0 {
		return unsafe("the node has the only copy of %s, or no majority answers "+
			"without it; start the other nodes; if the disk is lost for good, use --force, and then "+
			"`weida quorum recover QUEUE` or `weida delete queue`", firstListed(needy))
	}
	return nil
}

// needsNode reports whether a queue that may hold messages has no majority without the node. While the queue switches
// its voters, either set may be the one in force.
func (c *Cluster) needsNode(q *control.Queue, n *control.Node) bool {
	st := &q.Status
	return st.ObservedGeneration > 0 && !st.Destroying && !q.Spec.IsExclusive() &&
		(c.needsVoter(st.Placement, n) || c.needsVoter(control.Members(st.Step, st.Placement), n))
}

// needsVoter reports whether a placement has a voter on the node, and no majority that answers elsewhere.
func (c *Cluster) needsVoter(rows []control.Replica, n *control.Node) bool {
	voters := slices.DeleteFunc(slices.Clone(rows), func(r control.Replica) bool { return r.Learner })
	here, elsewhere := false, 0
	for _, r := range voters {
		at := c.nodeNamed(r.Node)
		switch {
		case at == nil || r.Lost != "" || at.Status.Disk != r.Disk:
		case at.Number() == n.Number():
			here = true
		case c.answers(at.Number()):
			elsewhere++
		}
	}
	return here && elsewhere <= len(voters)/2
}
