//go:build system

package differential

import (
	"fmt"
	"strings"

	"pgregory.net/rapid"

	"weida/broker/wire/amqp/frame"
)

// The resources of a sequence in each virtual host. All but the dead-letter exchange and its queue come and go.
const (
	queueCount, exchangeCount = 3, 3
	// loopQueue may be bound to the dead-letter exchange. limitedQueue alone may drop messages or let them expire. The
	// dead letters of several queues would reach loopQueue in any order.
	loopQueue, limitedQueue = 0, 1
	// temporaryQueue may be auto-delete.
	temporaryQueue = 0
	priorityMax    = 40
)

// The limits that limitedQueue may have.
const (
	noLimit    = "none"
	dropOldest = "drop-head"
	dropBytes  = "drop-head-bytes"
	reject     = "reject-publish"
	expire     = "ttl"

	rejectBytes         = "reject-publish-bytes"
	rejectToDeadLetters = "reject-publish-dlx"
)

// sequence is one test case.
type sequence struct {
	Modes       [4]string // of the channels: plain, confirm or tx
	Types       [exchangeCount]string
	Alternates  [exchangeCount]bool // the exchange names the next one as its alternate
	DeadLetters [queueCount]string  // none, own-key or fixed-key
	DeadType    string              // of the dead-letter exchange
	Limit       string
	Lowest      bool // the limit is 0
	Priorities  bool // of the messages
	MaxPriority int  // of the queues; 0 leaves the argument out
	AutoDelete  bool
	Steps       []step
}

// refuses reports whether limitedQueue may refuse a publish.
func (s *sequence) refuses() bool { return strings.HasPrefix(s.Limit, reject) }

// step is one method. Each kind reads only some of the fields.
type step struct {
	Kind            string
	Channel         int
	Queue, Exchange int // -1 is the default exchange, and exchangeCount the dead-letter exchange
	Target          int // another exchange
	Key             string
	Flag, Other     bool
	Rare            bool // selects an unusual variant
	Number          int
	Match           string
	Headers         []header
	CC, BCC         []string
}

// String gives each step of a report its own line.
func (s step) String() string {
	type fields step
	return fmt.Sprintf("\n%+v", fields(s))
}

type header struct {
	Name  string
	Value int // an index of values
}

// values have all kinds of a header. Some have the same text.
var values = []frame.Value{
	frame.String("pdf"), frame.String("zip"), frame.Int(7), frame.Int32(-3), frame.Bool(true), frame.Float(2.5),
	frame.String(""), frame.String("7"), frame.String("true"), frame.String("two\nlines\xff"), frame.Int32(7),
	frame.Timestamp(1700000000), frame.Array(frame.Int(1), frame.String("a")),
	frame.Nested(frame.Table{{Name: "k", Value: frame.String("v")}}), frame.String(strings.Repeat("long", 4000)),
}

// matchedValues is how many of values a binding may have.
const matchedValues = 10

func table(headers []header) (t frame.Table) {
	for _, h := range headers {
		t = t.With(h.Name, values[h.Value])
	}
	return t
}

func headers(values int) *rapid.Generator[[]header] {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) header {
		return header{oneOf(t, "format", "Size", "x-own"), rapid.IntRange(0, values-1).Draw(t, "")}
	}), 0, 3)
}

func oneOf[T any](t *rapid.T, list ...T) T { return rapid.SampledFrom(list).Draw(t, "") }

// sometimes is true in about one of n draws.
func sometimes(t *rapid.T, n int) bool { return rapid.IntRange(0, 1<<20).Draw(t, "")%n == n-1 }

// routingKeys include the names of the queues, for the default exchange.
var routingKeys = []string{"q0", "q1", "q2", "a", "a.b", "a.b.c", ""}

var kinds = strings.Fields(`publish publish publish publish publish get get consume consume ack reject nack bind bind
	commit publish-many publish-many reject get declare-queue declare-exchange bind-exchange qos cancel rollback recover
	unbind unbind-exchange purge delete-queue delete-exchange close-channel close-connection inspect wrong-mode`)

func drawStep(t *rapid.T) step {
	s := step{
		Kind: kinds[rapid.IntRange(0, 1<<20).Draw(t, "")%len(kinds)], Channel: oneOf(t, 0, 1, 0, 2, 3),
		Queue: rapid.IntRange(0, queueCount-1).Draw(t, ""), Exchange: rapid.IntRange(-1, exchangeCount).Draw(t, ""),
		Target: rapid.IntRange(0, exchangeCount-1).Draw(t, ""), Number: rapid.IntRange(0, 5).Draw(t, ""),
		Flag: rapid.Bool().Draw(t, ""), Other: rapid.Bool().Draw(t, ""), Rare: sometimes(t, 7),
	}
	further := rapid.SliceOfN(rapid.SampledFrom(routingKeys), 1, 2)
	switch {
	case strings.HasPrefix(s.Kind, "publish"):
		s.Key, s.Headers = oneOf(t, routingKeys...), headers(len(values)).Draw(t, "")
		if sometimes(t, 7) {
			s.CC = further.Draw(t, "")
		}
		if sometimes(t, 9) {
			s.BCC = further.Draw(t, "")
		}
	case strings.Contains(s.Kind, "bind"):
		s.Key = oneOf(t, "#", "q0", "a", "a.*", "*.b.#", "a.b", "q1", "")
		s.Headers, s.Match = headers(matchedValues).Draw(t, ""), oneOf(t, "", "any", "all", "all-with-x", "any-with-x")
	}
	return s
}

var sequences = rapid.Custom(func(t *rapid.T) (s sequence) {
	for i := range s.Modes {
		s.Modes[i] = oneOf(t, "plain", "confirm", "tx")
	}
	for i := range s.Types {
		s.Types[i], s.Alternates[i] = oneOf(t, "fanout", "topic", "direct", "headers"), sometimes(t, 3)
	}
	for i := range s.DeadLetters {
		s.DeadLetters[i] = oneOf(t, "none", "own-key", "fixed-key")
	}
	s.DeadType, s.Limit = oneOf(t, "topic", "headers"), oneOf(t, noLimit, dropOldest, expire, dropBytes, reject,
		rejectBytes, rejectToDeadLetters)
	s.Lowest, s.Priorities, s.MaxPriority = sometimes(t, 3), sometimes(t, 5), oneOf(t, 0, 0, 3, priorityMax)
	s.AutoDelete = sometimes(t, 5)
	for i, mode := range s.Modes {
		if mode == "tx" && s.AutoDelete {
			s.Modes[i] = "confirm"
		}
	}
	s.Steps = rapid.SliceOfN(rapid.Custom(drawStep), 15, 60).Draw(t, "")
	return s
})
