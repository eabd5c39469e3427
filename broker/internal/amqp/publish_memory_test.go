package amqp

import (
	"context"
	"testing"
)

// ended is a context with which a wait for memory fails at once.
func ended(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func TestUnansweredMessagesAreBoundedForAllConnections(t *testing.T) {
	t.Parallel()
	s := new(Server)
	var full []*connection
	for range UnansweredBytesMax / ConnectionUnansweredBytesMax {
		c := &connection{server: s}
		if c.awaitUnanswered(ended(t), ConnectionUnansweredBytesMax) != nil || c.awaitUnanswered(ended(t), 1) == nil {
			t.Fatal("a connection does not get exactly its limit")
		}
		full = append(full, c)
	}
	c := &connection{server: s}
	if c.awaitUnanswered(ended(t), ownBytes+1) == nil {
		t.Error("a large message exceeds the node's limit")
	}
	if c.awaitUnanswered(ended(t), ownBytes) != nil || c.awaitUnanswered(ended(t), 1) == nil {
		t.Error("a connection does not get exactly one small message")
	}
	go full[0].releaseUnanswered(ConnectionUnansweredBytesMax)
	if err := c.awaitUnanswered(t.Context(), 1<<20); err != nil {
		t.Error(err)
	}
}

func TestOneConnectionAtATimeExceedsTheLimitOfUnfinishedMessages(t *testing.T) {
	t.Parallel()
	s := new(Server)
	slow, first, second := &connection{server: s}, &connection{server: s}, &connection{server: s}
	may := func(c *connection, n int64) bool { return c.awaitArriving(ended(t), n) == nil }
	if !may(slow, ArrivingBytesMax+ownBytes) || !may(first, BodyMax) || !may(first, BodyMax) {
		t.Fatal("a slow sender stops another")
	}
	if !may(second, ownBytes) || may(second, 1) {
		t.Error("a second connection does not get exactly its own bytes")
	}
	if first.releaseArriving(BodyMax); may(second, 1) {
		t.Error("two connections exceed the limit")
	}
	if first.releaseArriving(BodyMax); first.overdue != nil || !may(second, BodyMax) {
		t.Error("the turn does not pass on")
	}
	second.releaseArriving(second.arrived)
	if slow.releaseArriving(slow.arrived); s.arriving.used != 0 || s.arriving.excess != nil {
		t.Errorf("%d bytes remain", s.arriving.used)
	}
}
