package dormant

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"sort"
	"sync"

	"weida/broker/api/status"
	"weida/internal/lists"
)

// This file keeps the brief reports of a node's dormant replicas, in parts that have digests.
//
// The replicas of a dormant queue have the same log, so their nodes have equal parts. A node that asks for a report
// sends its digests, and gets only the parts that it does not have. A node stores nothing about the others.

// partsPerMembers is how many parts the queues on the same nodes have. It is a prime, because uids can have a stride.
const partsPerMembers = 1021

// Part has some dormant replicas whose queues are on the same nodes. It never changes.
type Part struct {
	Members  []uint64                // the numbers of those nodes, in order; empty for owners
	Replicas []status.DormantReplica // by uid
	Digest   uint64                  // covers all but the values of the counts, which follow from the log
	totals   map[uint64]totals       // of its queues that have counts, by the node that has led them last
}

type totals struct{ queues, messages uint64 }

// Parts is the state of an Index at one moment. It never changes.
type Parts struct {
	List   []*Part
	Cursor Cursor
	byRest map[uint64][]*Part // by the uids of their replicas, modulo partsPerMembers
}

// Find returns the replica with a uid and its part, or nil.
func (p Parts) Find(uid uint64) (*Part, *status.DormantReplica) {
	for _, part := range p.byRest[uid%partsPerMembers] {
		if at, found := search(part.Replicas, uid); found {
			return part, &part.Replicas[at]
		}
	}
	return nil, nil
}

func search(list []status.DormantReplica, uid uint64) (at int, found bool) {
	return sort.Find(len(list), func(i int) int { return cmp.Compare(uid, list[i].UID) })
}

type partKey struct{ members, rest uint64 }

// Index follows a Set. The zero value is ready, and any goroutine may call it.
type Index struct {
	mu     sync.Mutex
	parts  map[partKey]*Part // guarded by mu
	latest Parts             // guarded by mu
}

// Update takes the changes of a set, and returns all parts. It visits only the parts that have changed.
func (x *Index) Update(set *Set) Parts {
	x.mu.Lock()
	defer x.mu.Unlock()
	changes := set.Since(x.latest.Cursor)
	if changes.Next == x.latest.Cursor {
		return x.latest
	}
	if changes.Reset || x.parts == nil {
		x.parts = make(map[partKey]*Part)
	}
	byPart := make(map[partKey][]Change)
	for _, c := range changes.List {
		k := partKey{digestOf(MembersOf(c.Summary)...), c.Summary.Group.ID % partsPerMembers}
		byPart[k] = append(byPart[k], c)
	}
	for k, list := range byPart {
		x.parts[k] = x.parts[k].with(list)
		if len(x.parts[k].Replicas) == 0 {
			delete(x.parts, k)
		}
	}
	x.latest = Parts{Cursor: changes.Next, byRest: make(map[uint64][]*Part, min(len(x.parts), partsPerMembers))}
	for k, part := range x.parts {
		x.latest.List = append(x.latest.List, part)
		x.latest.byRest[k.rest] = append(x.latest.byRest[k.rest], part)
	}
	return x.latest
}

// with returns a new part. p may be nil.
func (p *Part) with(changes []Change) *Part {
	list := slices.Grow(slices.Clone(cmp.Or(p, new(Part)).Replicas), len(changes))
	for _, c := range changes {
		at, found := search(list, c.Summary.Group.ID)
		if found {
			list = slices.Delete(list, at, at+1)
		}
		if c.Dormant {
			list = slices.Insert(list, at, BriefOf(c.Summary))
		}
	}
	return newPart(MembersOf(changes[0].Summary), list)
}

func newPart(members []uint64, list []status.DormantReplica) *Part {
	next := &Part{Members: members, Replicas: list, totals: make(map[uint64]totals)}
	for _, r := range list {
		next.Digest = digestOf(next.Digest, r.UID, r.Term, r.Written, r.Leader)
		if r.Live == nil {
			next.Digest++
		} else {
			t := next.totals[r.Leader]
			next.totals[r.Leader] = totals{t.queues + 1, t.messages + r.Live.Present()}
		}
	}
	return next
}

func digestOf(numbers ...uint64) uint64 {
	b := make([]byte, 0, 64)
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}

