package checker

import (
	"cmp"
	"fmt"
	"slices"

	"weida/internal/lists"
)

const never = Time(1<<63 - 1)

// fault is a power cut or disk damage. ended is never while it lasts.
type fault struct {
	kind         FaultKind
	nodes        []string
	began, ended Time
	recovered    Time // of the first Recovered after its end, or never
}

func (f *fault) damages() bool { return f.kind == DiskLost || f.kind == DiskFault }

// faultLog holds the faults that can destroy data and decides what they may have destroyed.
type faultLog struct{ list []*fault }

// begin records a fault and returns the function that ends it.
func (l *faultLog) begin(e *Fault, now Time) (end func(Time)) {
	f := &fault{kind: e.Fault, nodes: e.Nodes, began: now, ended: never, recovered: never}
	if f.damages() || f.kind == PowerCut {
		l.list = append(l.list, f)
	}
	return func(t Time) { f.ended = t }
}

// on returns the faults of one node, or all for "".
func (l *faultLog) on(node string) *faultLog {
	if node == "" {
		return l
	}
	return &faultLog{lists.Filter(l.list, func(f *fault) bool { return slices.Contains(f.nodes, node) })}
}

// nodes counts the nodes of the faults that match.
func (l *faultLog) nodes(match func(*fault) bool) int {
	nodes := make(map[string]bool)
	for _, f := range l.list {
		if match(f) {
			for _, n := range f.nodes {
				nodes[n] = true
			}
		}
	}
	return len(nodes)
}

// hit counts the nodes whose disk was damaged at or after a time. With cuts it also counts those that lost power.
func (l *faultLog) hit(since Time, cuts bool) int {
	return l.nodes(func(f *fault) bool { return f.ended >= since && (cuts || f.damages()) })
}

// damagedAtOnce returns the most nodes whose disks were damaged simultaneously, at or after a time.
func (l *faultLog) damagedAtOnce(since Time) (most int) {
	for _, f := range l.list {
		if f.ended >= since && f.damages() {
			overlaps := func(g *fault) bool { return g.damages() && g.began <= f.began && g.ended >= max(f.began, since) }
			most = max(most, l.nodes(overlaps))
		}
	}
	return most
}

// recovered records that no replica is recovering from a fault that has ended.
func (l *faultLog) recovered(now Time) {
	for _, f := range l.list {
		if f.ended <= now {
			f.recovered = min(f.recovered, now)
		}
	}
}

// cutAtOnce returns the most nodes that had not recovered from a power cut or from damage at the same time, with one of
// those faults at or after a time.
func (l *faultLog) cutAtOnce(since Time) (most int) {
	for _, f := range l.list {
		if f.ended >= since {
			most = max(most, l.nodes(func(g *fault) bool { return g.began <= f.began && g.recovered >= f.began }))
		}
	}
	return most
}

// mayLose reports whether the faults exceed a message's evidence: all replicas that had flushed it were damaged
// simultaneously, and all that had written it lost power or were damaged.
func (l *faultLog) mayLose(p proofs) bool {
	return l.damagedAtOnce(p.flushed.since) >= p.flushed.n && l.hit(p.written.since, true) >= p.written.n
}

// scope is what all rules about one queue share: its identity, where to report, and what faults may do to it.
type scope struct {
	Queue
	*findings
	faults  *faultLog
	node    string // see Change
	owned   bool   // it has or had one replica
	written bool   // its durability is or was "written"
	flushed bool   // its durability is or was "flushed"
	fewest  int    // the smallest replication factor that it has had; 0 if unknown
}

func (s *scope) String() string { return fmt.Sprintf("queue %s (uid %d)", s.Name, s.UID) }

// blackout reports whether a majority of a written queue's replicas may have lost what they wrote after a time.
func (s *scope) blackout(since Time) bool {
	return s.written && s.faults.cutAtOnce(since) > cmp.Or(s.fewest, 3)/2
}

// mayLose reports whether the faults exceed a message's evidence. A written queue with several replicas copies a
// message back to a replica that has lost it, so power cuts count only if they hit a majority at once.
func (s *scope) mayLose(p proofs) bool {
	return s.faults.on(s.node).mayLose(p) && (s.owned || !s.written || s.blackout(p.written.since))
}

// mayRewind reports whether the queue may have lost unconfirmed changes made after a time. A single replica shows
// consumers what it has written but not flushed. Several replicas show only what a majority has flushed or, in a
// written queue, written.
func (s *scope) mayRewind(since Time) bool {
	if s.owned {
		return s.faults.hit(since, true) > 0
	}
	return s.faults.damagedAtOnce(since) > 1 || s.blackout(since)
}

// mayUnsettle reports whether the queue may have lost a confirmed settle that was requested at a time.
func (s *scope) mayUnsettle(since Time) bool {
	if s.owned && !s.written {
		return s.faults.damagedAtOnce(since) > 0
	}
	return s.mayRewind(since)
}

// mayForget reports whether faults may have taken a message from the position at which it was seen at a time.
func (s *scope) mayForget(m *message, seen Time) bool {
	if m.confirmed {
		return s.mayLose(m.proofs)
	}
	pinned := slices.ContainsFunc(m.deliveries, func(d *delivery) bool { return d.removed && !s.mayUnsettle(d.asked) })
	return !pinned && s.mayRewind(seen)
}
