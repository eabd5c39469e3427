package maintenance

import (
	"context"
	"errors"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/cmd/weida/internal/exit"
	"weida/internal/host/wait"
)

// TakeSelection moves any number of messages to the queue to, in order, or removes them if that is "". It returns the
// sum of the results, also after an error.
//
// It repeats a request whose outcome is unknown, after a call of lostContact. What the first request has taken then
// counts as gone.
func TakeSelection(ctx context.Context, a *adminclient.Client, queue, to string, x status.Selection, dry bool,
	lostContact func(),
) (*status.SelectionResponse, error) {
	total := &status.SelectionResponse{Queue: queue, To: to, DryRun: dry}
	for offsets := range slices.Chunk(x.Offsets, status.SelectionMax) {
		part := x
		if part.Offsets = offsets; dry {
			part.EarlierCount, part.EarlierBytes = uint32(total.Count), total.Bytes
		}
		var lost time.Time
		var counted uint64 // by the requests that failed
		for {
			done, err := a.TakeSelection(ctx, queue, to, part, dry)
			if done != nil {
				total.Count, total.Pending = total.Count+done.Count, done.Pending
			}
			if err == nil {
				total.Gone, total.Held = total.Gone+done.Gone-min(done.Gone, counted), total.Held+done.Held
				total.Bytes += done.Bytes
				total.Notes = capacity.MergeNotes(total.Notes, done.Notes)
				break
			} else if done != nil {
				counted += done.Count
			}
			unknown := exit.Status(err) == exit.Indeterminate
			switch {
			case ctx.Err() != nil && !dry:
				return total, exit.With(exit.Indeterminate, errors.New("interrupted; more messages may have left the queue, "+
					"none twice; run it again for the rest"))
			case !unknown && (exit.Status(err) != exit.Unreachable || total.Count == 0 && lost.IsZero()), ctx.Err() != nil:
				return total, err
			case lost.IsZero():
				lost = time.Now()
				lostContact()
			case time.Since(lost) > redriveRetry:
				return total, err
			}
			part.SkipGone = part.SkipGone || unknown
			wait.Sleep(ctx, adminclient.PollLast/4)
		}
	}
	return total, nil
}