// MembersOf returns the nodes of a dormant queue as Part.Members has them.
func MembersOf(s *Summary) []uint64 {
	if s.Group.Replication == nil {
		return nil
	}
	nodes := lists.Map(s.Group.Replication.CurrentMembers, func(r status.Replica) uint64 { return r.Node })
	slices.Sort(nodes)
	return nodes
}

// BriefOf returns the brief report of a dormant replica.
func BriefOf(s *Summary) status.DormantReplica {
	g := &s.Group
	r := status.DormantReplica{UID: g.ID, Term: g.Term, Written: g.Written, Live: s.Live(), At: s.FixedAt}
	if g.Replication != nil {
		r.Leader = g.Replication.LeaderNode
	}
	return r
}

// Links are those of one node.
type Links struct {
	Self    uint64   // its number
	Reached []uint64 // the numbers of itself and of the nodes to which it has a link
	Vouched []uint64 // itself, and those of them with which it has compared its summaries
}

// Answerer returns the node that reports the counts of a dormant queue. That is its leader, or else the lowest member
// that is reached. It is 0 unless a majority vouches for the summary, which may otherwise be out of date.
func (l Links) Answerer(members []uint64, leader uint64) (node uint64) {
	if len(members) == 0 {
		return l.Self
	}
	if 2*lists.Count(members, func(m uint64) bool { return slices.Contains(l.Vouched, m) }) <= len(members) {
		return 0
	}
	for _, m := range members {
		if (node == 0 || m == leader) && slices.Contains(l.Reached, m) {
			node = m
		}
	}
	return node
}

// Answers reports whether this node is the Answerer for a replica, and has its counts.
func (l Links) Answers(members []uint64, r *status.DormantReplica) bool {
	return r.Live != nil && l.Answerer(members, r.Leader) == l.Self
}

// Totals counts the queues for which a node answers, and their messages.
func (p Parts) Totals(links Links) (queues, messages uint64) {
	for _, part := range p.List {
		for leader, t := range part.totals {
			if links.Answerer(part.Members, leader) == links.Self {
				queues += t.queues
				messages += t.messages
			}
		}
	}
	return queues, messages
}

// Only returns parts for a request and its reply, with one of the replicas in each. Find finds nothing in them.
func (p Parts) Only(uids []uint64) (few Parts) {
	for _, uid := range uids {
		if part, r := p.Find(uid); r != nil {
			few.List = append(few.List, newPart(part.Members, []status.DormantReplica{*r}))
		}
	}
	return few
}

// Digests returns what a node sends with its request.
func (p Parts) Digests() []uint64 {
	return lists.Map(p.List, func(part *Part) uint64 { return part.Digest })
}

// Replicas returns the parts as status.Facts has them.
func (p Parts) Replicas() [][]status.DormantReplica {
	return lists.Map(p.List, func(part *Part) []status.DormantReplica { return part.Replicas })
}

// Split returns the indexes of the digests whose parts p has too, and the other parts of p.
func (p Parts) Split(digests []uint64) (shared []int, others []*Part) {
	places := make(map[uint64]int, len(digests))
	for i, d := range digests {
		places[d] = i
	}
	for _, part := range p.List {
		if i, found := places[part.Digest]; found {
			shared = append(shared, i)
		} else {
			others = append(others, part)
		}
	}
	return shared, others
}

// Reply is how a node reports its dormant replicas to one that has sent its digests.
type Reply struct {
	Shared []int                   `json:"shared"` // the indexes of the digests whose parts it has too
	Others []status.DormantReplica `json:"others"` // with counts only where it answers for the queue
}

// Reply answers a request.
func (p Parts) Reply(digests []uint64, links Links) Reply {
	shared, others := p.Split(digests)
	reply := Reply{Shared: shared}
	for _, part := range others {
		for _, r := range part.Replicas {
			if !links.Answers(part.Members, &r) {
				r.Live = nil
				r.At = 0
			}
			reply.Others = append(reply.Others, r)
		}
	}
	return reply
}

// Resolve returns the dormant replicas of the node that has replied to the digests of p.
func (p Parts) Resolve(reply Reply) [][]status.DormantReplica {
	parts := [][]status.DormantReplica{reply.Others}
	for _, i := range reply.Shared {
		if i >= 0 && i < len(p.List) {
			parts = append(parts, p.List[i].Replicas)
		}
	}
	return parts
}
