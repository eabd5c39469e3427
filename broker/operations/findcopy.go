package operations

import (
	"context"

	"weida/broker/access"
	"weida/broker/queue"
	"weida/broker/session/exchange"
	"weida/broker/wire"
)

var findCopy = declareOnLeader(leaderCall[exchange.CopyID, exchange.FoundCopy]{
	name: "findCopy",
	serve: func(l ledQueue, _ context.Context, id exchange.CopyID) (found exchange.FoundCopy, _ *wire.Error) {
		if id.Producer != "" {
			l.q.Read(func(s *queue.State) { found.Known, found.Next = s.KnowsSequence(id.Producer, id.Seq) })
		}
		if id.Key != "" && l.q.RemembersKey(access.ExchangeKey, id.Key) {
			found.Known = true
		}
		return found, nil
	},
})

// FindCopy is exchange.Options.FindCopy.
func (o *Node) FindCopy(ctx context.Context, uid uint64, id exchange.CopyID) (exchange.FoundCopy, error) {
	return findCopy.onLeader(ctx, o, uid, id)
}
