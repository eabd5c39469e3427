package messages

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/wording"
	"weida/internal/text/shell"
)

// The cluster has all the state of a replay. A named reader of the source has its range: the position is the start, and
// the name has the end and a hash of the command. A producer id of the same name in the target has its progress,
// because each message's sequence is its offset plus 1.

// ReplayOptions are the arguments of `replay`.
type ReplayOptions struct {
	Queue, To, From, Until string
	DryRun                 bool
}

// Replayed is the result of the run that has completed a replay.
type Replayed struct {
	Queue  string `json:"queue"`
	To     string `json:"to"`
	From   uint64 `json:"from"`
	End    uint64 `json:"end"`
	Count  uint64 `json:"replayed"`
	Missed uint64 `json:"missed"`
	DryRun bool   `json:"dryRun"`
}

type replayPlan struct {
	name    string
	start   wire.Cursor
	end     uint64
	resumed bool
}

// Replay publishes a range of a history. It calls report before it forgets the replay, so a run that is killed without
// a report can always be continued.
func Replay(ctx context.Context, cluster remote.Cluster, o ReplayOptions, report func(Replayed) error) error {
	from, fromErr := parsePlace("from", o.From)
	until, untilErr := parsePlace("until", o.Until)
	if err := cmp.Or(fromErr, untilErr, CheckNames(o.To, "", "")); err != nil {
		return err
	}
	c, h, err := dialHistory(ctx, cluster, o.Queue)
	if err != nil {
		return err
	}
	defer c.Close()
	plan, err := o.plan(ctx, c, h.Readers, from, until)
	if err != nil {
		return wording.AsRead(interruptedAs(ctx, err, "nothing was sent"))
	}
	options := client.ProducerOptions{Want: wire.Stored(wire.Written), StopAtFailure: true, StopAtLoss: true}
	if !o.DryRun {
		options.ID = plan.name // this ends an earlier run that is still there
	}
	waits := cluster.AwaitQueue(ctx, o.To)
	p, err := c.Producer(ctx, o.To, options)
	if err = waits.End(ctx, interruptedAs(ctx, err, "nothing was sent")); err != nil {
		return fmt.Errorf("--to: %w", wording.AsRead(err))
	}
	defer func() { _ = p.Close(ctx) }() // each message has had its result, or the run has failed
	if o.DryRun {
		return o.preview(plan, h.First, report)
	}
	return o.run(ctx, c, p, plan, report)
}

var replayName = regexp.MustCompile(`^replay-[0-9a-f]{12}-\d+-[A-Z2-7]{10}$`)

// IsReplay reports whether a reader's name is that of an unfinished replay.
func IsReplay(reader string) bool { return replayName.MatchString(reader) }

// namePrefix is the start of the name of each replay with these arguments.
func (o ReplayOptions) namePrefix() string {
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", o.To, o.From, o.Until))
	return fmt.Sprintf("replay-%x-", hash[:6])
}

// begin creates the reader of a new replay. It deletes it again if an equal command has created one too.
func (o ReplayOptions) begin(ctx context.Context, c *client.Client, mark wire.ChangeReader) error {
	if err := c.ChangeReader(ctx, mark); err != nil {
		return err
	}
	h, err := c.History(ctx, o.Queue, "")
	isRival := func(r wire.ReaderInfo) bool { return r.Name != mark.Name && strings.HasPrefix(r.Name, o.namePrefix()) }
	if slices.ContainsFunc(h.Readers, isRival) {
		err = exit.Errorf(exit.Refused, "the same replay has just been started elsewhere; nothing was sent")
	}
	if err == nil {
		return nil
	}
	mark.Action = wire.ReaderDelete
	return wording.Distinct(err, c.ChangeReader(context.WithoutCancel(ctx), mark))
}

