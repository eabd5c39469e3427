package control

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control/clusterid"
	"weida/internal/lists"
)

// Cluster is the membership of the control group. It is not a resource and has no name; commands refer to it by
// KindCluster.
type Cluster struct {
	// ID is derived from the fingerprints of the nodes that the cluster began with: 16 bytes as 32 hex digits, "" before
	// there is a node. A cluster that replaces a lost one has the id of its Found.
	ID       string    `json:"id"`
	Epoch    uint64    `json:"epoch"`
	Step     Step      `json:"step,omitempty"`
	Replicas []Replica `json:"replicas"`
}

const (
	// ControlVotersMax limits the voters of the control group. The other nodes are learners.
	ControlVotersMax = 5
	// GenesisIndex is the index at which a cluster's control log begins. No resource has a lower uid, so the first nodes
	// can be numbered from 1.
	GenesisIndex = 64
)

// Cluster returns a copy of the control group's membership.
func (s *State) Cluster() Cluster {
	c := s.cluster
	c.Replicas = slices.Clone(c.Replicas)
	return c
}

// Seed is a node that a cluster begins with.
type Seed struct {
	Name        string
	Fingerprint string
	Address     string // host:port
	Admin       string // host:port, "" if there is none
}

// Found is the first entry of a cluster's control log: the nodes that it begins with.
type Found struct {
	Seeds []Seed // in order of their fingerprints
	At    int64  // milliseconds since 1970
	ID    string // of a cluster that replaces a lost one; "" derives it from the seeds
}

// Birth is the initial state of a cluster. Every seed computes the same one, in whatever order the seeds are listed.
type Birth struct {
	ClusterID [16]byte
	// Members are the first members of the control group. Its genesis is at term 1 and GenesisIndex.
	Members []Replica
	seeds   []Seed
}

// Seed returns the seed that became Members[i].
func (b Birth) Seed(i int) Seed { return b.seeds[i] }

// Genesis computes the initial state of a cluster of these nodes. Two nodes are refused.
func Genesis(seeds []Seed) (Birth, error) {
	list := slices.Clone(seeds)
	slices.SortFunc(list, func(a, b Seed) int { return strings.Compare(a.Fingerprint, b.Fingerprint) })
	if why := seedsFlaw(list); why != "" {
		return Birth{}, fmt.Errorf("control: genesis: %s", why)
	}
	b := Birth{seeds: list}
	id, err := hex.DecodeString(clusterID(fingerprints(list)))
	if err != nil || copy(b.ClusterID[:], id) != len(b.ClusterID) {
		panic("bug: control: a cluster id that is not 16 bytes")
	}
	b.Members = firstMembers(list)
	return b, nil
}

// Command returns the first entry of the control log. Several seeds may propose it; the first one applied wins.
func (b Birth) Command(at int64) Command {
	c := &Found{Seeds: slices.Clone(b.seeds), At: at}
	if id := clusterid.ID(b.ClusterID); id.Restored() {
		c.ID = id.String()
	}
	return Command{Found: c}
}

// firstMembers assigns node numbers and replica ids to the sorted seeds.
func firstMembers(seeds []Seed) []Replica {
	voters := votersOf(len(seeds))
	var list []Replica
	for i, s := range seeds {
		n := uint64(i + 1)
		list = append(list, Replica{Replica: n, Number: n, Node: s.Fingerprint, Learner: i >= voters})
	}
	return list
}

// votersOf is how many of n nodes vote in the control group: an odd number, and never two.
func votersOf(n int) int {
	n = min(n, ControlVotersMax)
	return n - (n+1)%2
}

func fingerprints(seeds []Seed) []string {
	return lists.Map(seeds, func(s Seed) string { return s.Fingerprint })
}

func clusterID(fingerprints []string) string {
	sum := sha256.Sum256([]byte("weida cluster\n" + strings.Join(fingerprints, "\n")))
	return hex.EncodeToString(sum[:16])
}

// seedsFlaw returns why a cluster cannot begin with these nodes, or "".
func seedsFlaw(list []Seed) string {
	switch {
	case len(list) == 0:
		return "a cluster begins with one node at least"
	case len(list) == 2:
		return "a cluster of two nodes tolerates no failure: begin with one, or with three or more"
	case len(list) > NodesMax:
		return fmt.Sprintf("a cluster has at most %d nodes", NodesMax)
	}
	names := make(map[string]bool, len(list))
	for i, s := range list {
		name := seedName(i, s)
		switch {
		case flaw(s.Fingerprint, 1, memberMax) != "":
			return "a seed's fingerprint " + flaw(s.Fingerprint, 1, memberMax)
		case i > 0 && list[i-1].Fingerprint == s.Fingerprint:
			return fmt.Sprintf("the key %s is named twice: a key is one node", s.Fingerprint)
		case flaw(name, 1, memberMax) != "":
			return "a seed's name " + flaw(name, 1, memberMax)
		case flaw(s.Address, 0, textMax) != "" || flaw(s.Admin, 0, textMax) != "":
			return fmt.Sprintf("seed %q has an invalid address", name)
		case names[name]:
			return fmt.Sprintf("two seeds are called %q", name)
		}
		names[name] = true
	}
	return ""
}

// seedName returns the name of the i-th seed, or a default.
func seedName(i int, s Seed) string {
	if s.Name == "" {
		return fmt.Sprintf("node-%d", i+1)
	}
	return s.Name
}

