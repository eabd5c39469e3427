//go:build full

package connectortest_test

import (
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
	"weida/fuzz/testbed/virtual"
)

// A source that resumes compares its last message with the stored one. An earlier release stored that without a group.
func TestSourceResumesAfterAMessageThatWasStoredWithoutItsGroup(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		run := func(headers wire.Headers, until func(connector.Status) bool, bodies ...string) {
			m := newMemory()
			m.stream = "p"
			for i, body := range bodies {
				m.put(driver.Received{
					Message: driver.Message{Body: []byte(body), Headers: headers}, Partition: "p", Position: uint64(i + 1),
				})
			}
			u := r.run(r.through(m, memorySpec("source", "none")))
			u.until("the expected status", until)
			u.stop()
		}
		movedOne := func(s connector.Status) bool { return s.Messages == 1 }
		before := wire.Headers{{Key: header.GroupEntry, Value: "a"}}
		after := before.With(wire.HeaderGroup, "a")
		run(before, movedOne, "first")
		run(after, func(s connector.Status) bool { return s.Duplicates > 0 && s.Messages == 1 }, "first", "second")
		var groups []string
		for d := range r.Each(r.Client().Peek(r.Ctx, r.queue, client.PeekOptions{})) {
			groups = append(groups, d.Group())
		}
		if !slices.Equal(groups, []string{"", "a"}) {
			t.Errorf("the queue has the groups %q", groups)
		}
		run(after, func(s connector.Status) bool { return s.Reason == string(driver.PositionLost) }, "one", "another")
	})
}
