package control

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// crowd is the control leader of three nodes with many ready queues. Its replicas are closed unless they are in open.
type crowd struct {
	node
	open          map[uint64]bool
	asked, wanted []uint64 // the calls of Options.Postponed, and those of them that want the replica
	created       int
}

// newCrowd returns a settled cluster with a quota for all queues. Only the first node leads if leadFirst is set.
func newCrowd(t testing.TB, queues int, leadFirst bool) *crowd {
	c := &crowd{node: node{s: NewState(), now: 1_000_000_000}, open: make(map[uint64]bool)}
	founding := seeds(3)
	for i := range founding {
		founding[i].Fingerprint += strings.Repeat("0", 61)
	}
	genesis, err := Genesis(founding)
	if err != nil {
		t.Fatal(err)
	}
	c.s.Apply(GenesisIndex+1, genesis.Command(1))
	mustApply(t, c.s, Command{Raise: &Raise{To: MaxClusterVersion}}, exchangeChange(Create, "x", ExchangeDirect),
		Command{Mutation: &Mutation{
			Verb: Create, Kind: KindQuota, Name: "all", Quota: &QuotaSpec{Match: "*", Queues: 1e6, Bindings: 1e6}, At: 1,
		}})
	for i, n := range c.s.Nodes() {
		mustApply(t, c.s, Command{Register: &Register{NodeSpec: n.Spec, Disk: fmt.Sprintf("%032d", i), At: 1}})
	}
	self := c.s.Nodes()[0]
	c.r = NewReconciler(c, Options{Node: self.Spec.Fingerprint, Disk: self.Status.Disk, Postponed: c.postponed})
	c.r.Load(c.s)
	for range queues {
		c.create(leadFirst)
	}
	c.r.Lead(c.s)
	if !leadFirst {
		c.settle()
	}
	return c
}

func (c *crowd) postponed(uid uint64, wanted bool) bool {
	if c.s.QueueName(uid) == "" {
		return false
	}
	c.asked = append(c.asked, uid)
	if wanted {
		c.wanted = append(c.wanted, uid)
	}
	return !c.open[uid]
}

// ControlGroup keeps the task of the control group waiting.
func (c *crowd) ControlGroup() (Group, error) { return Group{}, nil }

// create adds a ready queue with a binding.
func (c *crowd) create(leadFirst bool) Queue {
	c.created++
	m := Mutation{Verb: Create, Kind: KindQueue, Name: fmt.Sprint("customer-", c.created), Queue: &QueueSpec{Replicas: 3}}
	m.At = c.now
	c.s.Prepare(&m, anywhere, nil)
	for i := range m.Want {
		m.Want[i].Lead = (leadFirst && m.Want[i].Number == c.s.Nodes()[0].Number()) || (!leadFirst && m.Want[i].Lead)
	}
	c.mutate(m)
	q := *c.last.Queue
	c.enter(Command{Observe: &Observe{
		Kind: KindQueue, UID: q.Metadata.UID, Generation: 1, Epoch: q.Status.Epoch,
		Status: Status{Phase: Ready, ObservedGeneration: 1},
	}})
	c.enter(bindAs("", "x", Binding{Queue: m.Name, Key: m.Name}))
	return q
}

// remove deletes a queue as its leader and its nodes would.
func (c *crowd) remove(q Queue) {
	c.delete(q.Metadata.Name)
	c.enter(Command{Observe: &Observe{
		Kind: KindQueue, UID: q.Metadata.UID, Generation: 1, Epoch: q.Status.Epoch,
		Status: Status{Phase: Deleting, ObservedGeneration: 1, Destroying: true},
	}})
	c.enter(Command{Remove: &Remove{Kind: KindQueue, UID: q.Metadata.UID}})
	for _, r := range q.Status.Placement {
		c.enter(Command{Gone: &Gone{KindQueue, q.Metadata.UID, r.Replica}})
	}
}

func TestLinkEventLeavesClosedQueuesAlone(t *testing.T) {
	c := newCrowd(t, 20, false)
	opened, changed := c.s.ordered[3].Metadata.UID, c.s.ordered[7].Metadata.UID
	c.open[opened] = true
	c.r.Wake(opened)
	c.apply(c.s.QueueName(changed), QueueSpec{Replicas: 3, Limits: QueueLimits{Messages: 5}})
	c.settle()
	c.asked = nil
	c.wanted = nil
	c.r.WakeAll()
	if woken := c.r.leader.unsettled.sorted(); len(woken) != c.s.nodes.len() {
		t.Errorf("the control leader looks at %v, want only the nodes", woken)
	}
	c.settle()
	if !slices.Equal(c.asked, []uint64{opened, changed}) || !slices.Equal(c.wanted, []uint64{changed}) {
		t.Errorf("with %d open and %d changed, it asks for %v and wants %v", opened, changed, c.asked, c.wanted)
	}
}

func TestBalanceOutlastsItsShortlist(t *testing.T) {
	const queues = 3 * shortlistMax
	c := newCrowd(t, queues, true)
	c.settle()
	for _, n := range c.s.Nodes() {
		if leads := c.s.LoadOf(n.Number()).Leads; leads < queues/3*9/10 {
			t.Errorf("%s leads %d of %d queues", n.Metadata.Name, leads, queues)
		}
	}
}

// BenchmarkManyQueues measures the registry and the control leader. Only the last four may cost more with more queues.
func BenchmarkManyQueues(b *testing.B) {
	for _, queues := range []int{1_000, QueuesMax - 1} {
		c := newCrowd(b, queues, false)
		snapshot := c.s.Snapshot()
		run := func(name string, work func()) {
			b.Run(fmt.Sprint(name, "/", queues), func(b *testing.B) {
				for b.Loop() {
					work()
					c.asked = nil
				}
			})
		}
		run("create-and-delete", func() {
			q := c.create(false)
			c.settle()
			c.remove(q)
			c.settle()
		})
		run("try", func() {
			c.s.Try(queueChange(Create, "tried"))
			c.s.Try(bindAs("", "x", Binding{Queue: "customer-1", Key: "tried"}))
		})
		run("link-event", func() {
			c.r.WakeAll()
			c.settle()
		})
		run("new-leader", func() {
			c.r.Follow()
			c.r.Lead(c.s)
			c.settle()
		})
		run("snapshot-under-lock", func() { c.s.Snapshotter() })
		run("snapshot", func() { c.s.Snapshot() })
		b.Run(fmt.Sprint("restore/", queues), func(b *testing.B) { benchmarkRestore(b, snapshot, queues) })
	}
}

func benchmarkRestore(b *testing.B, snapshot []byte, queues int) {
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	before := heap()
	var s *State
	for b.Loop() {
		var err error
		if s, err = Restore(snapshot); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric((heap()-before)/float64(len(s.queues)), "heap-B/queue")
	b.ReportMetric(float64(len(snapshot)/queues), "snapshot-B/queue")
	runtime.KeepAlive(s)
}

func TestFirstNodeOpensTheQueuesThatPrecedeIt(t *testing.T) {
	n := &node{s: NewState(), now: 1_000_000_000}
	mustApply(t, n.s, Command{Raise: &Raise{To: MaxClusterVersion}}, queueChange(Create, "q"))
	n.start(t, Options{})
	n.settle()
	if q, _ := n.s.Queue("q"); q.Status.Phase != Ready {
		t.Errorf("%+v", q.Status)
	}
}
