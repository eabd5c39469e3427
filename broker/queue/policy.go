package queue

import (
	"weida/broker/control/extension"
	"weida/broker/control/feature"
	"weida/broker/control/policyfield"
	"weida/internal/varint"
)

// Policy is a queue's delivery policy. Durations are in milliseconds. With the zero value, a message is delivered until
// it is accepted or rejected.
type Policy struct {
	MaxAttempts uint64 // a message is dead when this many deliveries have failed; 0 means no limit
	// BackoffInitial is the delay after the first failed attempt. It doubles with each further one, up to BackoffMax. It
	// is constant if BackoffMax is not higher.
	BackoffInitial, BackoffMax uint64
	AckTimeout                 uint64 // how long a delivery may stay unsettled; 0 means for ever
	TTL                        uint64 // how long after its publish a message is dead; 0 means never
	DeadLetter                 bool   // dead messages wait to be moved; otherwise they are removed
	SingleActiveConsumer       bool   // only the subscription that has been attached longest gets messages
	// Keys and KeyWindow bound how many idempotency keys the queue remembers, and for how long. 0 means the default.
	Keys, KeyWindow uint64
	// Expires is how long the queue may be unused. AutoDelete is the same once it has had a consumer. 0 means for ever.
	AutoDelete, Expires uint64
	// MaxLength and MaxLengthBytes bound the ready messages and their bodies; see maxlength.go. 0 means no limit.
	MaxLength, MaxLengthBytes uint64
	// GroupConcurrency is how many messages of a message group are admitted at once; see groups.go. 0 means no groups.
	GroupConcurrency uint64
	GroupMessages    uint64 // how many messages a message group may have; 0 means no limit
	// MaxLengthZero and MaxLengthBytesZero make a bound 0. TTLZero treats every publish as Command.Immediate.
	MaxLengthZero, MaxLengthBytesZero, TTLZero bool
	// RejectPublish and RejectPublishDLX refuse new messages at a bound, and drop none; see maxlength_reject.go.
	RejectPublish, RejectPublishDLX bool
	KeepUnroutable                  bool // an EndDead with Unroutable removes nothing
	// HistoryAge and HistoryBytes bound the history; see history.go. 0 is no limit. Without any, only a stream has one.
	HistoryAge, HistoryBytes uint64
	Stream                   bool // messages enter only the history
	// FailedRetryDelay replaces the backoff by a delay for each failed attempt. ReturnedRetryDelay is the same for a
	// withdrawal of a message that was seen, and applies at least once. Neither grows beyond MaxRetryDelay.
	FailedRetryDelay, ReturnedRetryDelay, MaxRetryDelay uint64
	// SparesPresent keeps a lower TTL from the messages that are present; see expiries_spared.go.
	SparesPresent bool
	// Delays is for the queue of a delayed exchange. A message is dead as soon as it is due, so a move routes it.
	Delays bool
}

// addedPolicyFields lists the fields of Policy that its fixed layout lacks. A row gives a field its encoding in
// SetPolicy and in snapshots, and its cluster version.
var addedPolicyFields = func() extension.Numbers[Policy] {
	list := extension.Numbers[Policy]{
		extension.NumberAt[Policy](1, "keys", maintenanceVersion),
		extension.NumberAt[Policy](2, "keyWindow", maintenanceVersion),
		extension.NumberAt[Policy](3, "autoDelete", maintenanceVersion),
		extension.NumberAt[Policy](4, "expires", maintenanceVersion),
	}
	for _, f := range policyfield.All {
		list = append(list, extension.NumberAt[Policy](extension.Tag(f.PolicyTag), f.Name(), f.Version))
	}
	return append(list, extension.NumberAt[Policy](90, "sparesPresent", feature.ComputedPolicies),
		extension.NumberAt[Policy](100, "delays", feature.DelayQueues))
}()

// Policy returns what the last SetPolicy set.
func (s *State) Policy() Policy { return s.policy }

// setPolicy replaces the policy. Present messages are judged by it from now on: the time to live counts from their
// publish, and MaxAttempts applies at their next failure. Delays and deadlines that have begun stay as they are. An
// open delivery without a deadline gets the whole ack timeout.
func (s *State) setPolicy(p Policy, spares bool) {
	if s.policy.TTL == 0 && p.TTL != 0 {
		s.expiries.ttlSince = s.clock.now
	}
	s.spare(p.TTL, spares || p.SparesPresent)
	before := s.policy
	s.policy = p
	s.backlog.readyBytes = readyBytes{}
	if s.history == nil && p.keepsHistory() {
		s.history = &history{first: s.backlog.next}
		if s.backlog.next > 0 {
			s.history.cutWall = s.clock.timeOfDay()
		}
	}
	if p.AutoDelete != before.AutoDelete || p.Expires != before.Expires {
		s.restartLifetime()
	}
	s.forgetKeys()
	if p.AckTimeout == 0 || uint64(s.subs.deadlines.len) == s.subs.unsettled {
		return
	}
	for _, sub := range s.subs.list {
		sub.open.from(0, func(offset uint64, _ *uint64) bool {
			if !s.subs.deadlines.has(offset) {
				s.subs.deadlines.start(sub, offset, p.AckTimeout, &s.clock)
			}
			return true
		})
	}
}

// backoff returns the delay after a failed attempt. The first attempt is 1.
func (p Policy) backoff(attempt uint64) uint64 {
	if p.FailedRetryDelay != 0 {
		return p.retryDelay(p.FailedRetryDelay, attempt)
	}
	if p.BackoffInitial == 0 || p.BackoffMax <= p.BackoffInitial {
		return p.BackoffInitial
	}
	if p.BackoffInitial > p.BackoffMax>>(attempt-1) {
		return p.BackoffMax
	}
	return p.BackoffInitial << (attempt - 1)
}

// retryDelay returns the delay that grows by a positive step with each failed attempt.
func (p Policy) retryDelay(step, failed uint64) uint64 {
	if failed > p.MaxRetryDelay/step {
		return max(p.MaxRetryDelay, step)
	}
	return step * max(failed, 1)
}

// hasBackoff reports whether a message can be delayed after a delivery.
func (p *Policy) hasBackoff() bool {
	return p.BackoffInitial|p.FailedRetryDelay|p.ReturnedRetryDelay != 0
}

// append appends the fixed layout, which never changes; see addedPolicyFields.
func (p Policy) append(dst []byte) []byte {
	dst = varint.Append(dst, p.MaxAttempts, p.BackoffInitial, p.BackoffMax, p.AckTimeout, p.TTL)
	return varint.AppendBool(varint.AppendBool(dst, p.DeadLetter), p.SingleActiveConsumer)
}

func decodePolicy(d *decoder) Policy {
	return Policy{
		MaxAttempts: d.Uint(), BackoffInitial: d.Uint(), BackoffMax: d.Uint(), AckTimeout: d.Uint(), TTL: d.Uint(),
		DeadLetter: d.Bool(), SingleActiveConsumer: d.Bool(),
	}
}

func (p *Policy) writeAdded(add addValue) {
	if block := addedPolicyFields.Append(nil, p); block != nil {
		add(block)
	}
}

func (r *Restorer) addedPolicyFields(d *decoder) string {
	addedPolicyFields.Read(&d.Reader, &r.s.policy)
	return ""
}
