package control

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"weida/internal/lists"
	"weida/internal/varint"
)

// Bounds of a delivery policy (docs/reference/limits.md).
const (
	AttemptsMax = 1_000_000            // of maxAttempts
	DelayMin    = time.Millisecond     // of backoff, ackTimeout and ttl
	DelayMax    = 365 * 24 * time.Hour // likewise
)

// DeliveryPolicy says what happens to a message that consumers do not accept. With the zero value a message returns at
// once and without limit. Any other value needs DeliveryVersion.
type DeliveryPolicy struct {
	// MaxAttempts is the number of failed deliveries after which a message is dead; 0 is no limit.
	MaxAttempts uint64 `json:"maxAttempts,omitzero"`
	// Backoff delays the next delivery of a message that was released or timed out.
	Backoff Backoff `json:"backoff,omitzero"`
	// AckTimeout is how long a consumer may hold a message without settling it; 0 is no limit.
	AckTimeout Duration `json:"ackTimeout,omitzero"`
	// DeadLetterQueue names the queue that receives dead messages. Without one they are removed.
	DeadLetterQueue string `json:"deadLetterQueue,omitzero"`
	// TTL is the time from its publish after which a message is dead; 0 is no limit.
	TTL Duration `json:"ttl,omitzero"`
	// SingleActiveConsumer delivers only to the subscription that has been attached longest.
	SingleActiveConsumer bool `json:"singleActiveConsumer,omitzero"`
	// DeadLetterExchange names the exchange that routes dead messages, instead of DeadLetterQueue. It needs
	// MaintenanceVersion. Each message keeps its routing key, unless one of the next two fields is set.
	DeadLetterExchange string `json:"deadLetterExchange,omitzero"`
	// DeadLetterRoutingKey is the routing key of all dead messages.
	DeadLetterRoutingKey string `json:"deadLetterRoutingKey,omitzero"`
	// DeadLetterEmptyKey gives all dead messages the empty routing key.
	DeadLetterEmptyKey bool `json:"deadLetterEmptyKey,omitzero"`
	// MaxLength bounds the ready messages; 0 is no limit. Beyond it, the one that would be delivered next is dead. It
	// needs cluster version 8.
	MaxLength uint64 `json:"maxLength,omitzero"`
	// MaxLengthBytes is the same for the bytes of their bodies.
	MaxLengthBytes uint64 `json:"maxLengthBytes,omitzero"`
	// GroupConcurrency is how many messages of one message group may be ready or unsettled at once; 0 means that the
	// queue has no groups. With 1, each group is delivered in order. It needs cluster version 8.
	GroupConcurrency uint64 `json:"groupConcurrency,omitzero"`

	// The fields below need cluster version 9.

	// MaxLengthZero sets MaxLength to 0 messages, and MaxLengthBytesZero sets MaxLengthBytes to 0 bytes.
	MaxLengthZero      bool `json:"maxLengthZero,omitzero"`
	MaxLengthBytesZero bool `json:"maxLengthBytesZero,omitzero"`
	// TTLZero sets TTL to 0: a message is dead unless a consumer takes it at once.
	TTLZero bool `json:"ttlZero,omitzero"`
	// RejectPublish refuses a message that would exceed a maximum length. No message is dropped then.
	RejectPublish bool `json:"rejectPublish,omitzero"`
	// RejectPublishDLX does the same, and makes a dead letter of the message if it comes from AMQP or another queue.
	RejectPublishDLX bool `json:"rejectPublishDlx,omitzero"`
	// KeepUnroutable keeps a message that is dead for a maximum length, although no binding matches it.
	KeepUnroutable bool `json:"keepUnroutable,omitzero"`

	// The fields below take the place of Backoff, and need cluster version 11. With one of the first two, AMQP's
	// basic.nack and basic.recover return a message without a failed attempt, as in RabbitMQ 4.3.

	// FailedRetryDelay delays a message that was released or timed out, for each of its failed attempts.
	FailedRetryDelay Duration `json:"failedRetryDelay,omitzero"`
	// ReturnedRetryDelay delays a message that was returned without a failure, for each failed attempt and at least once.
	ReturnedRetryDelay Duration `json:"returnedRetryDelay,omitzero"`
	// MaxRetryDelay bounds those delays. Without it, they are constant.
	MaxRetryDelay Duration `json:"maxRetryDelay,omitzero"`
}

