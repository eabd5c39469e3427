package cluster

import (
	"context"
	"time"

	"weida/broker/nodecall"
	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// tooLargePause is the least time between two reports of one node.
const tooLargePause = time.Second

var countTooLarge = DeclareOnLeader("countTooLarge", func(uint64) bool { return true },
	func(l LedQueue, _ context.Context, n uint64) (nodecall.None, *wire.Error) {
		l.Queue.CountTooLarge(n)
		return nodecall.None{}, nil
	})

// ReportTooLarge tells the leaders of queues how many messages this node's router has refused for them, until ctx ends.
func (m *Manager) ReportTooLarge(ctx context.Context, router *exchange.Router) {
	for {
		for uid, n := range router.TakeTooLarge(ctx) {
			call, cancel := context.WithTimeout(ctx, nodecall.ReadTimeout)
			_, _ = countTooLarge.OnLeader(call, m, uid, n) // the status reports a queue without a leader already
			cancel()
		}
		if !wait.Sleep(ctx, tooLargePause) {
			return
		}
	}
}
