package admin

import (
	"cmp"
	"context"
	"math"
	"strconv"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

// holdMax is the longest hold on a queue's dead letters.
const holdMax = 10 * time.Minute

func (s *queueRoutes) holdRoutes() []httpapi.Route {
	return []httpapi.Route{httpapi.JSON(s.hold, httpapi.Route{
		Method: "POST", Path: "/v1/queues/{name}/hold", Needs: httpapi.ClusterAdmin,
		Summary: "keep a queue's dead letters in it for a while, as a backup of a cycle does",
		Params: []httpapi.Param{
			{Name: "id", Doc: "a number from 1 that names the hold; a later request with it replaces the time"},
			{Name: "for", Doc: "how long the hold lasts, at most 10m; without it the hold ends now"},
		},
	})}
}

func (s *queueRoutes) hold(c *httpapi.Call) (h status.Hold, err error) {
	c.Note("verb", "hold")
	c.Note("name", c.Name)
	id, idErr := c.Number("id", 1, 1, math.MaxInt64)
	d, forErr := c.Duration("for", holdMax)
	if err := cmp.Or(idErr, forErr); err != nil {
		return h, err
	}
	c.Note("id", strconv.FormatUint(id, 10))
	c.Note("for", d.String())
	return changeQueue(s, c, func(ctx context.Context, uid uint64) (status.Hold, error) {
		moved, err := holdMoves.onLeader(ctx, s.ops, uid, holdRequest{ID: id, For: d})
		return status.Hold{UID: uid, Moved: moved}, err
	})
}

// holdRequest asks a queue's leader to set the end of a hold on the queue's moves. It is safe to repeat.
type holdRequest struct {
	ID  uint64        `json:"id"`
	For time.Duration `json:"for"` // 0 ends the hold
}

var holdMoves = declareOnLeader(leaderCall[holdRequest, uint64]{
	name: "hold", serve: ledQueue.holdMoves,
})

// holdMoves returns how many messages have left the queue by a move.
func (l ledQueue) holdMoves(ctx context.Context, r holdRequest) (moved uint64, _ *wire.Error) {
	e, err := l.Ask(ctx, queue.Command{Kind: queue.HoldMoves, Token: r.ID, Delay: uint64(r.For.Milliseconds())})
	switch {
	case err == nil:
		return e.Count, nil
	case retry.Is(err, retry.LeaderMoved):
		return 0, cluster.NotLeading()
	}
	return 0, &wire.Error{Code: wire.MutationIndeterminate, Detail: cluster.CauseOf(err)}
}
