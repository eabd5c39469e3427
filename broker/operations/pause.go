package operations

import (
	"context"
	"fmt"
	"time"

	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/broker/wire/routing"
)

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

var pause = declareOnLeader(leaderCall[status.PauseRequest, status.PauseResponse]{
	name: "pause", serve: ledQueue.pause,
	changes: func(r status.PauseRequest) bool { return !r.DryRun },
})

// Pause implements admin.Node.
func (o *Node) Pause(ctx context.Context, uid uint64, r status.PauseRequest) (status.PauseResponse, error) {
	return pause.onLeader(ctx, o, uid, r)
}

func (l ledQueue) pause(ctx context.Context, r status.PauseRequest) (a status.PauseResponse, _ *wire.Error) {
	if err := l.needsBacklog("Its readers have no deliveries to pause"); err != nil {
		return a, err
	}
	if routing.IsReplyQueue(l.q.Name()) && !r.Resume {
		return a, &wire.Error{Code: wire.Unsafe, Detail: "A node's reply queue carries the replies of all its " +
			"connections, so it cannot be paused; close the connection instead"}
	}
	if err := l.q.CheckOwner(); err != nil && !r.Resume {
		return a, err
	}
	a = status.PauseResponse{Queue: l.q.Name(), Notes: []string{}, DryRun: r.DryRun}
	c := queue.Command{Kind: queue.Resume}
	if !r.Resume {
		c = queue.Command{Kind: queue.Pause, Delay: uint64((r.For + time.Millisecond - 1).Milliseconds())}
		a.Notes = append(a.Notes, l.pauseNotes()...)
	}
	if r.DryRun {
		l.q.Read(func(s *queue.State) { _, _, a.WasPaused = s.Paused() })
	} else {
		e, err := l.ask(ctx, c)
		switch {
		case retry.Is(err, retry.LeaderMoved): // a second command does no harm
			return a, notLeading()
		case err != nil:
			return a, &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
		case e.Kind == queue.Refused:
			return a, queueDeleted()
		}
		a.WasPaused = e.Seen
	}
	a.Unsettled = l.q.Counts().Unsettled
	return a, nil
}

// pauseNotes says what goes on during a pause, and how the queue can lose or refuse messages then.
func (l ledQueue) pauseNotes() (notes []string) {
	if l.q.Counts().Unsettled > 0 {
		notes = append(notes, "consumers go on with the messages that they have fetched; close them to take those back")
	}
	p := l.q.Delivery()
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
	if l.q.Exclusive().Node != "" {
		notes = append(notes, "the queue is exclusive, and still ends with its connection")
	} else if l.q.Policy().AutoDelete != 0 {
		notes = append(notes, "the queue is auto-delete: if its last consumer leaves, it ends with its messages after "+
			"the pause")
	}
	return notes
}

// needsBacklog refuses a request for a stream.
func (l ledQueue) needsBacklog(detail string) *wire.Error {
	if l.q.Policy().Stream {
		return &wire.Error{Code: wire.IsStream, Detail: detail}
	}
	return nil
}
