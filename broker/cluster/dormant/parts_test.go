package dormant_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/internal/lists"
)

const firstUID = 100

// cluster has dormant queues with three replicas and two messages each. The nodes lead them in turn.
type cluster struct {
	base    status.Cluster // with the reports of the control group
	sets    []dormant.Set  // by the node's index
	indexes []dormant.Index
	down    map[uint64]bool
	sent    int // the replicas in the replies
}

func newCluster(nodes, queues int) *cluster {
	c := &cluster{
		base: statustest.New(nodes).Cluster, down: make(map[uint64]bool),
		sets: make([]dormant.Set, nodes), indexes: make([]dormant.Index, nodes),
	}
	c.base.Registry.Queues = make([]control.Queue, queues)
	for i := range c.base.Registry.Queues {
		q := &c.base.Registry.Queues[i]
		q.Metadata = control.Metadata{Name: fmt.Sprintf("q%06d", i), UID: uint64(firstUID + i), Generation: 1}
		q.Spec.Replicas = 3
		q.Status.ObservedGeneration = 1
		q.Status.Phase = control.Ready
		var members []status.Replica
		for k := range 3 {
			node := uint64((i+k)%nodes + 1)
			members = append(members, status.Replica{Replica: 10 + node, Node: node})
			q.Status.Placement = append(q.Status.Placement,
				control.Replica{Replica: 10 + node, Number: node, Node: fmt.Sprint("f", node), Made: true})
		}
		for _, m := range members {
			c.sets[m.Node-1].Add(summaryOf(q, m, members))
		}
	}
	return c
}

func summaryOf(q *control.Queue, self status.Replica, members []status.Replica) *dormant.Summary {
	s := &dormant.Summary{Counts: &status.Live{Term: 5, In: 2, Ready: 2}, Group: status.Group{
		ID: q.Metadata.UID, Queue: q.Metadata.Name, Role: status.RoleFollower, Term: 5, Written: 20, Committed: 20,
		Replication: &status.Replication{
			Self: self.Replica, LeaderNode: members[0].Node, CommittedMembers: members, CurrentMembers: members,
		},
	}}
	if self == members[0] {
		s.Group.Role = status.RoleLeader
		s.Group.Live = s.Counts
		s.Group.Replication.Followers = lists.Map(members, func(m status.Replica) status.Follower {
			return status.Follower{Replica: m, Match: 20, State: "replicate"}
		})
	}
	return s
}

// putBack makes the replica of a queue on a node lack the last entry.
func (c *cluster) putBack(node, uid uint64) {
	set := &c.sets[node-1]
	s := *set.Get(uid)
	s.Group.Written = 19
	s.Group.Committed = 19
	set.Remove(uid)
	set.Add(&s)
}

func (c *cluster) links(node uint64) dormant.Links {
	l := dormant.Links{Self: node}
	for _, f := range c.base.Facts {
		if !c.down[f.Node] {
			l.Reached = append(l.Reached, f.Node)
		}
	}
	l.Vouched = l.Reached
	return l
}

// ask returns the cluster as the first node sees it. report completes the facts of each node that is up.
func (c *cluster) ask(report func(node int, f *status.Facts)) *status.Cluster {
	k := c.base
	k.Facts = slices.Clone(k.Facts)
	for i := range k.Facts {
		f := &k.Facts[i]
		if c.down[f.Node] {
			f.Why, f.Groups = "connection refused", nil
			continue
		}
		f.Groups = f.Groups[:1:1]
		report(i, f)
	}
	return &k
}

func (c *cluster) briefly(t testing.TB) *status.Cluster {
	own := c.indexes[0].Update(&c.sets[0])
	c.sent = 0
	return c.ask(func(node int, f *status.Facts) {
		if node == 0 {
			f.Dormant = own.Replicas()
			return
		}
		text, err := json.Marshal(c.indexes[node].Update(&c.sets[node]).Reply(own.Digests(), c.links(f.Node)))
		var reply dormant.Reply
		if err != nil || json.Unmarshal(text, &reply) != nil {
			t.Fatalf("the reply is %.100s, %v", text, err)
		}
		c.sent += len(reply.Others)
		f.Dormant = own.Resolve(reply)
	})
}

func (c *cluster) inFull() *status.Cluster {
	return c.ask(func(node int, f *status.Facts) {
		for _, s := range c.sets[node].All() {
			g := s.Group
			g.Dormant = true
			f.Groups = append(f.Groups, g)
		}
	})
}

func overviewOf(k *status.Cluster) status.Overview {
	s := status.Sampler{Now: time.Now}
	return s.Overview(status.RowQuery{Sort: "depth", Limit: 50}, func() (*status.Cluster, status.Health, status.Counters) {
		return k, status.Health{}, status.Counters{}
	})
}

