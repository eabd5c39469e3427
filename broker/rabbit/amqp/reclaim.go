package amqp

import (
	"cmp"
	"slices"
	"time"

	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// A client that stops in the middle of a message keeps the memory for it. This file closes such connections, but only
// while others wait for memory and have no message under way. Their deliveries return to the queues.

const (
	// ShortageStall is how long a connection may then make no progress.
	ShortageStall = 10 * time.Second
	// sendingPace is how many bytes of an unfinished message count as progress.
	sendingPace = 128 << 10
	// reclaimDivisor gives the part of a pool that is freed at most in each ShortageStall.
	reclaimDivisor = 4
	// reclaimInterval is the time between two looks at the connections.
	reclaimInterval = time.Second
)

// progress is when a connection was last seen to go on.
type progress struct {
	writes              uint64
	received            int64
	wroteAt, receivedAt time.Time
}

// update looks at a connection again. The zero value takes it to have just made progress.
func (p *progress) update(c *connection, now time.Time) {
	if writes := c.out.writes.Load(); writes != p.writes || !isWriting(writes) {
		p.writes, p.wroteAt = writes, now
	}
	received := c.input.received.Load()
	waits := c.unfinished.Load() > memory.OwnBytes && c.input.reading.Load()
	if !waits || received-p.received >= sendingPace || p.receivedAt.IsZero() {
		p.received, p.receivedAt = received, now
	}
}

// reclaimMemory runs until the server has closed.
func (s *Server) reclaimMemory() {
	var seen map[*connection]progress
	wait.Every(s.ctx.Done(), reclaimInterval, func() { seen = s.reclaim(seen) })
}

// reclaim closes as many stalled connections as the waiting ones need. It returns the argument of its next call.
func (s *Server) reclaim(before map[*connection]progress) map[*connection]progress {
	incoming, outgoing := s.o.Memory.Incoming.Starved(), s.o.Memory.Outgoing.Starved()
	if incoming == 0 && outgoing == 0 {
		return nil
	}
	now, seen := time.Now(), make(map[*connection]progress)
	var notSending, notReading []*connection
	for _, c := range s.openConnections() {
		p := before[c]
		p.update(c, now)
		switch seen[c] = p; {
		case now.Sub(p.wroteAt) >= ShortageStall:
			notReading = append(notReading, c)
		case now.Sub(p.receivedAt) >= ShortageStall:
			notSending = append(notSending, c)
		}
	}
	most := s.o.Memory.Part(memory.PoolDivisor) / reclaimDivisor
	closed := closeLargest(notReading, min(outgoing, most), func(c *connection) *memory.Holder { return c.outgoing })
	stalled := append(notSending, notReading...)
	if closeLargest(stalled, min(incoming, most), func(c *connection) *memory.Holder { return c.incoming }) || closed {
		return nil // those who get the memory may stall too, and are then the largest holders of the next round
	}
	return seen
}

// closeLargest closes the connections that hold the most, until they have held the needed bytes. It reports whether it
// has closed any.
func closeLargest(stalled []*connection, needed int64, holderOf func(*connection) *memory.Holder) (closed bool) {
	held := make(map[*connection]int64, len(stalled))
	for _, c := range stalled {
		held[c] = holderOf(c).Held()
	}
	slices.SortFunc(stalled, func(a, b *connection) int { return cmp.Compare(held[b], held[a]) })
	for _, c := range stalled {
		if needed <= 0 || held[c] <= memory.OwnBytes {
			break
		}
		needed, closed = needed-held[c], true
		c.fail(frame.ConnectionError(frame.ResourceError,
			"the client has stopped reading or sending a message for %v, while the node is short of memory", ShortageStall,
		).Blaming(frame.BlameClient))
	}
	return closed
}
