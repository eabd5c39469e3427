package backup

import (
	"context"
	"time"

	"weida/broker/api/adminclient"
	"weida/cmd/weida/internal/archive"
)

// A queue that was paused is restored as paused, because it may have a message that no worker must get.

// pauseOf returns the pause of a queue, or nil.
func pauseOf(it *adminclient.Resource) *archive.Pause {
	if it.Live == nil || it.Live.Pause == nil {
		return nil
	}
	return &archive.Pause{LeftSeconds: it.Live.Pause.LeftSeconds}
}

// planPause decides whether a step pauses its queue. A repeat of a restore that is complete does not.
func (p *restorePlanner) planPause(s *restoreStep) {
	if s.queue == nil || s.queue.Pause == nil || s.delays() || (s.existing != nil && s.left() == 0) {
		return
	}
	s.pauses = true
	s.note("it is paused, as it was at the backup; `weida resume` lets it deliver")
}

// pause pauses a queue before it gets its messages, if the plan says so.
func (r *restoreRun) pause(ctx context.Context, s *restoreStep) error {
	if !s.pauses {
		return nil
	}
	_, err := r.api.Pause(ctx, s.manifest.Name, time.Duration(s.queue.Pause.LeftSeconds*float64(time.Second)))
	return err
}
