package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/capacity"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/cluster"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/broker/wire/routing"
)

// pauseMax limits the length of a pause that ends by itself.
const pauseMax = wire.DurationMax * time.Millisecond

func (s *queueRoutes) pause(c *httpapi.Call, verb string) (a status.PauseResponse, err error) {
	c.Note("verb", verb)
	c.Note("name", c.Name)
	length, lengthErr := c.Duration("for", pauseMax)
	dry, dryErr := c.Flag("dryRun")
	if err := cmp.Or(lengthErr, dryErr); err != nil {
		return a, err
	}
	if c.Given("for") && length == 0 {
		return a, httpapi.Bad("the parameter for is above 0s; without it, the pause lasts until a resume")
	}
	if exchange, _ := s.delayedExchangeOf(c.Name); exchange != "" && verb == "pause" {
		return a, httpapi.Refuse(http.StatusConflict, wire.Unsafe, "this queue belongs to the delayed exchange %s, whose "+
			"due messages a pause would not hold back; pause the queues that `weida describe exchange %s` lists",
			httpapi.Quoted(exchange), wording.ShellQuote(exchange))
	}
	r := status.PauseRequest{Resume: verb == "resume", For: length, DryRun: dry}
	if r.Resume && !dry {
		var q control.Queue
		s.node.ReadState(func(state *control.State) { q, _ = state.Queue(c.Name) })
		v, err := s.judge(c, harm.Change{Resume: &q})
		if err := cmp.Or(err, requireConsent(c, v.Harms)); err != nil {
			return a, err
		}
	}
	a, err = changeQueue(s, c, pauseQueue.with(s.ops, r))
	c.Audit.Unchanged = r.Resume && !a.WasPaused
	return a, err
}

// pauseOf returns the pause of a queue at a queue time, or nil.
func pauseOf(s *queue.State, now uint64) *status.Pause {
	since, until, paused := s.Paused()
	if !paused {
		return nil
	}
	p := &status.Pause{Seconds: float64(now-min(since, now)) / 1000, Ownerless: s.LostOwner()}
	if until != 0 {
		p.LeftSeconds = float64(max(until-min(until, now), 1)) / 1000
	}
	return p
}

var pauseQueue = declareOnLeader(leaderCall[status.PauseRequest, status.PauseResponse]{
	name: "pause", serve: ledQueue.pause,
	changes: func(r status.PauseRequest) bool { return !r.DryRun },
})

func (l ledQueue) pause(ctx context.Context, r status.PauseRequest) (a status.PauseResponse, _ *wire.Error) {
	if err := l.needsBacklog("Its readers have no deliveries to pause"); err != nil {
		return a, err
	}
	if routing.IsReplyQueue(l.Queue.Name()) && !r.Resume {
		return a, &wire.Error{Code: wire.Unsafe, Detail: "A node's reply queue carries the replies of all its " +
			"connections, so it cannot be paused; close the connection instead"}
	}
	if err := l.Queue.CheckOwner(); err != nil && !r.Resume {
		return a, err
	}
	a = status.PauseResponse{Queue: l.Queue.Name(), Notes: []string{}, DryRun: r.DryRun}
	c := queue.Command{Kind: queue.Resume}
	if !r.Resume {
		c = queue.Command{Kind: queue.Pause, Delay: uint64((r.For + time.Millisecond - 1).Milliseconds())}
		a.Notes = append(a.Notes, l.pauseNotes()...)
	}
	if r.DryRun {
		l.Queue.Read(func(s *queue.State) { _, _, a.WasPaused = s.Paused() })
	} else {
		e, err := l.Ask(ctx, c)
		switch {
		case retry.Is(err, retry.LeaderMoved): // a second command does no harm
			return a, cluster.NotLeading()
		case err != nil:
			return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: cluster.CauseOf(err)}
		case e.Kind == queue.Refused:
			return a, cluster.QueueDeleted()
		}
		a.WasPaused = e.Seen
	}
	a.Unsettled = l.Queue.Counts().Unsettled
	return a, nil
}

// pauseNotes says what goes on during a pause, and how the queue can lose or refuse messages then.
func (l ledQueue) pauseNotes() (notes []string) {
	if l.Queue.Counts().Unsettled > 0 {
		notes = append(notes, "consumers go on with the messages that they have fetched; close them to take those back")
	}
	p := l.Queue.Delivery()
	fate := capacity.FateOfDead(&p)
	if p.TTL != 0 || p.TTLZero {
		notes = append(notes, fmt.Sprintf("the ttl goes on: messages that wait for %v %s", time.Duration(p.TTL), fate))
	} else {
		notes = append(notes, "times to live go on: messages that have their own and reach it "+fate)
	}
	if p.HasMaxLength() && (p.RejectPublish || p.RejectPublishDLX) {
		notes = append(notes, "the maximum length goes on: new messages beyond it are refused")
	} else if p.HasMaxLength() {
		notes = append(notes, "the maximum length goes on: the oldest messages beyond it "+fate)
	}
	if l.Queue.Exclusive().Node != "" {
		notes = append(notes, "the queue is exclusive, and still ends with its connection")
	} else if l.Queue.Policy().AutoDelete != 0 {
		notes = append(notes, "the queue is auto-delete: if its last consumer leaves, it ends with its messages after "+
			"the pause")
	}
	return notes
}
