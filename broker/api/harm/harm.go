package harm

import (
	"fmt"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/routing"
)

// Change is something that a user asks for. Exactly one of its pointers is set.
type Change struct {
	// Mutation has the spec of a queue or an exchange as it takes effect, with its replicas and its policies. Its
	// time is the present.
	Mutation *control.Mutation
	// Dependents says what a mutation of a client does to the things that the client has set up.
	Dependents Fate
	Unbind     *control.Bind
	Transfer   *Transfer
	Return     *Return
	Resume     *control.Queue // the end of its pause
}

// Facts are what a change is judged by. A Transfer and a Return need none.
type Facts struct {
	State *control.State
	// Live returns the counts of a queue, or nil if its leader gives none.
	Live func(*control.Queue) *status.Live
	// Sees reports whether the user may learn the name of a queue or an exchange.
	Sees func(routing.End) bool

	sourcesByKey func() map[string][]control.Queue // computed once
}

// Verdict is what a change costs.
type Verdict struct {
	Harms    []status.Harm // need the user's consent
	Warnings []string      // follow from what the user has named, and need none
}

// Sentences returns the texts of the harms, and then the warnings.
func (v Verdict) Sentences() (all []string) {
	for _, h := range v.Harms {
		all = append(all, h.Text)
	}
	return append(all, v.Warnings...)
}

// Judge returns what a change would cost. It changes nothing.
func Judge(c Change, f Facts) Verdict {
	f.sourcesByKey = sync.OnceValue(func() map[string][]control.Queue { return sourcesByKey(f.State) })
	j := &judge{Facts: f}
	switch {
	case c.Mutation != nil:
		j.mutation(c.Mutation, c.Dependents)
	case c.Unbind != nil:
		newRemoval(j).unbind(c.Unbind)
	case c.Transfer != nil:
		j.transfer(c.Transfer)
	case c.Return != nil:
		j.returns(c.Return)
	case c.Resume != nil:
		j.resume(c.Resume)
	}
	return j.Verdict
}

// judge collects the verdict on one change.
type judge struct {
	Facts
	Verdict
}

func (j *judge) harm(kind status.HarmKind, format string, args ...any) {
	j.Harms = append(j.Harms, status.Harm{Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (j *judge) warn(format string, args ...any) {
	j.Warnings = append(j.Warnings, fmt.Sprintf(format, args...))
}

func (j *judge) mutation(m *control.Mutation, dependents Fate) {
	switch m.Kind {
	case control.KindQueue:
		q, exists := j.State.Queue(m.Name)
		if exists && m.Verb == control.Delete {
			newRemoval(j).deleteQueue(&q, m.Drain)
		} else if exists && m.Verb == control.Apply {
			j.queue(&q, m.Queue.WithDefaults(), false)
		} else if m.Verb != control.Delete && m.Queue != nil && !exists {
			q.Metadata.Name = m.Name
			j.arrivals(&q, &m.Queue.Delivery)
		}
	case control.KindPool:
		if p, exists := j.State.Pool(m.Name); exists && m.Verb == control.Apply && p.Status.Queues > 0 {
			j.pool(&p, m.Pool.OfRecord().WithDefaults())
		}
	case control.KindExchange:
		e, exists := j.State.Exchange(m.Name)
		if exists && m.Verb == control.Delete {
			j.deleteDelayed(m.Name)
			newRemoval(j).deleteExchange(&e)
		} else if exists && m.Verb == control.Apply {
			j.exchange(&e, m.Exchange)
		}
	case control.KindConnector:
		if k, exists := j.State.Connector(m.Name); exists && m.Verb == control.Apply {
			j.connector(&k.Spec, m.Connector)
		}
	case control.KindClient:
		j.secrets(m)
		j.dependents(m, dependents)
	case control.KindIssuer:
		j.secrets(m)
	case control.KindDefinition:
		j.definition(m)
	default: // the other kinds act only on later requests
	}
}

// pool judges the change of a pool that has queues.
func (j *judge) pool(p *control.Pool, after control.QueueSpec) {
	queueChange{judge: j, before: p.Spec.OfRecord(), after: after}.copies()
	for i := range j.Harms {
		j.Harms[i].Text += fmt.Sprintf(", for all its queues (%d)", p.Status.Queues)
	}
	if after.Durability != p.Spec.Durability {
		j.warn("an AMQP declare of one of its queues that still states durable=%t gets 406",
			p.Spec.Durability == control.Flushed)
	}
}

func (j *judge) exchange(before *control.Exchange, after *control.ExchangeSpec) {
	switch was := before.Spec.AlternateExchange; {
	case was == "" || was == after.AlternateExchange:
	case after.AlternateExchange == "":
		j.harm(status.HarmRoute, "without alternateExchange, no queue gets the messages that it cannot route")
	default:
		j.harm(status.HarmRoute, "exchange/%s no longer gets the messages that it cannot route", was)
	}
}

// connector judges the change of a source that a restore has given a start. Its original manifest has another one.
func (j *judge) connector(before, after *control.ConnectorSpec) {
	start := before.Policy["startAt"]
	if before.Policy["restored"] == "" || after.Policy["restored"] != "" || start == "" {
		return
	}
	if now := after.Policy["startAt"]; now != "" && now != start {
		j.harm(status.HarmOrder, "this starts the restored source without its policy.startAt of %q; if its origin is the "+
			"same, it repeats or skips messages", start)
	}
}

func countOfMessages(n uint64) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}
