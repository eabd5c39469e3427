package operations

import (
	"context"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// tooLargePause is the least time between two reports of one node.
const tooLargePause = time.Second

var countTooLarge = declareOnLeader(leaderCall[uint64, none]{
	name:    "countTooLarge",
	changes: func(uint64) bool { return true },
	serve: func(l ledQueue, _ context.Context, n uint64) (none, *wire.Error) {
		l.q.CountTooLarge(n)
		return none{}, nil
	},
})

// reportTooLarge tells the leaders of queues how many messages this node's router has refused for them, until ctx ends.
func (o *Node) reportTooLarge(ctx context.Context) {
	for {
		for uid, n := range o.c.Router.TakeTooLarge(ctx) {
			call, cancel := context.WithTimeout(ctx, readTimeout)
			_, _ = countTooLarge.onLeader(call, o, uid, n) // the status reports a queue without a leader already
			cancel()
		}
		if !wait.Sleep(ctx, tooLargePause) {
			return
		}
	}
}
