package messages

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/internal/host/wait"
)

const (
	// roomPatience is how long a replay waits for the consumers of its target to make room for a message.
	roomPatience = 5 * time.Second
	// countsPatience is how long it waits for the counts of the target's leader.
	countsPatience = 30 * time.Second
	roomPoll       = 20 * time.Millisecond
)

// replayTarget keeps a replay from pushing messages out of its target. The queue takes a replay for ordinary
// publishes, so the command compares the target's counts with its policy.
type replayTarget struct {
	capacity.Target
	client   *client.Client
	describe func(ctx context.Context, name string) (*status.Queue, error)
	has      capacity.Contents
	added    capacity.Load // since has was read
	consumed bool          // consumers are taking its messages
}

// openTarget asks the admin API. If that fails, it asks the queue's leader.
func openTarget(ctx context.Context, cluster remote.Cluster, c *client.Client, o *ReplayOptions) (
	*replayTarget, error,
) {
	t := &replayTarget{client: c}
	t.Queue, t.AllowDrops = &control.Queue{Metadata: control.Metadata{Name: o.To}}, o.AllowDrops
	api, adminErr := cluster.Admin()
	if adminErr == nil {
		t.describe = api.Queue
		adminErr = t.refresh(ctx)
	}
	if adminErr == nil {
		return t, nil
	}
	t.describe = func(ctx context.Context, name string) (*status.Queue, error) {
		d, err := askLeader(ctx, c, name)
		return &d.Queue, err
	}
	err := t.refresh(ctx)
	switch {
	case err == nil:
		return t, nil
	case o.AllowDrops:
		fmt.Fprintln(o.Warnings, "warning: without the admin API, the target is not checked; its policy may drop messages")
		return t, nil
	}
	return nil, fmt.Errorf("cannot check the target's policy, which only --allow-drops does without: %w", err)
}

func askLeader(ctx context.Context, c *client.Client, name string) (d status.QueueInfo, _ error) {
	info, err := c.QueueInfo(ctx, name)
	if err == nil {
		err = json.Unmarshal([]byte(info.Description), &d)
	}
	return d, err
}

// countHeaders finds the size of the headers in the target. If its leader does not tell, they count as bodies.
func (t *replayTarget) countHeaders(ctx context.Context) {
	if t.Queue.Spec.Delivery.MaxLengthBytes == 0 {
		return
	}
	if d, err := askLeader(ctx, t.client, t.Queue.Metadata.Name); err == nil {
		t.has.Backlog = t.has.Backlog.WithBodyBytes(d.BodyBytes)
	}
}

// refresh reads the target's spec and counts. Every message that was sent must have had its result.
func (t *replayTarget) refresh(ctx context.Context) error {
	for start := time.Now(); ; wait.Sleep(ctx, adminclient.PollLast/4) {
		q, err := t.describe(ctx, t.Queue.Metadata.Name)
		if err == nil {
			t.Queue = &q.Queue
			if q.Live != nil {
				t.has, t.added = capacity.ContentsOf(q.Live), capacity.Load{}
				t.countHeaders(ctx)
				t.consumed = q.Live.Pause == nil && (q.Live.Consumers > 0 || q.Live.Unsettled > 0)
			}
			if q.Live != nil || !t.IsBounded() {
				return nil
			}
			err = exit.Errorf(exit.Unreachable, "the leader of the target gives no counts")
		}
		neverAnswered := t.Queue.Metadata.UID == 0
		if neverAnswered || exit.Status(err) == exit.Refused || ctx.Err() != nil || time.Since(start) > countsPatience {
			return err
		}
	}
}

// watchDrops returns a function that fails if the target has dropped messages since this call. It passes if the target
// does not tell.
func (t *replayTarget) watchDrops(ctx context.Context) (check func() error) {
	before, known := t.countDrops(ctx)
	return func() error {
		after, ok := t.countDrops(ctx)
		if !known || !ok {
			return nil
		}
		return refusal(t.CheckDropped(before, after))
	}
}

