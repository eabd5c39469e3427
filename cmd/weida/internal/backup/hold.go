package backup

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// holdTime is how long a queue's dead letters wait after the command was killed.
	holdTime = time.Minute
	// holdRenewal is how often a hold is extended.
	holdRenewal = 10 * time.Second
)

// errHoldLapsed says that a queue has moved messages in spite of a hold.
var errHoldLapsed = errors.New("it is in a cycle of dead-letter queues, and has moved dead letters while the command " +
	"could not reach it; try again")

// hold keeps the dead letters of a queue in it, so that they do not move against the order in which queues are copied.
type hold struct {
	api     *adminclient.Client
	timeout time.Duration // how long the queue may be unavailable
	name    string
	uid     uint64
	id      uint64
	moved   uint64 // the queue's count when the hold began
	stop    context.CancelFunc
	stopped chan struct{}
}

// beginHold holds a queue's dead letters until end. It returns errQueueDeleted if the queue is gone.
func beginHold(ctx context.Context, a *adminclient.Client, queue *adminclient.Resource, timeout time.Duration) (
	_ *hold, err error,
) {
	h := &hold{api: a, timeout: timeout, name: queue.Metadata.Name, uid: queue.Metadata.UID, stopped: make(chan struct{})}
	h.id = 1 + rand.Uint64N(math.MaxInt64)
	if h.moved, err = h.set(ctx, holdTime); err != nil {
		return nil, err
	}
	ctx, h.stop = context.WithCancel(ctx)
	go h.renew(ctx)
	return h, nil
}

func (h *hold) renew(ctx context.Context) {
	defer close(h.stopped)
	for wait.Sleep(ctx, holdRenewal) {
		_, _ = h.set(ctx, holdTime) // end finds out whether the hold has lasted
	}
}

// set makes the hold last for a time from now, and returns how many messages the queue has moved.
func (h *hold) set(ctx context.Context, d time.Duration) (moved uint64, _ error) {
	began := time.Now()
	err := adminclient.Poll(ctx, func() (bool, error) {
		answer, err := h.api.Hold(ctx, h.name, h.id, d)
		switch {
		case adminclient.HasCode(err, wire.NoSuchResource) || err == nil && answer.UID != h.uid:
			return true, errQueueDeleted
		case err == nil:
			moved = answer.Moved
			return true, nil
		}
		passing := unavailable(err) || adminclient.HasCode(err, wire.NotLeader, wire.MutationIndeterminate)
		if !passing || time.Since(began) >= h.timeout {
			return true, err
		}
		return false, nil
	})
	return moved, err
}

// end returns errHoldLapsed unless the hold has lasted.
func (h *hold) end(ctx context.Context) error {
	h.stop()
	<-h.stopped
	moved, err := h.set(ctx, 0)
	if err == nil && moved != h.moved {
		return errHoldLapsed
	}
	return err
}

// holds are the holds of one command, by the name of their queue.
type holds map[string]*hold

// abandon tries briefly to end the holds, even after an interrupt. Otherwise they end by themselves.
func (all holds) abandon(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	for _, h := range all {
		_ = h.end(ctx)
	}
}

// end ends the hold of a queue, if it has one.
func (all holds) end(ctx context.Context, queue string) error {
	h := all[queue]
	if h == nil {
		return nil
	}
	delete(all, queue)
	return h.end(ctx)
}
