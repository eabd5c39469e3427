package harm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/routing"
)

// namedBindingsMax is how many bindings of a deleted resource are named. The others are counted.
const namedBindingsMax = 10

// removal follows a deletion or an unbind through the exchanges that are deleted with their last binding.
type removal struct {
	*judge
	routes  *routing.Table
	removed map[bindingID]bool
	lost    map[uint64]int  // how many of its bindings each exchange loses
	deleted map[uint64]bool // exchanges
}

// bindingID identifies a binding among those of all exchanges.
type bindingID struct {
	source, target uint64
	id             string
}

func newRemoval(j *judge) *removal {
	return &removal{
		judge: j, routes: control.RoutesOf(j.State), removed: make(map[bindingID]bool), lost: make(map[uint64]int),
		deleted: make(map[uint64]bool),
	}
}

// deleteQueue judges the deletion of a queue. drain is nil unless the request has a deadline of its own.
func (r *removal) deleteQueue(q *control.Queue, drain *control.Duration) {
	repeated := q.Metadata.DeletionTimestamp != 0
	if repeated && drain == nil {
		return
	}
	live := r.Live(q)
	switch {
	case live == nil:
		r.harm(status.HarmMessages, "any messages that are left at the drain deadline are deleted; its leader gives no count")
	case live.Present() > 0:
		r.harm(status.HarmMessages, "it has %s; any that are left at the drain deadline are deleted",
			countOfMessages(live.Present()))
	}
	if repeated { // only the deadline is new
		return
	}
	r.endQueue(q, live)
}

// endQueue judges what goes with a queue, apart from its messages. live may be nil.
func (r *removal) endQueue(q *control.Queue, live *status.Live) {
	name := q.Metadata.Name
	if live != nil && live.History != nil && live.History.Messages > 0 {
		r.harm(status.HarmMessages, "this deletes a history of %s", countOfMessages(live.History.Messages))
	}
	if q.Spec.KeepsHistory() {
		r.warn("its history and the positions of its readers are deleted with it; it waits for no reader")
	}
	var senders []sender
	for _, source := range r.State.DeadLetterSources(name) {
		if s, _ := r.State.Queue(source); source != name && s.Metadata.DeletionTimestamp == 0 {
			senders = append(senders, sender{routing.End{Name: source}, "dead-letter queue"})
		}
	}
	r.strand(senders)
	r.stopConnectors(func(k *control.ConnectorSpec) bool { return k.Queue == name })
	hasSenders := func(exchange string) bool { return len(r.sendersTo(exchange)) > 0 }
	othersRely := slices.ContainsFunc(r.routes.Upstream(q.Metadata.UID), hasSenders)
	r.removeBindings(slices.Collect(r.routes.To(q.Metadata.UID, "", "")), othersRely)
}

// resume judges the end of a pause, which may be all that keeps an auto-delete queue.
func (j *judge) resume(q *control.Queue) {
	if !q.Spec.Lifetime.AutoDelete {
		return
	}
	switch live := j.Live(q); {
	case live == nil:
		j.harm(status.HarmMessages, "it is auto-delete, and may end with its messages; its leader gives no count")
	case live.Pause != nil && live.Pause.Ownerless && live.Present() > 0:
		j.harm(status.HarmMessages, "it is auto-delete and has lost its last consumer, so it ends with up to %s; to keep "+
			"them, start a consumer or move them first", countOfMessages(live.Present()))
	}
}

// deleteDelayed judges the loss of the messages that wait in an exchange which a user deletes.
func (j *judge) deleteDelayed(exchange string) {
	q, exists := j.State.Queue(routing.DelayQueue(exchange))
	if !exists || !q.Spec.Delays || q.Metadata.DeletionTimestamp != 0 {
		return
	}
	switch live := j.Live(&q); {
	case live == nil:
		j.harm(status.HarmMessages, "this deletes its delayed messages; their queue's leader gives no count")
	case live.Present() > 0:
		j.harm(status.HarmMessages, "this deletes the delayed messages in it: %s", countOfMessages(live.Present()))
	}
}

func (r *removal) deleteExchange(e *control.Exchange) {
	name, uid := e.Metadata.Name, e.Metadata.UID
	r.deleted[uid] = true
	bindings := slices.AppendSeq(slices.Collect(r.routes.From(uid, routing.End{}, "")), r.routes.To(uid, "", ""))
	r.removeBindings(bindings, true)
	r.strand(r.sendersTo(name))
	r.stopConnectors(func(k *control.ConnectorSpec) bool { return k.Exchange == name })
}

// unbind judges the removal of bindings that the user has named, so only what goes with them is a harm.
func (r *removal) unbind(c *control.Bind) {
	for i := range c.Bindings {
		for _, b := range r.State.Unbinds(c.Exchange, &c.Bindings[i]) {
			r.take(b)
		}
	}
	r.afterUnbind(c.Exchange)
}

// take records that a binding is removed, and reports whether that is new.
func (r *removal) take(b routing.Binding) bool {
	id := bindingID{b.Source.UID, b.Target.UID, b.ID()}
	if r.removed[id] {
		return false
	}
	r.removed[id] = true
	r.lost[b.Source.UID]++
	return true
}