// countDrops asks the target's leader. If that fails, it asks the admin API.
func (t *replayTarget) countDrops(ctx context.Context) (_ status.Drops, known bool) {
	if !t.WatchesDrops() {
		return status.Drops{}, false
	}
	if d, err := askLeader(ctx, t.client, t.Queue.Metadata.Name); err == nil {
		return d.Drops, true
	}
	q, err := t.describe(ctx, t.Queue.Metadata.Name)
	if err != nil || q.Live == nil {
		return status.Drops{}, false
	}
	return status.Drops{Deleted: q.Live.Dropped}, true
}

// admit returns nil once the target has room for a message. flush waits for the results of the earlier ones.
func (t *replayTarget) admit(ctx context.Context, one capacity.Load, flush func(context.Context) error) error {
	stale := t.added.Messages >= copySpan && t.IsBounded() && !t.AllowDrops // others may publish too
	if stale || t.checkBacklog(t.added.Plus(one)) != nil {
		if err := flush(ctx); err != nil {
			return err
		}
		if err := t.awaitRoom(ctx, one); err != nil {
			return err
		}
	}
	t.added = t.added.Plus(one)
	return nil
}

func (t *replayTarget) awaitRoom(ctx context.Context, one capacity.Load) error {
	for start := time.Now(); ; wait.Sleep(ctx, roomPoll) {
		if err := t.refresh(ctx); err != nil {
			return err
		}
		refused := t.checkBacklog(one)
		if refused == nil {
			return nil
		}
		if !t.consumed || time.Since(start) > roomPatience {
			return refusal(refused)
		}
	}
}

// checkBacklog leaves out the history, which checkStart has checked for the whole range.
func (t *replayTarget) checkBacklog(added capacity.Load) *wire.Error {
	return t.CheckDrops(capacity.Contents{Backlog: t.has.Backlog}, added)
}

// ignoreReplays counts the target's lag without the readers of replays, which stay at the start of their range.
func (t *replayTarget) ignoreReplays(h client.History) {
	others := slices.DeleteFunc(h.Readers, func(r wire.ReaderInfo) bool { return IsReplay(r.Name) })
	t.has.History.MaxLag = status.HistoryOf(h.HistoryInfo, others, time.Now()).MaxLag
}

// checkStart refuses a replay for which no consumer can make room.
func (t *replayTarget) checkStart(all capacity.Load) error {
	withoutLength := *t.Queue
	withoutLength.Spec.Delivery.MaxLength, withoutLength.Spec.Delivery.MaxLengthBytes = 0, 0
	return refusal(capacity.Target{Queue: &withoutLength, AllowDrops: t.AllowDrops}.CheckDrops(t.has, all))
}

// checkOwnHistory refuses a replay into its source whose copies could cut messages that it has not read.
//
// A message stays while the later ones are smaller than history.bytes. Each copy is as large as a message that has been
// read. The range is therefore safe if it begins behind the bytes by which the history exceeds its limit.
func (t *replayTarget) checkOwnHistory(ctx context.Context, c *client.Client, from uint64, all capacity.Load) error {
	h, spec := t.has.History, &t.Queue.Spec
	if spec.History.Bytes == 0 || h.Bytes <= spec.History.Bytes || all.Messages <= 1 {
		return nil
	}
	excess, safe := h.Bytes-spec.History.Bytes, h.First
	err := scanHistory(ctx, c, t.Queue.Metadata.Name, h.First, h.End, func(m *client.Record) error {
		size := loadOf(m).Cost()
		if spec.Compression != "" && spec.Compression != "none" { // the stored size is not known
			size = min(size, h.Bytes/max(2*h.Messages, 1))
		}
		excess -= min(size, excess)
		safe = m.Offset + 1
		if excess == 0 {
			return io.EOF
		}
		return nil
	})
	if err != nil || from >= safe {
		return err
	}
	return refusal(&wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf("The history is at its history.bytes, so the "+
		"copies would cut messages that the replay has not read; raise that limit, name another target, or start at "+
		"offset %d", safe)})
}

// refusal returns the error of a command whose check has failed. e may be nil.
func refusal(e *wire.Error) error {
	if e == nil {
		return nil
	}
	return exit.Errorf(exit.Refused, "%s [E%d]", e.Detail, uint64(e.Code))
}