// Brief reports must give the verdicts of full ones, in which every queue is judged by itself.
func TestVerdicts(t *testing.T) {
	const queues = 60
	type counts = map[status.GroupHealth]int
	for name, x := range map[string]struct {
		fault     func(*cluster)
		unhealthy counts // of the queues on three nodes
		uncounted int
	}{
		"none":        {fault: func(*cluster) {}},
		"a node down": {func(c *cluster) { c.down[2] = true }, counts{status.Degraded: queues}, 0},
		"two down": {func(c *cluster) {
			c.down = map[uint64]bool{2: true, 3: true}
		}, counts{status.Unavailable: queues}, queues},
		"one missing": {func(c *cluster) { c.sets[2].Remove(firstUID + 30) }, counts{status.Degraded: 1}, 0},
		// The followers leave the counts to a leader whose node they reach.
		"the leader's missing": {func(c *cluster) { c.sets[0].Remove(firstUID + 30) }, counts{status.Degraded: 1}, 1},
		"all missing": {func(c *cluster) {
			for i := range c.sets {
				c.sets[i].Remove(firstUID + 30)
			}
		}, counts{status.Unavailable: 1}, 1},
		"a follower behind": {func(c *cluster) { c.putBack(3, firstUID+30) }, counts{status.Degraded: 1}, 0},
		"a leader behind":   {func(c *cluster) { c.putBack(1, firstUID+30) }, counts{status.Degraded: 1}, 1},
		"a leader down and a follower behind": {func(c *cluster) {
			c.down[2] = true
			c.putBack(3, firstUID+31)
		}, counts{status.Degraded: queues - 1, status.Unknown: 1}, 1},
	} {
		for _, nodes := range []int{3, 5} {
			t.Run(fmt.Sprint(name, " of ", nodes), func(t *testing.T) {
				c := newCluster(nodes, queues)
				c.briefly(t)
				x.fault(c)
				brief, full := c.briefly(t), c.inFull()
				for what, rule := range map[string]func(*status.Cluster) any{
					"status":           func(k *status.Cluster) any { return k.Status() },
					"can-stop":         func(k *status.Cluster) any { return k.CanStop(3) },
					"leaderless":       func(k *status.Cluster) any { return k.Leaderless() },
					"under-replicated": func(k *status.Cluster) any { return k.UnderReplicated() },
					"survey":           func(k *status.Cluster) any { return surveyed(k) },
				} {
					if got, want := rule(brief), rule(full); !reflect.DeepEqual(got, want) {
						t.Errorf("%s is\n%+v, want\n%+v", what, got, want)
					}
				}
				short := brief.BriefStatus(2)
				if !maps.Equal(short.Counts, full.Status().Counts) || status.GroupCount(&short) != queues+1 ||
					len(short.Groups) > queues/4 {
					t.Errorf("the brief status counts %v, and lists %d groups", short.Counts, len(short.Groups))
				}
				o, unhealthy := overviewOf(brief), make(counts)
				for _, g := range short.Groups {
					if g.Health != status.Healthy && g.ID != status.ControlID {
						unhealthy[g.Health] += 1 + g.Unlisted
					}
				}
				if nodes == 3 && (!maps.Equal(unhealthy, x.unhealthy) || o.Uncounted != x.uncounted) {
					t.Errorf("the unhealthy queues are %v, and %d are not counted", unhealthy, o.Uncounted)
				}
				if o.Totals.Depth != uint64(2*(queues-o.Uncounted)) || (nodes == 5 && len(c.down) < 2 && o.Uncounted > 1) {
					t.Errorf("the totals are %+v, without %d queues", o.Totals, o.Uncounted)
				}
			})
		}
	}
}

// surveyed returns what the Kafka listener shows of each group.
func surveyed(k *status.Cluster) (list []string) {
	for _, g := range k.Survey().Groups {
		q := status.QuorumOf(&g)
		list = append(list, fmt.Sprint(g.ID, g.Quorum.Group, g.Leader, g.Epoch, g.Offline,
			slices.Sorted(slices.Values(g.InSync)), q.LeaderID, q.HighWatermark, len(q.CurrentVoters)))
	}
	return list
}

func TestOnlyPartsThatDifferAreSent(t *testing.T) {
	c := newCluster(3, 3000)
	c.briefly(t)
	if c.sent != 0 {
		t.Errorf("equal nodes have sent %d replicas", c.sent)
	}
	s := c.sets[1].Get(firstUID)
	c.sets[1].Remove(firstUID)
	c.briefly(t)
	if c.sent != 2 {
		t.Errorf("%d replicas were sent, want the other two of one part", c.sent)
	}
	for range 20_000 { // more than the journal holds
		c.sets[1].Remove(firstUID)
		c.sets[1].Add(s)
	}
	if k := c.briefly(t); c.sent != 0 || !k.Status().Healthy {
		t.Errorf("after the replica's return, %d were sent", c.sent)
	}
}

// BenchmarkRules includes the replies of the other nodes.
func BenchmarkRules(b *testing.B) {
	for _, x := range []struct {
		nodes int
		down  bool
	}{{3, false}, {3, true}, {5, false}} {
		c := newCluster(x.nodes, 100_000)
		c.down[2] = x.down
		for name, rule := range map[string]func(*status.Cluster){
			"brief":    func(k *status.Cluster) { k.BriefStatus(20) },
			"all":      func(k *status.Cluster) { k.Status() },
			"overview": func(k *status.Cluster) { overviewOf(k) },
			"survey":   func(k *status.Cluster) { k.Survey() },
		} {
			b.Run(fmt.Sprintf("nodes=%d/down=%v/%s", x.nodes, x.down, name), func(b *testing.B) {
				c.briefly(b)
				b.ReportAllocs()
				for b.Loop() {
					rule(c.briefly(b))
				}
			})
		}
	}
}
