package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/control/feature"
)

func setPool(name string, spec PoolSpec) Mutation {
	return Mutation{Verb: Apply, Kind: KindPool, Name: name, Pool: &spec}
}

func defaultPools(values DefaultValues, pools ...string) Mutation {
	m := setDefaults("d", "*", values)
	m.QueueDefaults.Pools = pools
	return m
}

// dyingTo returns the spec of a queue with a dead-letter queue. pool may be "".
func dyingTo(target, pool string, replicas int) QueueSpec {
	return QueueSpec{Pool: pool, Replicas: replicas, Delivery: DeliveryPolicy{DeadLetterQueue: target}}
}

// newPoolRegistry has the pool "p", which is not placed, and its queue "q". It returns the record of the pool.
func newPoolRegistry(t *testing.T) (r *registry, pool, q Queue) {
	r = newRegistry(t)
	r.do(Command{Raise: &Raise{To: MaxClusterVersion}})
	pool = r.must(r.mutate(setPool("p", PoolSpec{})))
	return r, pool, r.must(r.mutate(Mutation{
		Verb: Create, Kind: KindQueue, Name: "q", Queue: &QueueSpec{Pool: "p"}, Want: []Spot{{Number: 1, Lead: true}},
	}))
}

func TestPooledQueueNamesItsGroup(t *testing.T) {
	r, pool, q := newPoolRegistry(t)
	plain := r.must(r.create("p", QueueSpec{}))
	restored, err := Restore(r.s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for uid, want := range map[uint64]string{
		q.Metadata.UID: "pool/p", pool.Metadata.UID: "pool/p", plain.Metadata.UID: "p",
	} {
		if g, _ := restored.GroupOf(uid); g.ListedName() != want {
			t.Errorf("the group of %d is %+v", uid, g)
		}
	}
	if len(q.Status.Placement) > 0 || len(restored.Queues()) != 2 {
		t.Errorf("the queue is on %v, and the list has %+v", q.Status.Placement, restored.Queues())
	}
	if pools := restored.Pools(); len(pools) != 1 || pools[0].Metadata.Name != "p" || pools[0].Status.Queues != 1 {
		t.Errorf("the pools are %+v", pools)
	}
}

func TestPoolsNeedTheirClusterVersion(t *testing.T) {
	r := newDefaultsRegistry(t, feature.Pools-1)
	for _, m := range []Mutation{
		setPool("p", PoolSpec{}), defaultPools(DefaultValues{}, "p"), exact("q", QueueSpec{Pool: "p"}),
	} {
		if res := r.do(m); res.Err == nil || !strings.Contains(res.Err.Message, fmt.Sprint("version ", feature.Pools)) {
			t.Errorf("%s: the result is %+v", m.Kind, res)
		}
	}
}

func TestEveryFieldOfAPoolSurvivesItsEncoding(t *testing.T) {
	c := Command{Mutation: &Mutation{Pool: filled[PoolSpec]()}}
	back, err := Decode(c.Append(nil))
	if d := cmp.Diff(c, back); err != nil || d != "" {
		t.Error(err, d)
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
		{"new", QueueSpec{Pool: "p", History: HistoryLimits{Bytes: 1 << 30}}, "with a history"},
		{"new", QueueSpec{Pool: "p", Stream: true}, "for a stream"},
		{"new", QueueSpec{IsPool: true}, "are for pools"},
		{"new", dyingTo(PoolRecord("p"), "", 1), "no queue has such a name"},
		{"q", QueueSpec{}, "cannot be changed"},
		{"plain", QueueSpec{Pool: "p"}, "cannot be set for an existing queue"},
		{PoolRecord("p"), QueueSpec{}, "are for pools"},
		{PoolRecord("absent"), QueueSpec{}, "are for pools"},
	} {
		res := r.apply(c.name, c.spec)
		if err := r.refused(res, Invalid); !strings.Contains(err.Message, c.cause) || res.Queue.isPool() {
			t.Errorf("%s with %+v: %v, %+v", c.name, c.spec, err, res.Queue)
		}
	}
	_ = r.refused(r.delete(PoolRecord("p")), NotFound)
}

func TestQueueOfAnUnplacedPoolIsDeletedBeforeThePool(t *testing.T) {
	r, _, _ := newPoolRegistry(t)
	deletion := Mutation{Verb: Delete, Kind: KindPool, Name: "p"}
	_ = r.refused(r.mutate(deletion), Unsafe)
	r.must(r.delete("q"))
	_ = r.refused(r.mutate(deletion), Unsafe)
	r.must(r.do(*new(LeaderReconciler).pooled(r.s.queues["q"], r.s).command))
	r.must(r.mutate(deletion))
	_ = r.refused(r.create("late", QueueSpec{Pool: "p"}), Invalid)
}

func TestNewQueueTakesThePoolWithTheFewestQueues(t *testing.T) {
	r := newDefaultsRegistry(t, MaxClusterVersion)
	r.must(setPool("a", PoolSpec{Replicas: 3}))
	r.must(setPool("b", PoolSpec{Replicas: 3}))
	r.must(defaultPools(DefaultValues{}, "absent", "b", "a"))
	r.must(declared("named", QueueSpec{Pool: "b"}))
	for i, want := range []string{"a", "b", "a", "b"} {
		q := r.must(declared(fmt.Sprint("q", i), QueueSpec{})).Queue
		if q.Spec.Pool != want || q.Spec.Replicas != 3 || !slices.Equal(q.taken().Fields, []string{pathPool}) {
			t.Errorf("queue %d has %+v from %+v, want the pool %s", i, q.Spec, q.taken(), want)
		}
	}
	if q := r.must(exact("q0", limited(1))).Queue; q.Spec.Pool != "a" || len(r.s.OutdatedQueues()) > 0 {
		t.Errorf("a manifest without the pool gives %+v, and the outdated queues %+v", q.Spec, r.s.OutdatedQueues())
	}
}

func TestQueueThatFitsNoDefaultPoolHasItsOwnGroup(t *testing.T) {
	r := newDefaultsRegistry(t, MaxClusterVersion)
	r.must(setPool("p", PoolSpec{Replicas: 3}))
	r.must(exact("weak", QueueSpec{}))
	r.must(defaultPools(DefaultValues{}, "p"))
	for _, c := range []struct {
		m     Mutation
		cause string // "" if the queue does not ask for the pool
	}{
		{declared("replicas", QueueSpec{Replicas: 1}, pathReplicas), "asks for 1 and flushed"},
		{declared("written", QueueSpec{Durability: Written}), "asks for 3 and written"},
		{declared("pinned", QueueSpec{Placement: PlacementSpec{PreferredLeader: "n1"}}), "spec.placement"},
		{declared("history", QueueSpec{History: HistoryLimits{Bytes: 1 << 30}}), "with a history"},
		{declared("route", dyingTo("weak", "", 1)), "weaker evidence"},
		{declared("stream", QueueSpec{Stream: true}), ""},
		{declared("auto-delete", QueueSpec{Lifetime: Lifetime{AutoDelete: true}}), ""},
		{declared("kept", QueueSpec{}, pathPool), ""},
		{exact("manifest", QueueSpec{}), ""},
	} {
		q := r.must(c.m).Queue
		leftOut := q.taken().LeftOut
		if !q.HasGroup() || (len(leftOut) == 0) != (c.cause == "") || !strings.Contains(fmt.Sprint(leftOut), c.cause) {
			t.Errorf("%s has the pool %q, and leaves out %v", c.m.Name, q.Spec.Pool, leftOut)
		}
	}
}

func TestDeadLetterQueueInADefaultPoolFailsNoDeclare(t *testing.T) {
	r := newDefaultsRegistry(t, MaxClusterVersion)
	r.must(setPool("p", PoolSpec{Replicas: 1}))
	r.must(defaultPools(DefaultValues{}, "p"))
	if dead := r.must(declared("dead", QueueSpec{})).Queue; dead.HasGroup() {
		t.Fatal("the dead-letter queue is not in the pool")
	}
	r.must(declared("work", dyingTo("dead", "", 3), pathReplicas))
	wantReplicas(t, r.s, 3, "work")
}

// wantReplicas checks the replicas of some queues.
func wantReplicas(t *testing.T, s *State, want int, names ...string) {
	t.Helper()
	for _, name := range names {
		if got := s.queues[name].Spec.Replicas; got != want {
			t.Errorf("%s has %d replicas, want %d", name, got, want)
		}
	}
}

func TestChangeOfAPoolKeepsDeadLetterQueuesStrong(t *testing.T) {
	r := newDefaultsRegistry(t, MaxClusterVersion)
	refused := func(m Mutation) {
		t.Helper()
		if res := r.do(m); res.Err == nil || res.Err.Kind != KindPool || res.Err.Field != "spec.replicas" {
			t.Errorf("%+v gives %v", m.Pool, res.Err)
		}
	}
	r.must(setPool("p", PoolSpec{}))
	r.must(exact("target", QueueSpec{}))
	r.must(exact("a", dyingTo("b", "p", 0)))
	r.must(exact("b", dyingTo("target", "p", 0)))
	refused(setPool("p", PoolSpec{Replicas: 3}))
	r.must(exact("target", QueueSpec{Replicas: 3}))
	r.must(setPool("p", PoolSpec{Replicas: 3, Durability: Written}))
	wantReplicas(t, r.s, 3, "a", "b")
	if got := r.s.queues["a"].Spec.Durability; got != Written {
		t.Errorf("a is %s", got)
	}
	r.must(exact("source", dyingTo("a", "", 3)))
	refused(setPool("p", PoolSpec{}))
	r.must(exact("source", dyingTo("a", "", 1)))
	r.must(setPool("p", PoolSpec{}))
	wantReplicas(t, r.s, 1, "a", "b")
}

func TestPoolsWithRoutesInBothDirectionsCanBeChanged(t *testing.T) {
	r := newDefaultsRegistry(t, MaxClusterVersion)
	for pool, other := range map[string]string{"a": "b", "b": "a"} {
		r.must(setPool(pool, PoolSpec{}))
		r.must(exact(pool+".dead", QueueSpec{Pool: pool}))
		r.must(exact(pool+".work", dyingTo(other+".dead", pool, 0)))
	}
	r.must(setPool("a", PoolSpec{Replicas: 3}))
	r.must(setPool("b", PoolSpec{Replicas: 3}))
	wantReplicas(t, r.s, 3, "a.work", "a.dead", "b.work", "b.dead")
}

func TestPoolGrowsOnceItsDeadLetterQueuesCan(t *testing.T) {
	for name, stated := range map[string]bool{"they grow too": false, "one keeps its replica": true} {
		t.Run(name, func(t *testing.T) {
			r := newRegistry(t)
			r.do(Command{Raise: &Raise{To: MaxClusterVersion}})
			pool, source, target := setPool("p", PoolSpec{}), exact("source", dyingTo("a", "", 0)), exact("target", QueueSpec{})
			r.s.ResolvePoolReplicas(&pool, true)
			r.s.ResolveReplicas(&source)
			if !stated {
				r.s.ResolveReplicas(&target)
			}
			for _, m := range []Mutation{
				pool, target, exact("a", QueueSpec{Pool: "p"}), exact("b", dyingTo("target", "p", 0)), source,
			} {
				r.must(r.mutate(m))
			}
			r.nodes(3)
			if stated {
				wantReplicas(t, r.s, 1, PoolRecord("p"), "a", "b", "source")
				r.must(r.apply("b", QueueSpec{Pool: "p"}))
			}
			wantReplicas(t, r.s, 3, PoolRecord("p"), "a", "b", "source")
		})
	}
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

func TestQueueThatARefoundingMayHaveLostIsNotDeleted(t *testing.T) {
	r, _, q := newPoolRegistry(t)
	before := r.s.version
	r.s.noteLostEntries(RecoveryGap)
	r.s.version = RecoveryGap + 5
	s, err := Restore(r.s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for uid, want := range map[uint64]bool{
		q.Metadata.UID: false, 1: true, before + 1: false, RecoveryGap + 1: true, RecoveryGap + 6: false,
	} {
		if s.wasDeleted(uid) != want {
			t.Errorf("wasDeleted(%d) is not %t", uid, want)
		}
	}
}