// IsZero reports whether the policy changes nothing.
func (p DeliveryPolicy) IsZero() bool { return p == DeliveryPolicy{} }

// HasMaxLength reports whether the policy bounds the ready messages or their bytes.
func (p DeliveryPolicy) HasMaxLength() bool {
	return p.MaxLength|p.MaxLengthBytes != 0 || p.MaxLengthZero || p.MaxLengthBytesZero
}

// Backoff is a delay that starts at Initial and doubles with each attempt up to Max. An omitted Max is Initial. In
// JSON a constant delay is a string, such as "5s", and any other is an object.
type Backoff struct {
	Initial Duration `json:"initial"`
	Max     Duration `json:"max,omitzero"`
}

// backoffObject is Backoff without its methods.
type backoffObject Backoff

// MarshalJSON implements json.Marshaler.
func (b Backoff) MarshalJSON() ([]byte, error) {
	if b.Max == 0 || b.Max == b.Initial {
		return json.Marshal(b.Initial)
	}
	return json.Marshal(backoffObject(b))
}

// UnmarshalJSON implements json.Unmarshaler.
func (b *Backoff) UnmarshalJSON(data []byte) error {
	if !bytes.HasPrefix(data, []byte(`"`)) {
		return json.Unmarshal(data, (*backoffObject)(b))
	}
	err := json.Unmarshal(data, &b.Initial)
	b.Max = b.Initial
	return err
}

// validate returns an error for the first invalid field of the policy, or nil.
func (p *DeliveryPolicy) validate(refuse func(string, string, ...any) *Error) *Error {
	if p.MaxAttempts > AttemptsMax {
		return refuse("spec.delivery.maxAttempts", "%d: at most %d are allowed; 0 is no limit", p.MaxAttempts, AttemptsMax)
	}
	initial := "spec.delivery.backoff.initial"
	if p.Backoff.Initial == p.Backoff.Max {
		initial = "spec.delivery.backoff"
	}
	for _, f := range []struct {
		field string
		d     Duration
	}{
		{initial, p.Backoff.Initial},
		{"spec.delivery.backoff.max", p.Backoff.Max},
		{"spec.delivery.ackTimeout", p.AckTimeout},
		{"spec.delivery.ttl", p.TTL},
		{"spec.delivery.failedRetryDelay", p.FailedRetryDelay},
		{"spec.delivery.returnedRetryDelay", p.ReturnedRetryDelay},
		{"spec.delivery.maxRetryDelay", p.MaxRetryDelay},
	} {
		if why := timeFlaw(f.d); why != "" {
			return refuse(f.field, "%s", why)
		}
	}
	switch b := p.Backoff; {
	case b.Initial == 0 && b.Max != 0:
		return refuse(initial, "is missing: a backoff with a maximum needs a first delay")
	case b.Max < b.Initial:
		return refuse("spec.delivery.backoff.max", "%v is below the first delay of %v", time.Duration(b.Max),
			time.Duration(b.Initial))
	}
	switch first := max(p.FailedRetryDelay, p.ReturnedRetryDelay); {
	case p.MaxRetryDelay != 0 && first == 0:
		return refuse("spec.delivery.maxRetryDelay", "needs failedRetryDelay or returnedRetryDelay")
	case p.MaxRetryDelay != 0 && p.MaxRetryDelay < first:
		return refuse("spec.delivery.maxRetryDelay", "%v is below the first delay of %v", time.Duration(p.MaxRetryDelay),
			time.Duration(first))
	}
	if why := flaw(p.DeadLetterQueue, 0, NameMax); why != "" {
		return refuse(fieldDeadLetterQueue, "%s", why)
	}
	if field, why := p.exchangeFlaw(); why != "" {
		return refuse(field, "%s", why)
	}
	return p.validateAlternatives(refuse)
}

