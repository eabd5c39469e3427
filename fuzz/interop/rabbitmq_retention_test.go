//go:build system

package interop

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// newCutCase returns a source that has moved offset 0 of a stream. Each message fills a segment, and each later segment
// begins with a tracking entry, so the messages have the offsets 0, 2, 4 and so on. Retention keeps only the newest
// segment.
func newCutCase(t *testing.T) rabbitCase {
	t.Helper()
	c := newRig(t, 1).newRabbitCase(useRabbitMQ(t), "stream", source)
	c.declare(`{"x-queue-type":"stream","x-stream-max-segment-size-bytes":5000}`)
	c.feedSized(0, 10000)
	c.apply()
	c.within("the first message has moved", c.hasMoved(1))
	c.api(http.MethodPut, "policies/%2F/"+c.remote,
		`{"pattern":"^`+c.remote+`$","apply-to":"queues","definition":{"max-length-bytes":5000}}`)
	time.Sleep(3 * time.Second) // for the retention
	return c
}

func (c rabbitCase) feedSized(number, size int) {
	c.t.Helper()
	c.feed([]message{{Body: append(fmt.Appendf(nil, "%07d", number), make([]byte, size)...)}})
}

// stores waits until weida's queue has n messages, and fails if it has more.
func (c rabbitCase) stores(n int) {
	c.t.Helper()
	var next uint64
	var stored int
	c.within("the queue has the messages", func() error {
		err := c.peek(c.spec.Queue, &next, func(message) { stored++ })
		if err == nil && stored != n {
			err = fmt.Errorf("the queue has %d of %d messages", stored, n)
		}
		return c.explain(err)
	})
}

// waitsAtTheEmptyStream lets the source find that the stream is empty, and fails if it stops for that.
func (c rabbitCase) waitsAtTheEmptyStream() {
	c.t.Helper()
	time.Sleep(13 * time.Second)
	s, err := c.state()
	c.must(err)
	if s.Activity.Reason != "" {
		c.t.Fatalf("the source has stopped: %+v", s.Activity)
	}
}

// The source cannot know that offset 1 was no message.
func TestRabbitMQStreamSourceReportsAGapThatMayBeMessages(t *testing.T) {
	tier.Long(t)
	c := newCutCase(t)
	c.feedSized(1, 10)
	c.stopsWith("may have removed unread messages from offset 1 on")
	c.stopsWith(`set policy.startAt to "2"`)
	c.stores(1)
	c.spec.Policy["startAt"] = "2"
	c.apply()
	c.stores(2)
}

func TestRabbitMQStreamSourceWaitsAtAnEmptiedStream(t *testing.T) {
	tier.Long(t)
	c := newCutCase(t)
	c.spec.Policy["startAt"] = "begin"
	c.apply()
	c.waitsAtTheEmptyStream()
	c.feedSized(1, 10)
	c.stopsWith(`set policy.startAt to "2"`)
	c.stores(1)
}

func TestRabbitMQStreamSourceStartsAtTheEndOfAnEmptiedStream(t *testing.T) {
	tier.Long(t)
	c := newCutCase(t)
	c.spec.Queue += "-new" // which has no position
	c.createQueue(c.spec.Queue, control.QueueSpec{})
	c.spec.Policy["startAt"] = "1"
	c.apply()
	c.waitsAtTheEmptyStream()
	c.feedSized(1, 10)
	c.stopsWith("may have removed unread messages from offset 1 on") // and not for a start beyond the end
	c.spec.Policy["startAt"] = "2"
	c.apply()
	c.stores(1)
}