// plan returns the unfinished replay with these arguments, or fixes the range of a new one.
func (o ReplayOptions) plan(ctx context.Context, c *client.Client, readers []wire.ReaderInfo, from, until wire.Start) (
	plan replayPlan, _ error,
) {
	prefix := o.namePrefix()
	for _, r := range readers {
		rest, matches := strings.CutPrefix(r.Name, prefix)
		rest, _, _ = strings.Cut(rest, "-")
		if end, err := strconv.ParseUint(rest, 10, 62); matches && err == nil {
			return replayPlan{r.Name, r.Cursor, end, true}, nil
		}
	}
	start, err := resolve(ctx, c, o.Queue, from)
	if err != nil {
		return plan, err
	}
	plan.start, plan.end = start.At, start.End
	switch until.Kind {
	case wire.StartNext, wire.StartLast:
	case wire.StartOffset:
		plan.end = min(plan.end, until.Value)
	default:
		stop, err := resolve(ctx, c, o.Queue, until)
		if err != nil {
			return plan, err
		}
		plan.end = min(plan.end, stop.At.Offset)
	}
	if plan.start.Offset > plan.end {
		return plan, fmt.Errorf("--from is at offset %d, which is after the end at %d; nothing was sent",
			plan.start.Offset, plan.end)
	}
	warnOfTruncation(start)
	plan.name = fmt.Sprintf("%s%d-%.10s", prefix, plan.end, rand.Text())
	return plan, nil
}

func resolve(ctx context.Context, c *client.Client, queue string, place wire.Start) (wire.Reading, error) {
	r, err := c.Read(ctx, queue, client.ReadOptions{From: place, End: 1, Clamp: place.Kind == wire.StartTime})
	if err != nil {
		return wire.Reading{}, err
	}
	defer r.Close()
	return r.Start(), nil
}

// preview reports a dry run. first is the lowest offset of the history.
func (o ReplayOptions) preview(plan replayPlan, first uint64, report func(Replayed) error) error {
	if plan.resumed {
		fmt.Fprintln(os.Stderr, "this replay is unfinished; the count includes the messages that it has stored")
	}
	var gaps gapCount
	from := plan.start.Offset
	kept := min(max(from, first), plan.end)
	if kept > from {
		gaps.report(o.Queue, &wire.Gap{Reason: wire.GapCut, From: from, End: kept})
	}
	return errors.Join(report(Replayed{o.Queue, o.To, from, plan.end, plan.end - kept, uint64(gaps), true}), gaps.err())
}

func (o ReplayOptions) run(ctx context.Context, c *client.Client, p *client.Producer, plan replayPlan,
	report func(Replayed) error,
) error {
	mark := wire.ChangeReader{Queue: o.Queue, Name: plan.name, Action: wire.ReaderCreate, Cursor: plan.start}
	at := plan.start
	if next := p.Next() - 1; next > at.Offset {
		at = wire.Cursor{UID: at.UID, Offset: next}
	}
	if plan.resumed {
		fmt.Fprintf(os.Stderr, "continuing the unfinished replay %s at offset %d\n", wording.Word(plan.name), at.Offset)
	} else if err := o.begin(ctx, c, mark); err != nil {
		return wording.Distinct(wording.AsRead(err), c.Retire(ctx, o.To, plan.name))
	}
	k := &copier{queue: o.Queue, producer: p}
	if err := k.copyRange(ctx, c, at, plan.end); err != nil {
		if ctx.Err() != nil {
			err = exit.Errorf(exit.Indeterminate, "interrupted")
		}
		return fmt.Errorf("%w\nthe replay is unfinished; the same command continues it, and `%s delete reader %s %s` "+
			"gives it up", err, wording.Self(), shell.Quote(o.Queue), shell.Quote(plan.name))
	}
	if err := report(Replayed{o.Queue, o.To, at.Offset, plan.end, k.sent, uint64(k.gaps), false}); err != nil {
		return err
	}
	ctx, mark.Action = context.WithoutCancel(ctx), wire.ReaderDelete
	if err := errors.Join(c.ChangeReader(ctx, mark), c.Retire(ctx, o.To, plan.name)); err != nil {
		fmt.Fprintf(os.Stderr, "warning: the replay is complete, but its reader or producer id %s may remain: %s\n",
			wording.Word(plan.name), wording.Error(err))
	}
	return k.gaps.err()
}