// validateAlternatives refuses two fields that set the same thing.
func (p *DeliveryPolicy) validateAlternatives(refuse func(string, string, ...any) *Error) *Error {
	for _, f := range []struct {
		field, other string
		both         bool
	}{
		{"maxLengthZero", "maxLength", p.MaxLengthZero && p.MaxLength != 0},
		{"maxLengthBytesZero", "maxLengthBytes", p.MaxLengthBytesZero && p.MaxLengthBytes != 0},
		{"ttlZero", "ttl", p.TTLZero && p.TTL != 0},
		{"rejectPublishDlx", "rejectPublish", p.RejectPublishDLX && p.RejectPublish},
		{"failedRetryDelay", "backoff", p.FailedRetryDelay != 0 && p.Backoff.Initial != 0},
		{"returnedRetryDelay", "backoff", p.ReturnedRetryDelay != 0 && p.Backoff.Initial != 0},
	} {
		if f.both {
			return refuse("spec.delivery."+f.field, "does not go with %s: set only one of them", f.other)
		}
	}
	return nil
}

func (m *Mutation) hasPolicy() bool { return m.Queue != nil && m.Queue.Delivery.usesFixedLayout() }

func (p *DeliveryPolicy) usesFixedLayout() bool {
	return !p.IsZero() && !policyNumbers.Without(QueueSpec{Delivery: p.withoutExchange()}).Delivery.IsZero()
}

// append appends the fixed layout, which never changes; see fields.go. A policy is encoded apart from the rest
// of its spec, so a spec without one has the same bytes at every version.
func (p *DeliveryPolicy) append(b []byte) []byte {
	b = binary.AppendUvarint(b, p.MaxAttempts)
	for _, d := range []Duration{p.Backoff.Initial, p.Backoff.Max, p.AckTimeout, p.TTL} {
		b = binary.AppendVarint(b, int64(d))
	}
	return varint.AppendBool(appendText(b, p.DeadLetterQueue), p.SingleActiveConsumer)
}

// policySizeMin is the fewest bytes that a policy takes.
const policySizeMin = 7

func (d *decoder) policy() DeliveryPolicy {
	p := DeliveryPolicy{
		MaxAttempts: d.Uint(), Backoff: Backoff{Duration(d.Int()), Duration(d.Int())}, AckTimeout: Duration(d.Int()),
		TTL: Duration(d.Int()), DeadLetterQueue: d.text(), SingleActiveConsumer: d.Bool(),
	}
	if p.IsZero() {
		d.Fail("a delivery policy is empty")
	}
	return p
}

// appendPolicies encodes the section of a snapshot that has the policies. The queues are in order of name.
func appendPolicies(b []byte, queues []*Queue) []byte {
	queues = lists.Filter(queues, func(q *Queue) bool { return q.Spec.Delivery.usesFixedLayout() })
	b = binary.AppendUvarint(b, uint64(len(queues)))
	for _, q := range queues {
		b = q.Spec.Delivery.append(binary.AppendUvarint(b, q.Metadata.UID))
	}
	return b
}

// policies reads what appendPolicies wrote.
func (d *decoder) policies(s *State) {
	last := ""
	for range d.count(1 + policySizeMin) {
		q, p := s.findUID(KindQueue, d.Uint()).queue, d.policy()
		switch {
		case d.Err != nil:
			return
		case q == nil || q.Metadata.Name <= last:
			d.Fail("a delivery policy is out of order or belongs to no queue")
			return
		case min(p.Backoff.Initial, p.AckTimeout, p.TTL) < 0 || p.Backoff.Max < p.Backoff.Initial:
			d.Fail(fmt.Sprintf("%s %.80q: a delivery policy with a negative or decreasing delay", KindQueue, q.Metadata.Name))
			return
		}
		q.Spec.Delivery, last = p, q.Metadata.Name
		s.deadLetters.add(q)
	}
	if name := s.queues.onRefusedCycle(s.deadLetters, s.ClusterVersion()); name != "" {
		d.Fail(fmt.Sprintf("%s %.80q: a cycle of dead-letter queues", KindQueue, name))
	}
}