// removeBindings names the bindings of a deleted resource, and counts those that the user may not see. Their end
// is a harm if others rely on them: for their own messages, or as the way of their dead or unroutable ones.
func (r *removal) removeBindings(list []routing.Binding, othersRely bool) {
	var named []string
	var count, hidden int
	sources := make(map[string]bool)
	for _, b := range list {
		if !r.take(b) {
			continue
		}
		count++
		if !r.Sees(b.Source) || !r.Sees(b.Target) {
			hidden++
			continue
		}
		sources[b.Source.Name] = true
		if len(named) < namedBindingsMax {
			named = append(named, DescribeBinding(b.Source.Name, control.BindingOf(b)))
		}
	}
	if more := count - hidden - len(named); more > 0 {
		named = append(named, fmt.Sprintf("and %d more", more))
	}
	switch {
	case count == 0:
		return
	case hidden == count:
		named = []string{"you may not see the other end"}
	case hidden > 0:
		named = append(named, fmt.Sprintf("and %d that you may not see", hidden))
	}
	noun := "bindings"
	if count == 1 {
		noun = "binding"
	}
	if text := fmt.Sprintf("this removes %d %s: %s", count, noun, strings.Join(named, "; ")); othersRely {
		r.harm(status.HarmRoute, "%s", text)
	} else {
		r.warn("%s", text)
	}
	for _, source := range slices.Sorted(maps.Keys(sources)) {
		r.afterUnbind(source)
	}
}

// afterUnbind says what follows if an exchange has lost its last binding.
func (r *removal) afterUnbind(name string) {
	e, _ := r.State.Exchange(name)
	switch uid := e.Metadata.UID; {
	case r.lost[uid] == 0 || r.deleted[uid]:
	case r.lost[uid] < r.routes.LenFrom(uid):
		if t := routing.Type(e.Spec.Type); t != routing.Fanout && !t.Hashes() && e.Spec.AlternateExchange == "" {
			r.strandDelayed(name)
		}
	case e.Spec.AutoDelete:
		r.warn("exchange/%s has autoDelete, so it is deleted with its last binding", name)
		r.deleteDelayed(name)
		r.deleteExchange(&e)
	case e.Spec.AlternateExchange == "":
		r.strandDelayed(name)
		for _, s := range r.sendersTo(name) {
			if r.Sees(s.End) {
				r.warn("%s", s.loses("the last binding of "))
			}
		}
	}
}

// sender passes its dead or unroutable messages to a resource that is removed.
type sender struct {
	routing.End
	target string // what that resource is to it
}

func (s sender) loses(part string) string {
	if s.Exchange {
		return fmt.Sprintf("exchange/%s loses %sits %s, so no queue gets the messages that it cannot route", s.Name, part,
			s.target)
	}
	return fmt.Sprintf("queue/%s loses %sits %s, so no queue gets its dead messages", s.Name, part, s.target)
}

func (r *removal) sendersTo(exchange string) (list []sender) {
	for _, e := range r.State.ExchangesWithAlternate(exchange) {
		if !r.deleted[e.Metadata.UID] {
			list = append(list, sender{routing.End{Name: e.Metadata.Name, Exchange: true}, "alternate exchange"})
		}
	}
	for _, q := range r.State.QueuesWithDeadLetterExchange(exchange) {
		if q.Metadata.DeletionTimestamp == 0 {
			list = append(list, sender{routing.End{Name: q.Metadata.Name}, "dead-letter exchange"})
		}
	}
	return list
}

// strand names the senders of a deleted resource, and counts those that the user may not see.
func (r *removal) strand(senders []sender) {
	hidden := 0
	for _, s := range senders {
		if r.Sees(s.End) {
			r.harm(status.HarmRoute, "%s", s.loses(""))
		} else {
			hidden++
		}
	}
	if hidden == 1 {
		r.harm(status.HarmRoute, "1 queue or exchange that you may not see passes its dead or unroutable messages to it")
	} else if hidden > 1 {
		r.harm(status.HarmRoute, "%d queues or exchanges that you may not see pass their dead or unroutable messages to it",
			hidden)
	}
}

// stopConnectors names no connector, because a client that may delete a queue need not see them.
func (r *removal) stopConnectors(uses func(*control.ConnectorSpec) bool) {
	stops := func(k control.Connector) bool { return k.Metadata.DeletionTimestamp == 0 && uses(&k.Spec) }
	if slices.ContainsFunc(r.State.Connectors(), stops) {
		r.harm(status.HarmRoute, "a connector uses it, and stops")
	}
}

// DescribeBinding returns the ends, the key and the headers of a binding.
func DescribeBinding(source string, b control.Binding) string {
	target := "queue/" + b.Queue
	if b.Exchange != "" {
		target = "exchange/" + b.Exchange
	}
	text := fmt.Sprintf("exchange/%s -> %s key %q", source, target, b.Key)
	if b.Match != "" || len(b.Headers) > 0 {
		text += " " + cmp.Or(b.Match, routing.MatchAll) + " of"
	}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		text += fmt.Sprintf(" %q", name+"="+b.Headers[name])
		if typ := b.Types[name]; typ != "" {
			text += fmt.Sprintf(" as %q", typ)
		}
	}
	return text
}
