package checker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"weida/internal/lists"
)

// Options configure a Checker. The zero value is valid.
type Options struct {
	// HealMax is how long recovery may take after Healed. The default is 2 minutes.
	HealMax time.Duration
	// LinearMax is the most operations that a queue may have for rule Linear to be checked, which takes exponential
	// time. The default is 300. A negative value disables the search.
	LinearMax int
	// LinearTime bounds that search per queue; a queue that takes longer is reported as not checked. The default is 1
	// minute.
	LinearTime time.Duration
	// Pictures is a directory for a diagram of each history that violates Linear. If it is empty, none are written.
	Pictures string
	// SingleNode adds the rules Limit, Errors and Registry. The history must come from one node whose only fault is
	// Kill, and must record every Change with the Resource in its response.
	SingleNode bool
	// ResendWindow, if positive, promises that a producer resends only messages within that many sequences of its
	// latest, and nothing without a producer id. Each audit then frees the messages and queues that are gone, which
	// bounds the memory of a long run. Such a history must have no dumps.
	ResendWindow uint64
}

// Checker checks a history event by event. It matches results with their calls and routes them to the rules.
type Checker struct {
	options Options
	out     findings
	faults  faultLog
	queues  map[uint64]*queue   // by uid
	names   map[string][]*queue // all queues that had a name
	calls   map[callID]*call    // without a result
	booted  Time                // of the last Boot

	registries      map[string]*registry // by name; only with SingleNode
	registryVersion uint64
	routing         routing
	replicas        replicas
	liveness        liveness
}

type callID struct {
	client string
	ref    uint64
}

// call is a call without a result. Which fields are set depends on its event.
type call struct {
	event Event
	began Time
	mark
	queue      *queue
	publish    publishCall
	route      *routedSend
	settle     settleCall
	purgeBound uint64
	endFault   func(Time)
}

// New returns an empty Checker.
func New(o Options) *Checker {
	o.HealMax, o.LinearTime = cmp.Or(o.HealMax, 2*time.Minute), cmp.Or(o.LinearTime, time.Minute)
	o.LinearMax = cmp.Or(o.LinearMax, 300)
	c := &Checker{
		options: o, queues: make(map[uint64]*queue), names: make(map[string][]*queue), calls: make(map[callID]*call),
		registries: make(map[string]*registry),
	}
	c.out.report.Rules, c.out.report.Counted.Faults = make(map[Rule]Tally), make(map[FaultKind]int)
	c.replicas = replicas{findings: &c.out, groups: make(map[uint64]*group), open: make(map[dumpID]*dump)}
	c.routing = routing{
		findings: &c.out, bindings: make(map[string][]*binding), messages: make(map[identity]*routed),
		onDisk: make(map[Digest]*routed),
	}
	c.liveness = liveness{findings: &c.out, limit: o.HealMax}
	return c
}

// Check checks the stored history in dir and its subdirectories. It also returns the files that it read.
func Check(dir string, o Options) (*Report, []string, error) {
	files, err := Files(dir)
	if err != nil {
		return nil, nil, err
	}
	c := New(o)
	for l, err := range Read(files) {
		if err != nil {
			return nil, nil, err
		}
		c.Add(&l)
	}
	return c.Finish(), files, nil
}

// Broken returns the number of violations so far.
func (c *Checker) Broken() int { return len(c.out.report.Safety) + len(c.out.report.Liveness) }

// Violations returns the violations so far.
func (c *Checker) Violations() []Violation {
	return slices.Concat(c.out.report.Safety, c.out.report.Liveness)
}

// Counted returns the counts so far. The caller must not modify the map in it.
func (c *Checker) Counted() Counted { return c.out.report.Counted }

// Backlog estimates how many messages a queue holds.
func (c *Checker) Backlog(uid uint64) int {
	if q := c.queues[uid]; q != nil {
		return q.accounting.backlog
	}
	return 0
}

