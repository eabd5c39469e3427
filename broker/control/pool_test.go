package control

import (
	"strings"
	"testing"
)

// newPoolRegistry has the pool "p", which is not placed, and its queue "q".
func newPoolRegistry(t *testing.T) (r *registry, pool, q Queue) {
	r = newRegistry(t)
	r.do(Command{Raise: &Raise{To: MaxClusterVersion}})
	pool = r.must(r.create("p", QueueSpec{IsPool: true}))
	return r, pool, r.must(r.mutate(Mutation{
		Verb: Create, Kind: KindQueue, Name: "q", Queue: &QueueSpec{Pool: "p"}, Want: []Spot{{Number: 1, Lead: true}},
	}))
}

func TestPooledQueueNamesItsGroup(t *testing.T) {
	r, pool, q := newPoolRegistry(t)
	plain := r.must(r.create("plain", QueueSpec{}))
	restored, err := Restore(r.s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for uid, want := range map[uint64]string{q.Metadata.UID: "p", pool.Metadata.UID: "p", plain.Metadata.UID: "plain"} {
		if g, _ := restored.GroupOf(uid); g.Metadata.Name != want || g.Spec.IsPool != (want == "p") {
			t.Errorf("the group of %d is %+v", uid, g)
		}
	}
	if len(q.Status.Placement) > 0 || len(restored.Queues()) != 2 {
		t.Errorf("the queue is on %v, and the list has %+v", q.Status.Placement, restored.Queues())
	}
}

func TestPoolsNeedTheirClusterVersion(t *testing.T) {
	r := newRegistry(t)
	r.do(Command{Raise: &Raise{To: MinClusterVersion}})
	if res := r.create("p", QueueSpec{IsPool: true}); res.Err == nil || !strings.Contains(res.Err.Message, "13") {
		t.Errorf("the result is %+v", res)
	}
}

func TestPoolingIsRefusedWithItsCause(t *testing.T) {
	r, _, _ := newPoolRegistry(t)
	r.must(r.create("plain", QueueSpec{}))
	for _, c := range []struct {
		name  string
		spec  QueueSpec
		cause string
	}{
		{"new", QueueSpec{Pool: "absent"}, "does not exist"},
		{"new", QueueSpec{Pool: "plain"}, "does not exist"},
		{"new", QueueSpec{Pool: "p", Replicas: 3}, "has replicas 1"},
		{"new", QueueSpec{Pool: "p", Durability: Written}, "durability flushed"},
		{"new", QueueSpec{Pool: "p", Placement: PlacementSpec{PreferredLeader: "n1"}}, "remove spec.placement"},
		{"new", QueueSpec{Pool: "p", History: HistoryLimits{Bytes: 1 << 30}}, "no queue with a history"},
		{"new", QueueSpec{Pool: "p", IsPool: true}, "has only replicas"},
		{"q", QueueSpec{}, "cannot be changed"},
		{"plain", QueueSpec{Pool: "p"}, "cannot be changed"},
		{"p", QueueSpec{}, "cannot be changed"},
		{"p", QueueSpec{IsPool: true, Durability: Written}, "while it has queues"},
	} {
		if err := r.refused(r.apply(c.name, c.spec), Invalid); !strings.Contains(err.Message, c.cause) {
			t.Errorf("%s with %+v: %v", c.name, c.spec, err)
		}
	}
}

func TestQueueOfAnUnplacedPoolIsDeletedBeforeThePool(t *testing.T) {
	r, _, _ := newPoolRegistry(t)
	_ = r.refused(r.delete("p"), Conflict)
	r.must(r.delete("q"))
	_ = r.refused(r.delete("p"), Conflict)
	r.must(r.do(*new(LeaderReconciler).pooled(r.s.queues["q"], r.s).command))
	r.must(r.delete("p"))
	_ = r.refused(r.create("late", QueueSpec{Pool: "p"}), Invalid)
}

// joiningPools leads every pool, and counts the joins.
type joiningPools struct {
	PoolRuntime
	joins int
}

func (*joiningPools) Leads(uint64) bool { return true }

func (p *joiningPools) Join(uint64, Queue, uint64) (bool, error) {
	p.joins++
	return false, nil
}

// The replicas of a pool that has never been ready may be replaced by empty ones.
func TestQueueJoinsOnlyAPoolThatHasBeenReady(t *testing.T) {
	r, pool, q := newPoolRegistry(t)
	pools := new(joiningPools)
	node := &NodeReconciler{loop: newLoop(Options{Pools: pools})}
	if out, _ := node.work(&task{uid: q.Metadata.UID}, r.s); pools.joins != 0 || out.wait == 0 {
		t.Errorf("%d joins, and the outcome %+v", pools.joins, out)
	}
	r.must(r.place(pool.Metadata.UID, 1))
	r.must(r.observe(pool.Metadata.UID, 1, Status{Phase: Ready, ObservedGeneration: 1}))
	if out, _ := node.work(&task{uid: q.Metadata.UID}, r.s); pools.joins != 1 || out.status != nil {
		t.Errorf("%d joins, and the outcome %+v", pools.joins, out)
	}
}