// found creates the first nodes.
func (s *State) found(c *Found) Result {
	refuse := func(r Reason, format string, args ...any) Result {
		return Result{Err: &Error{Reason: r, Kind: KindCluster, Message: fmt.Sprintf(format, args...)}}
	}
	sorted := slices.IsSortedFunc(c.Seeds, func(a, b Seed) int { return strings.Compare(a.Fingerprint, b.Fingerprint) })
	switch {
	case s.nodes.len() > 0:
		return refuse(Exists, "the cluster has its first nodes already")
	case !sorted:
		return refuse(Invalid, "the seeds are not in order of their fingerprints")
	case seedsFlaw(c.Seeds) != "":
		return refuse(Invalid, "%s", seedsFlaw(c.Seeds))
	case s.version <= uint64(len(c.Seeds)) || len(s.names) > 0:
		return refuse(Invalid, "the numbers of the seeds are already in use")
	case c.At <= 0:
		return refuse(Invalid, "the creation time is missing")
	}
	s.cluster = Cluster{ID: cmp.Or(c.ID, clusterID(fingerprints(c.Seeds))), Epoch: 1, Replicas: firstMembers(c.Seeds)}
	for i, seed := range c.Seeds {
		r := s.cluster.Replicas[i]
		n := &Node{
			Kind: KindNode,
			Metadata: Metadata{
				Name: seedName(i, seed), UID: r.Number, Generation: 1, ResourceVersion: s.version, CreationTimestamp: c.At,
			},
			Spec:   NodeSpec{seed.Fingerprint, seed.Address, seed.Admin},
			Status: NodeStatus{State: NodeMember, Voter: !r.Learner},
		}
		s.put(n.object())
		s.history.record(Added, n.object())
	}
	return Result{Changed: true}
}

// setDisk records the disk of a node that registers for the first time.
func (g *Cluster) setDisk(number uint64, disk string) {
	for i := range g.Replicas {
		if r := &g.Replicas[i]; r.Number == number && r.Disk == "" {
			r.Disk = disk
		}
	}
}

// apply applies a command that changes the control group's members. ok is false for any other command.
func (g *Cluster) apply(c Command, nodes *nodeTable, h *history) (res Result, ok bool) {
	switch {
	case c.Place != nil && c.Place.Kind == KindCluster:
		res = g.place(c.Place, nodes, h.index)
	case c.Reached != nil && c.Reached.Kind == KindCluster:
		res = g.reached(c.Reached)
	case c.Observe != nil && c.Observe.Kind == KindCluster:
		res = g.observe(c.Observe)
	case c.Lost != nil && c.Lost.Kind == KindCluster:
		res = g.lost(c.Lost, nodes)
	default:
		return Result{}, false
	}
	if res.Changed {
		nodes.syncStatus(g, h)
	}
	return res, true
}

// place applies a Place to the control group.
func (g *Cluster) place(c *Place, nodes *nodeTable, index uint64) Result {
	refuse := func(r Reason, format string, args ...any) Result {
		return Result{Err: &Error{Reason: r, Kind: KindCluster, Message: fmt.Sprintf(format, args...)}}
	}
	switch {
	case c.Epoch != g.Epoch:
		return refuse(Conflict, "the control group is at epoch %d, and the decision was made on %d", g.Epoch, c.Epoch)
	case g.Step == Switching:
		return refuse(Conflict, "its members are being switched; the next decision comes when that is done")
	}
	if why := nodes.spotsFlaw(KindCluster, c.Want, g.Replicas, false); why != "" {
		return refuse(Invalid, "%s", why)
	}
	rows, _ := nodes.relocate(g.Replicas, c.Want, index)
	if fresh := len(rows) - len(g.Replicas); fresh > ReplicasPerEntry {
		return refuse(Invalid, "%d members would be added at once: at most %d are allowed in one entry", fresh,
			ReplicasPerEntry)
	}
	step := stepOf(rows)
	if step == Steady && len(rows) < len(g.Replicas) {
		step = Adding // learners leave the configuration
	}
	if step == g.Step && slices.Equal(rows, g.Replicas) {
		return Result{}
	}
	g.set(rows, step)
	return Result{Changed: true}
}

// reached ends a step of the control group.
func (g *Cluster) reached(c *Reached) Result {
	if c.Epoch != g.Epoch || g.Step == Steady {
		return Result{Err: &Error{Reason: Conflict, Kind: KindCluster, Message: fmt.Sprintf(
			"the control group is at epoch %d and step %q, but the completed step is of epoch %d", g.Epoch,
			g.Step, c.Epoch)}}
	}
	rows, _, step := stepped(g.Step, g.Replicas)
	g.set(rows, step)
	return Result{Changed: true}
}

// set installs the members of the next epoch.
func (g *Cluster) set(rows []Replica, step Step) {
	g.Replicas, g.Step = rows, step
	g.Epoch++
}

// observe records which members hold the control log.
func (g *Cluster) observe(c *Observe) Result {
	rows := markMade(g.Replicas, c.Made)
	if slices.Equal(rows, g.Replicas) {
		return Result{}
	}
	g.Replicas = rows
	return Result{Changed: true}
}

// lost marks a member as lost.
func (g *Cluster) lost(c *Lost, nodes *nodeTable) Result {
	rows, why := nodes.withoutLost(c, g.Step, g.Replicas)
	if why != nil {
		why.Kind = KindCluster
	}
	if rows == nil {
		return Result{Err: why}
	}
	g.Replicas = rows
	return Result{Changed: true}
}

// needs reports whether the control group's usable voters on other nodes are no majority, now or after the
// change that is under way.
func (g *Cluster) needs(n *Node, nodes *nodeTable) bool {
	rows := slices.Clone(g.Replicas)
	for i := range rows {
		if rows[i].Number == n.Number() {
			rows[i].Lost = nodeReplaced.Reason
		}
	}
	return nodes.majorityLost(rows) || nodes.majorityLost(Members(g.Step, rows))
}