// Add checks the next event. Events must be added in time order and must not be modified afterwards.
func (c *Checker) Add(l *Line) {
	kept := *l
	c.out.line = &kept
	defer func() { c.out.line = nil }()
	n := &c.out.report.Counted
	n.Events++
	n.First, n.Last = cmp.Or(n.First, l.T), max(n.Last, l.T)
	switch e := l.Event.(type) {
	case *Publish:
		q := c.queue(e.Queue)
		c.begin(e.Ref, &call{queue: q, publish: q.publish(e)})
	case *Answer:
		if p := end[*Publish](c, e.Ref); p != nil {
			c.answer(p, e)
		}
	case *Route:
		c.begin(e.Ref, &call{route: c.routing.send(e)})
	case *Routed:
		if p := end[*Route](c, e.Ref); p != nil {
			c.routing.answer(p.route, e, c.answer)
		}
	case *Bind:
		c.begin(e.Ref, &call{})
		c.routing.bind(e, c.queue(e.Queue))
	case *Bound:
		if p := end[*Bind](c, e.Ref); p != nil {
			c.routing.bound(p.event.(*Bind), p.began)
		}
	case *Opened:
		c.queue(e.Queue).placement.opened(e)
	case *Deliver:
		c.queue(e.Queue).deliver(e)
	case *Settle:
		q := c.queue(e.Queue)
		c.begin(e.Ref, &call{queue: q, settle: q.settle(e)})
	case *Settled:
		if p := end[*Settle](c, e.Ref); p != nil && p.settle.d != nil {
			p.queue.settled(p, e)
		}
	case *Purge:
		q := c.queue(e.Queue)
		c.begin(e.Ref, &call{queue: q, purgeBound: q.purge()})
	case *Purged:
		if p := end[*Purge](c, e.Ref); p != nil {
			p.queue.purged(p.purgeBound, e)
		}
	case *Failure:
		c.queue(e.Queue).failure(e)
	case *Lost:
		r := c.queue(e.Queue).reports
		r.ranges = append(r.ranges, e)
	case *DataLoss:
		c.queue(e.Queue).reports.event(e)
	case *Recovered:
		c.faults.recovered(l.T)
	case *Audit:
		c.audit(e)
	case *Change:
		c.change(e)
	case *Changed:
		if p := end[*Change](c, e.Ref); p != nil {
			c.changed(p.event.(*Change), p.began, e)
		}
	case *Lookup:
		c.lookup(e)
	case *Fault:
		c.fault(e)
	case *FaultDone:
		if p := end[*Fault](c, e.Ref); p != nil {
			p.endFault(l.T)
			c.routing.crash(p.event.(*Fault).Fault)
		}
	case *Boot:
		c.booted = l.T
		for _, r := range c.registries {
			r.restarted()
		}
	case *Dump:
		c.replicas.begin(e)
	case *Entry:
		c.replicas.entry(c.routing.withoutHeaders(e))
	case *DumpEnd:
		c.dumpEnd(e)
	case *Healed:
		c.liveness.healed = l.T
	case *Health:
		c.liveness.health, c.liveness.reported = e, c.out.here()
	default:
		panic(fmt.Sprintf("bug: history: unknown event type %T", e))
	}
}

// begin records that the current event starts a call.
func (c *Checker) begin(ref uint64, p *call) {
	id := callID{c.out.line.Client, ref}
	c.out.checked(Form)
	if was := c.calls[id]; was != nil {
		c.out.violate(Form, []mark{was.mark}, "call %d of %s starts twice", ref, id.client)
	}
	p.event, p.began, p.mark = c.out.line.Event, c.out.now(), c.out.here()
	c.calls[id] = p
}

// end returns the call of type E that the current event ends, or nil after reporting that there is none.
func end[E Event](c *Checker, ref uint64) *call {
	id := callID{c.out.line.Client, ref}
	if p := c.calls[id]; p != nil {
		if _, ok := p.event.(E); ok {
			delete(c.calls, id)
			return p
		}
	}
	c.out.violate(Form, nil, "call %d of %s ends but was not started", ref, id.client)
	return nil
}

