package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"weida/broker/queue/mover"
	"weida/broker/wire"
)

const (
	// moveStallFirst is how long a mover with other targets waits for the answers of one. It doubles whenever that target
	// exceeds it, so a slow one still gets its messages.
	moveStallFirst = 2 * time.Second
	// moveTimePerMiB is added for the bodies.
	moveTimePerMiB = 100 * time.Millisecond
)

// impatientStream is a moveStream that closes itself if its target does not answer in time.
type impatientStream struct {
	*moveStream
	stalls *atomic.Int32 // how often the target has not answered in time
	timer  *time.Timer   // nil unless messages were sent since the last Flush
	bytes  int64         // of those messages
}

// Send implements mover.Stream.
func (s *impatientStream) Send(ctx context.Context, m mover.Message) {
	s.bytes += m.Length
	limit := (moveStallFirst + time.Duration(s.bytes>>20)*moveTimePerMiB) << min(s.stalls.Load(), 10)
	if s.timer == nil {
		s.timer = time.AfterFunc(limit, func() {
			s.stalls.Add(1)
			s.Close()
		})
	} else if s.timer.Stop() {
		s.timer.Reset(limit)
	}
	s.moveStream.Send(ctx, m)
}

// Flush implements mover.Stream.
func (s *impatientStream) Flush(ctx context.Context) []*wire.Error {
	results := s.moveStream.Flush(ctx)
	if s.timer != nil && !s.timer.Stop() {
		for i := range results {
			if results[i] != nil {
				results[i] = silentTarget()
			}
		}
	}
	s.timer, s.bytes = nil, 0
	return results
}
