package control

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// checkedMax is up to how many resources applyChecked makes its checks. After as many entries, it checks every eighth.
const checkedMax = 16

// applyChecked applies a command. It panics if a trial of the command has had another result or an effect, or if the
// index then differs from a new one.
func applyChecked(s *State, index uint64, c Command) Result {
	large := len(s.queues)+len(s.exchanges.byName)+s.exchanges.routes.Len() > checkedMax
	if large || index != s.version+1 || (index > checkedMax && index%8 != 0) {
		return s.Apply(index, c)
	}
	var tried Result
	var ok bool
	if c.Bind != nil || c.Mutation != nil {
		before := describeAll(s)
		tried, ok = s.Try(c)
		if after := describeAll(s); after != before {
			panic(fmt.Sprintf("a trial has changed the registry from %q to %q", before, after))
		}
	}
	res := s.Apply(index, c)
	tried.otherQueues = res.otherQueues // only the reconcilers need them
	if ok && !reflect.DeepEqual(tried, res) {
		panic(fmt.Sprintf("the trial gave %+v, and the command %+v", tried, res))
	}
	fresh := *s
	fresh.index = State{}.index
	fresh.usage = quotaUsage{}
	fresh.reindexAll()
	if got, want := fmt.Sprint(s.index, s.usage.shares), fmt.Sprint(fresh.index, fresh.usage.shares); got != want {
		panic(fmt.Sprintf("the index is %s, want %s", got, want))
	}
	if !slices.Equal(s.ordered, slices.SortedFunc(maps.Values(s.queues), compareUIDs)) {
		panic("the list of queues differs from their table")
	}
	return res
}

// describeAll has the stored and the derived parts of a registry.
func describeAll(s *State) string {
	return string(s.encoder()()) + fmt.Sprint(s.queues, len(s.names), len(s.declared), s.deadLetters, s.placements.loads,
		s.exchanges.routes.Version(), len(s.history.list), len(s.definitions.byName), s.clients.Version())
}

// countAll is countsWithout by a look at every resource.
func countAll(s *State, absent []string, spec QuotaSpec) (used QuotaAmounts) {
	for name, q := range s.queues {
		if !q.isDiscarded() && !slices.Contains(absent, q.Spec.Lifetime.Exclusive.Node) && spec.Covers(name) {
			used.Queues++
			used.Bindings += uint64(s.exchanges.routes.LenTo(q.Metadata.UID))
		}
	}
	for name, e := range s.exchanges.byName {
		if spec.countsExchange(name) {
			used.Exchanges++
		}
		if spec.Covers(name) {
			used.Bindings += uint64(s.exchanges.routes.LenTo(e.Metadata.UID))
		}
	}
	return used
}

func TestQuotaCountsFollowEveryChange(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "a*", "a/b", "a/amq.topic", "b", "*@/"})
	matches := []string{"*", "a*", "a/*", "a", "a/b", "*@/"}
	rapid.Check(t, func(rt *rapid.T) {
		s := routed(t)
		mustApply(t, s, Command{Raise: &Raise{To: MaxClusterVersion}})
		node := s.Nodes()[0].Metadata.Name
		for range 40 {
			name, target := names.Draw(rt, "name"), names.Draw(rt, "target")
			quota := &QuotaSpec{Match: rapid.SampledFrom(matches).Draw(rt, "match"), Queues: 100}
			exclusive := &QueueSpec{Durability: Written, Lifetime: Lifetime{Exclusive: Exclusive{Node: node}}}
			uid := uint64(0)
			if q := s.queues[name]; q != nil {
				uid = q.Metadata.UID
			}
			applyEncoded(s, rapid.SampledFrom([]Command{
				queueChange(Create, name), queueChange(Delete, name),
				{Remove: &Remove{Kind: KindQueue, UID: uid}},
				{Mutation: &Mutation{Verb: Create, Kind: KindQueue, Name: name, Queue: exclusive, At: 1}},
				{Mutation: &Mutation{Verb: Delete, Kind: KindQueue, Name: name, Drain: new(Duration(0)), At: 1}},
				exchangeChange(Create, name, ExchangeDirect), exchangeChange(Delete, name, ""),
				bindAs("", "x", Binding{Queue: target}), bindAs("", "x", Binding{Exchange: target}),
				bindAs("", name, Binding{Queue: target}), bindAs("", name, Binding{Queue: "q"}),
				{Bind: &Bind{Exchange: "x", Remove: true, Bindings: []Binding{{Queue: target}}}},
				{Mutation: &Mutation{Verb: Apply, Kind: KindQuota, Name: name, Quota: quota, At: 1}},
				{Mutation: &Mutation{Verb: Delete, Kind: KindQuota, Name: name, At: 1}},
			}).Draw(rt, "command"))
			for _, match := range matches {
				for _, absent := range [][]string{nil, {node, node}} {
					spec := QuotaSpec{Match: match}
					if got, want := s.countsWithout(absent, spec), countAll(s, absent, spec); got != want {
						rt.Fatalf("%s without %q: got %+v, want %+v", match, absent, got, want)
					}
				}
			}
		}
	})
}