// queue returns the state of a queue, which is created on first use.
func (c *Checker) queue(id Queue) *queue {
	q := c.queues[id.UID]
	if q == nil {
		if c.options.ResendWindow > 0 {
			for _, old := range c.names[id.Name] {
				delete(c.queues, old.UID)
			}
			c.names[id.Name] = nil
		}
		q = newQueue(&scope{Queue: id, findings: &c.out, faults: &c.faults}, &c.options, &c.routing)
		c.queues[id.UID] = q
		c.names[id.Name] = append(c.names[id.Name], q)
	}
	if c.out.checked(Form); q.Name != id.Name {
		c.out.violate(Form, nil, "uid %d is used for both queue %s and queue %s", id.UID, id.Name, q.Name)
	}
	return q
}

// created returns the state of a queue that the registry has shown. If it is new, its counters start at zero.
func (c *Checker) created(id Queue) *queue {
	isNew := c.queues[id.UID] == nil
	q := c.queue(id)
	if isNew {
		c.out.report.Counted.Created++
		q.accounting.known = true
	}
	return q
}

func (c *Checker) answer(p *call, e *Answer) {
	if p.queue.answer(p, e); e.Committed {
		c.liveness.confirmed(&p.queue.progress, p.began)
		if p.began < c.booted {
			c.out.report.Counted.AcrossRestart++
		}
	}
}

func (c *Checker) audit(e *Audit) {
	q := c.queue(e.Queue)
	q.audit(e)
	if r := c.registries[q.Name]; r != nil && r.last != nil && r.last.UID == q.UID &&
		r.last.Observed == r.last.Generation {
		q.admission.specs = append(r.requestedSpecs(), r.last.Spec) // earlier specs no longer apply
	}
}

func (c *Checker) fault(e *Fault) {
	c.out.report.Counted.Faults[e.Fault]++
	c.begin(e.Ref, &call{endFault: c.faults.begin(e, c.out.now())})
	c.routing.crash(e.Fault)
	// A running node may store a few messages after it has confirmed a deletion. A restarted one may not.
	for _, r := range c.registries {
		if e.Fault == Kill && r.last != nil && r.last.Deleting {
			c.queues[r.last.UID].close()
		}
	}
}

func (c *Checker) registry(name string) *registry {
	if c.registries[name] == nil {
		c.registries[name] = &registry{findings: &c.out, name: name, open: make(map[*Change]bool)}
	}
	return c.registries[name]
}

func (c *Checker) change(e *Change) {
	c.out.report.Counted.Changes++
	c.begin(e.Ref, &call{})
	if c.options.SingleNode {
		c.registry(e.Name).open[e] = false
	}
	for _, q := range c.names[e.Name] {
		if e.Do == Delete {
			q.retention.deleting = cmp.Or(q.retention.deleting, c.out.now())
		} else {
			q.admission.specs = append(q.admission.specs, e.spec())
			q.requested(e)
		}
	}
}

func (c *Checker) changed(request *Change, began Time, e *Changed) {
	if c.options.SingleNode {
		c.registry(request.Name).changed(request, e)
		c.shown(request.Name, e.Resource)
	}
	switch n := &c.out.report.Counted; {
	case e.Fate == Refused:
		n.ChangesRefused++
	case e.Fate == Done && request.Do == Delete:
		n.Deleted++
	case e.Fate == Done:
		q := c.created(Queue{request.Name, e.UID})
		q.reshape(request)
		q.operations.record(began, op{kind: opCreate, fate: Done})
	}
	for _, q := range c.names[request.Name] {
		switch {
		case request.Do != Delete:
			if e.Fate == Unknown {
				q.reshape(request)
			}
		case e.Fate == Refused && q.retention.deleting == began:
			q.retention.deleting = 0
		case e.Fate == Unknown:
			q.operations.record(began, op{kind: opDelete, fate: Unknown})
		case e.Fate == Done && q.UID == e.UID:
			if q.retention.deleting = cmp.Or(q.retention.deleting, began); e.Resource == nil {
				q.close()
				q.operations.record(began, op{kind: opDelete, fate: Done})
			}
		}
	}
}

