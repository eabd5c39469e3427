package amqp

import (
	"cmp"
	"time"

	"weida/broker/client"
)

// A queue with a maximum length or a short time to live drops the messages for which no consumer has credit. So a
// consumer that keeps up has credit for a whole burst. The queue assigns those messages at once, and its leader sends
// their bodies only as prefetch.Window allows.

const (
	// BurstMax is the window of a consumer without a prefetch count that keeps up.
	BurstMax = 10_000
	// burstReview is how long a consumer may be behind before the messages that can wait return to their queue. A consumer
	// that has not been behind for as long gets credit for a burst.
	burstReview = time.Second
)

// burst decides whether a consumer has credit for a burst.
type burst struct {
	possible bool // the cluster version lets the leader hold bodies back; it does not change
	costly   bool // a message may time out or lose its last attempt while it waits; it does not change

	expected  bool // the consumer has that credit
	reviewing bool // reviewBurst is scheduled
	behind    bool // a delivery has waited for the socket since then
}

// burstWindow returns the window for a burst, or 0 if the consumer gets none. limit is the prefetch count.
func (s *subscription) burstWindow(limit uint64) uint64 {
	if s.noAck {
		limit = 0
	}
	if !s.burst.expected || limit == 0 && s.burst.costly && !s.prefetch.urgent {
		return 0
	}
	return cmp.Or(limit, BurstMax)
}

// noteBehind is called when a delivery has to wait for the socket.
func (con *consuming) noteBehind(s *subscription, d *client.Delivery) {
	if !s.burst.possible {
		return
	}
	urgent := s.prefetch.isUrgent(d)
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	if !urgent {
		s.burst.expected, s.burst.behind = false, true
	}
	con.reviewBurstLaterLocked(s)
}

func (con *consuming) reviewBurstLaterLocked(s *subscription) {
	if !s.burst.reviewing {
		s.burst.reviewing, s.burst.behind = true, false
		writes := con.conn.out.completedWrites()
		time.AfterFunc(burstReview, func() { con.reviewBurst(s, writes) })
	}
}

// reviewBurst gives credit for a burst to a consumer that keeps up. One that is behind keeps it only for messages that
// would be dropped, and only if it reads or has a prefetch count. writes is writer.completedWrites at the last review.
func (con *consuming) reviewBurst(s *subscription, writes uint64) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	s.burst.reviewing = false
	bounded := !s.noAck && lowerLimit(con.limitLocked(s), con.shared.limit) > 0
	switch out := &con.conn.out; {
	case s.ctx.Err() != nil:
	case !s.burst.behind && out.hasRoom(&con.outlet):
		s.burst.expected = true
		con.grantLocked(s)
	case s.burst.expected && (bounded || out.completedWrites() != writes):
		con.reviewBurstLaterLocked(s)
	default:
		s.burst.expected = false
		if s.allowed > s.taken+2*con.conn.window(s.size) {
			con.regrantLocked(s)
		}
		con.reviewBurstLaterLocked(s)
	}
}
