package routing

import (
	"slices"
	"strconv"
	"testing"
)

func hashTable(typ Type, queues ...uint64) *Table {
	t := tableWith(typ, Fanout)
	for _, uid := range queues {
		t.Put(Binding{Source: exchange(1), Target: queue(uid), Key: "1"})
	}
	return t
}

// spread returns the queue of each of 200 keys, or 0.
func spread(t *testing.T, table *Table) (uids []uint64) {
	t.Helper()
	for key := range 200 {
		list := reached(t, table, 1, strconv.Itoa(key))
		if len(list) > 1 {
			t.Fatalf("key %d reaches %v", key, list)
		}
		uids = append(uids, append(list, 0)[0])
	}
	return uids
}

func TestHashDependsOnlyOnNames(t *testing.T) {
	for _, typ := range []Type{ConsistentHash, ModulusHash} {
		want := spread(t, hashTable(typ, 10, 11, 12))
		other := hashTable(typ, 13, 12, 14, 10, 11)
		other.Remove(13)
		other.CloseQueue(14)
		if got := spread(t, other); !slices.Equal(got, want) || slices.Contains(got, 0) {
			t.Errorf("%s: the keys reach %v, want %v", typ, got, want)
		}
	}
}

func TestSuspendedBindingKeepsItsKeys(t *testing.T) {
	table := hashTable(ConsistentHash, 10, 11)
	table.Put(Binding{Source: exchange(2), Target: queue(12)})
	table.Configure(1, Options{Alternate: exchange(2).Name})
	before := spread(t, table)
	table.Put(Binding{Source: exchange(1), Target: queue(11), Key: "1", Suspended: true})
	for key, uid := range spread(t, table) {
		if want := map[uint64]uint64{10: 10, 11: 0}[before[key]]; uid != want {
			t.Fatalf("key %d of queue %d reaches queue %d", key, before[key], uid)
		}
		if !table.WouldRoute(1, &Message{Key: strconv.Itoa(key)}) {
			t.Fatalf("key %d counts as unroutable", key)
		}
	}
	table.Remove(10)
	table.Remove(11)
	if got := reached(t, table, 1, "any"); !slices.Equal(got, []uint64{12}) {
		t.Errorf("without bindings, a message reaches %v", got)
	}
}

func TestDeferredHashAgrees(t *testing.T) {
	table := tableWith(ConsistentHash)
	table.Configure(1, Options{HashOn: "id"})
	for uid := range uint64(stepsMax) {
		table.Put(Binding{Source: exchange(1), Target: queue(uid + 10), Key: "2"})
	}
	m := Message{Header: func(name string) (string, bool) { return name, true }}
	want, _ := table.RouteMessage(nil, 1, &m)
	m.Deferral = new(Deferral)
	if _, err := table.RouteMessage(nil, 1, &m); err == nil || !m.Deferral.Run(m) {
		t.Fatal("the routing was not deferred")
	}
	if got, err := table.RouteMessage(nil, 1, &m); err != nil || len(got) != 1 || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// Exchange 1 hashes to queue 10 and to exchange 2, which leads to the queues of a case. Those from 20 on are absent.
func TestExchangeWithOnlyAbsentQueuesGivesItsKeysAway(t *testing.T) {
	for _, c := range []struct {
		second Type
		queues []uint64
		want   []uint64 // what the keys reach; 0 stands for no queue
	}{
		{Fanout, []uint64{20, 21}, []uint64{10}},
		{Fanout, []uint64{11, 20}, []uint64{10, 11, 20}},
		{Fanout, nil, []uint64{0, 10}},
		{Direct, []uint64{20}, []uint64{0, 10}},
		{ConsistentHash, []uint64{20, 21}, []uint64{10}},
		{ConsistentHash, []uint64{11, 20}, []uint64{10, 11}},
	} {
		table := tableWith(ConsistentHash, c.second)
		table.Put(Binding{Source: exchange(1), Target: queue(10), Key: "1"})
		table.Put(Binding{Source: exchange(1), Target: exchange(2), Key: "1"})
		for _, uid := range c.queues {
			table.Put(Binding{Source: exchange(2), Target: queue(uid), Key: "1"})
		}
		var got []uint64
		for key := range 200 {
			m := Message{Key: strconv.Itoa(key), Absent: func(uid uint64) bool { return uid >= 20 }}
			targets, _ := table.RouteMessage(nil, 1, &m)
			if len(targets) == 0 {
				got = append(got, 0)
			}
			for _, target := range targets {
				got = append(got, target.UID)
			}
		}
		got = slices.Compact(slices.Sorted(slices.Values(got)))
		if !slices.Equal(got, c.want) {
			t.Errorf("%s with %v: the keys reach %v, want %v", c.second, c.queues, got, c.want)
		}
	}
}
