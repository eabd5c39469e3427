//go:build system

package interop

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// system is one kind of destination on a running server of another broker, such as RabbitMQ's quorum queues. The server
// requires user and password. Except for Restart, the methods are called concurrently.
type system interface {
	// Addr returns the server's HOST:PORT, as it appears in a spec's address. It stays the same across restarts.
	Addr() string
	// Restart kills the server, starts it with the same data, and waits until the bare client can use it.
	Restart(ctx context.Context) error
	// Create creates a queue, topic or stream. The name has only lower-case letters, digits and hyphens.
	Create(ctx context.Context, name string) error
	// Spec returns a correct spec for a destination, with the strongest evidence and the fewest losses that are true.
	// A source asks for stored:flushed. The rig sets the queue and the policy keys node, window, user and passwordFile.
	Spec(d direction, name string) control.ConnectorSpec
	// Key returns a key with which a message reaches the destination, from the bare client and from a sink.
	Key(name string) string
	// Publish sends messages with the bare client, in order and pipelined, and waits until all are confirmed.
	Publish(ctx context.Context, name string, list []message) error
	// Consume reads a destination from its start with the bare client, and acknowledges as a source would. It returns
	// nil once each has returned false. It calls each from one goroutine at a time, and is called once per destination.
	Consume(ctx context.Context, name string, each func(message) (more bool)) error
}

// direction is a value of spec.direction.
type direction string

const (
	source direction = "source"
	sink   direction = "sink"
)

// The account that every server has.
const (
	user     = "weida"
	password = "correct-Horse-7391"
)

// message is a message as the bare client sees it. Only Body is always set.
type message struct {
	Body        []byte
	Key         string
	ContentType string
	// Headers have their names as the other broker spells them. Consume may return more than were sent.
	Headers map[string]string
}

// tooManyHeaders returns headers that other brokers carry, and weida does not.
func tooManyHeaders() map[string]string {
	headers := make(map[string]string)
	for i := range 65 {
		headers[fmt.Sprint("h", i)] = "x"
	}
	return headers
}

// long selects the large sizes.
var long = tier.IsLong()

// messageCount returns how many messages pass in a scenario with load.
func messageCount() int {
	if long {
		return 100_000
	}
	return 2_000
}

var nameCount atomic.Uint64

// uniqueName returns a name that no other destination, queue or connector of this process has.
func uniqueName(prefix string) string { return fmt.Sprintf("%s-%d", prefix, nameCount.Add(1)) }

const bodySize = 256

// numbered returns the messages from number from up to, but not including, number to.
func numbered(from, to int) []message {
	list := make([]message, 0, to-from)
	for i := from; i < to; i++ {
		list = append(list, message{Body: numberedBody(i)})
	}
	return list
}

func numberedBody(i int) []byte {
	return []byte(strings.Repeat(fmt.Sprintf("%07d ", i), bodySize/8))
}

// tally counts the arrivals of numbered messages.
type tally struct {
	seen       []bool
	missing    int
	duplicates int
	err        error // about the first message that was never sent
}

func newTally(n int) *tally { return &tally{seen: make([]bool, n), missing: n} }

// add counts a message, and reports whether more are expected.
func (y *tally) add(m message) bool {
	number, _, _ := strings.Cut(string(m.Body), " ")
	i, err := strconv.Atoi(number)
	switch {
	case err != nil || i < 0 || i >= len(y.seen) || string(m.Body) != string(numberedBody(i)):
		y.err = fmt.Errorf("a message arrived that was never sent: %.80q", m.Body)
	case y.seen[i]:
		y.duplicates++
	default:
		y.seen[i] = true
		y.missing--
	}
	return y.missing > 0 && y.err == nil
}

// incomplete returns an error unless exactly the expected messages have arrived, each at least once.
func (y *tally) incomplete() error {
	if y.err != nil {
		return y.err
	}
	for i, seen := range y.seen {
		if !seen {
			return fmt.Errorf("%d of %d messages are missing, the first is number %d", y.missing, len(y.seen), i)
		}
	}
	return nil
}
