package maintenance

import (
	"context"
	"errors"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/cmd/weida/internal/exit"
	"weida/internal/host/wait"
)

// redriveRetry is how long a redrive goes on asking after it has lost a node or the queue's leader.
const redriveRetry = 30 * time.Second

// Redrive sends requests until a redrive is done. It returns the sum of their results, also after an error. It calls
// lostContact before it repeats a failed request.
//
// A request whose outcome is unknown can be repeated, because a moved message is no longer in the queue. With a count
// it is not: the repetition could move too many.
func Redrive(ctx context.Context, a *adminclient.Client, queue string, o adminclient.RedriveOptions, lostContact func(),
) (*status.RedriveResponse, error) {
	total := &status.RedriveResponse{
		Queue: queue, Targets: map[string]uint64{}, Skipped: map[string]uint64{}, DryRun: o.DryRun,
	}
	var lost time.Time
	for !total.Done && (o.Count == 0 || total.Moved < o.Count) {
		next := o
		next.Start, next.End = total.Next, total.End
		if o.Count != 0 {
			next.Count -= total.Moved
		}
		part, err := a.Redrive(ctx, queue, next)
		if part != nil {
			addRedriven(total, part)
		}
		unknown := exit.Status(err) == exit.Indeterminate
		switch {
		case err == nil:
			lost = time.Time{}
			continue
		case ctx.Err() != nil:
			return total, errors.New("interrupted; more messages may have been moved, none twice; run it again to move the rest")
		case unknown && o.Count != 0 || !unknown && (exit.Status(err) != exit.Unreachable || total.End == 0):
			return total, err
		case lost.IsZero():
			lost = time.Now()
			lostContact()
		case time.Since(lost) > redriveRetry:
			return total, err
		}
		wait.Sleep(ctx, adminclient.PollLast/4)
	}
	return total, nil
}

func addRedriven(total, part *status.RedriveResponse) {
	for name, n := range part.Targets {
		total.Targets[name] += n
	}
	for reason, n := range part.Skipped {
		total.Skipped[reason] += n
	}
	total.Moved += part.Moved
	total.Notes = capacity.MergeNotes(total.Notes, part.Notes)
	total.Pending, total.Done, total.Next, total.End = part.Pending, part.Done, part.Next, part.End
}