// shown records a resource that the registry returned. It returns its queue, or nil if there is no resource.
func (c *Checker) shown(name string, r *Resource) *queue {
	if r == nil {
		return nil
	}
	q := c.created(Queue{name, r.UID})
	q.admission.specs = lists.AppendNew(q.admission.specs, r.Spec)
	return q
}

func (c *Checker) lookup(e *Lookup) {
	r := c.registry(e.Name)
	if e.Version > 0 && e.Version < c.registryVersion {
		r.wrong("the registry's version fell from %d to %d", c.registryVersion, e.Version)
	}
	c.registryVersion = max(c.registryVersion, e.Version)
	r.lookup(e.Resource)
	if q := c.shown(e.Name, e.Resource); q != nil && !r.deleting() {
		q.retention.deleting = 0
	}
}

// dumpEnd ends a dump and checks the messages of its committed entries like any other sighting.
func (c *Checker) dumpEnd(e *DumpEnd) {
	q := c.queues[e.Group]
	mayRewind := func(since Time) bool {
		rewinds := func(uid uint64) bool { return c.queues[uid] != nil && c.queues[uid].mayRewind(since) }
		return rewinds(e.Group) || slices.ContainsFunc(e.Members, rewinds)
	}
	for _, s := range c.replicas.end(e, mayRewind) {
		if q != nil {
			q.show(&s, "on the disk of "+e.Node+" holds")
		}
	}
}

// CheckDisks checks the dumps that were added since its last call, and releases them. Dumps with the same DumpAt count
// as different replicas, so a rig that dumps the same disks repeatedly must call it after each round.
func (c *Checker) CheckDisks() {
	for _, id := range slices.Sorted(maps.Keys(c.replicas.groups)) {
		disks := c.replicas.take(id)
		q := c.queues[id]
		if q == nil {
			continue
		}
		for _, name := range q.ordering.names() {
			for _, m := range q.ordering.streams[name] {
				if m.confirmed && !m.lost && len(m.places) > 0 && q.moved <= m.answered {
					disks.checkHeld(q.scope, m, q.replicas, q.retention.removable(m))
				}
			}
		}
	}
}

// Finish makes the checks that need the whole history and returns the report. No event may be added afterwards.
func (c *Checker) Finish() *Report {
	for _, p := range c.calls { // a call that never ended may have taken effect
		switch e := p.event.(type) {
		case *Publish:
			p.queue.operations.record(p.began, op{kind: opPublish, m: p.publish.m, fate: Unknown})
		case *Settle:
			if p.settle.d != nil {
				p.queue.operations.record(p.began, p.settle.op)
			}
		case *Change:
			for _, q := range c.names[e.Name] {
				if e.Do == Delete {
					q.operations.record(p.began, op{kind: opDelete, fate: Unknown})
				}
			}
		}
	}
	tooLarge := 0
	for _, uid := range slices.Sorted(maps.Keys(c.queues)) {
		q := c.queues[uid]
		if q.retention.deleting == 0 {
			q.retention.finish()
			q.reports.check()
			c.liveness.checkQueue(q.scope, &q.progress)
		}
		q.ordering.check(func(*message) bool { return true }) // only an audit proves a gap
		c.out.report.Lost = append(c.out.report.Lost, q.ordering.losses()...)
		if q.operations.overflowed {
			tooLarge++
		}
		q.operations.check(&c.options, q.progress.lastSend)
	}
	if tooLarge > 0 {
		c.out.unchecked("rule %s for %d queues with more than %d operations", Linear, tooLarge, c.options.LinearMax)
	}
	c.CheckDisks()
	for id := range c.replicas.open {
		c.out.unchecked("the dump of group %d on %s has no end", id.group, id.node)
	}
	if c.liveness.healed > 0 {
		c.routing.checkCompletion()
	}
	c.liveness.checkHealth()
	return &c.out.report
}
