package engine

import (
	"time"

	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/control/policyfield"
	"weida/broker/queue"
)

// policyField is a row of policyfield.All with its accessors, which are slow to look up.
type policyField struct {
	kind     policyfield.Kind
	inSpec   policyfield.Accessor[control.QueueSpec]
	inPolicy policyfield.Accessor[queue.Policy]
}

var policyFields = func() (list []policyField) {
	for _, f := range policyfield.All {
		list = append(list, policyField{
			f.Kind, policyfield.At[control.QueueSpec](f.Path), policyfield.At[queue.Policy](f.Name()),
		})
	}
	return list
}()

// PolicyOf returns the policy that the log of a queue with a spec must have. Each duration is a millisecond longer than
// in the spec, so that it cannot end early.
func PolicyOf(spec *control.QueueSpec) queue.Policy {
	d := &spec.Delivery
	ms := func(d control.Duration) uint64 { return notEarly(millis(time.Duration(d))) }
	var autoDelete control.Duration
	if spec.Lifetime.AutoDelete {
		autoDelete = control.Duration(control.AutoDeleteAfter)
	}
	policy := queue.Policy{
		MaxAttempts: d.MaxAttempts, BackoffInitial: ms(d.Backoff.Initial), BackoffMax: ms(d.Backoff.Max),
		AckTimeout: ms(d.AckTimeout), TTL: ms(d.TTL), DeadLetter: d.KeepsDeadLetters(),
		SingleActiveConsumer: d.SingleActiveConsumer,
		Keys:                 spec.Deduplication.Keys, KeyWindow: ms(spec.Deduplication.Window),
		AutoDelete: ms(autoDelete), Expires: ms(spec.Lifetime.Expires),
		SparesPresent: spec.SparesPresentMessages(), Delays: spec.Delays,
	}
	if d.TTLZero { // for the messages that are present already
		policy.TTL = ms(control.Duration(control.DelayMin))
	}
	for _, f := range policyFields {
		value := f.inSpec.Get(spec)
		if f.kind == policyfield.Duration {
			value = ms(control.Duration(value))
		}
		f.inPolicy.Set(&policy, value)
	}
	return policy
}

// NeedsNoEntry reports whether SetSpec adopts a spec at once on a queue whose log has no entry.
func NeedsNoEntry(spec *control.QueueSpec) bool {
	return spec.Limits.Messages == 0 && spec.Limits.Bytes == 0 && PolicyOf(spec) == queue.Policy{}
}

// Policy returns the delivery policy that the log has.
func (q *Queue) Policy() (p queue.Policy) {
	q.Read(func(s *queue.State) { p = s.Policy() })
	return p
}

// SetSpec adopts a new spec. Limits, admission and the delivery policy are replicated state: while the leader's log has
// other values, SetSpec adopts nothing and returns the command that the caller must propose first. The caller then
// calls it again, because a spec may need two commands.
//
// The caller catches up with the control leader before it proposes a changed policy. A restarted node could otherwise
// bring back an older time to live, which removes messages. Without a control majority, the queue keeps the policy that
// its log has.
func (q *Queue) SetSpec(spec control.QueueSpec, closing bool) (configure queue.Command, adopted bool) {
	want := queue.Limits{MaxMessages: spec.Limits.Messages, MaxBytes: spec.Limits.Bytes, Closed: closing}
	var have queue.Limits
	q.Read(func(s *queue.State) { have = s.Limits() })
	var awaits bool
	q.Read(func(s *queue.State) { awaits = s.AwaitsTTLByPublish() })
	policy, present := PolicyOf(&spec), q.Policy()
	byPublish := (awaits || policy.TTL|present.TTL != 0) && q.proposer.reached(feature.TTLByPublish)
	switch {
	case q.Leadership().Local == nil:
	case have != want:
		return queue.Command{
			Kind: queue.Configure, MaxMessages: want.MaxMessages, MaxBytes: want.MaxBytes, Closed: closing,
		}, false
	case policy != present || (awaits && byPublish):
		return queue.Command{Kind: queue.SetPolicy, Policy: &policy, TTLByPublish: byPublish}, false
	}
	old := q.spec.Swap(&spec)
	if old.Delivery != spec.Delivery {
		q.streams.announcePolicy()
	}
	if spec.Restoring {
		q.clock.freeze()
	} else if old.Restoring {
		q.ClocksCompared()
	}
	return queue.Command{}, true
}

// Delivery returns the delivery policy of the spec that SetSpec adopted last. Unlike Policy, it takes no lock.
func (q *Queue) Delivery() control.DeliveryPolicy { return q.spec.Load().Delivery }

// Spec returns the spec that SetSpec adopted last.
func (q *Queue) Spec() control.QueueSpec { return *q.spec.Load() }
