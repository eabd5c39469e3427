package messages

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/internal/text/shell"
)

// The cluster has all the state of a replay. A named reader of the source has its range: the position is the start, and
// the name has the end and a hash of the command. A producer id of the same name in the target has its progress,
// because each message's sequence is its offset plus 1.

// ReplayOptions are the arguments of `replay`.
type ReplayOptions struct {
	Queue, To, From, Until string
	Selector
	DryRun, AllowDrops       bool
	Yes                      bool // go on although the target can delete the messages later
	SkipRepeats, SkipExpired bool
	Warnings                 io.Writer // gets what the target can lose, and the repeats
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
	// Repeats counts the messages that --skip-repeats leaves out, with or without that flag.
	Repeats uint64 `json:"repeats,omitempty"`
	// Expired counts the messages that --skip-expired leaves out, with or without that flag.
	Expired uint64 `json:"expired,omitempty"`
}

type replayPlan struct {
	name    string
	start   wire.Cursor
	end     uint64
	resumed bool
	gap     *wire.Gap // before start, or nil
}

// Replay publishes a range of a history. It calls report before it forgets the replay, so a run that is killed without
// a report can always be continued.
func Replay(ctx context.Context, cluster remote.Cluster, o ReplayOptions, report func(Replayed) error) error {
	from, fromErr := parsePlace("from", cmp.Or(o.From, "first"))
	until, untilErr := parsePlace("until", o.Until)
	conditions, conditionsErr := o.matcher()
	if err := cmp.Or(fromErr, untilErr, conditionsErr, CheckNames(o.To, "", "")); err != nil {
		return err
	}
	c, h, err := dialHistory(ctx, cluster, o.Queue)
	if err != nil {
		return err
	}
	defer c.Close()
	plan, err := o.plan(ctx, c, h.Readers, from, until, conditions)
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
	r := &replayRun{o: o, client: c, producer: p, plan: plan, at: plan.start}
	r.selection = replaySelection{
		matcher: *conditions, queue: o.Queue, skipRepeats: o.SkipRepeats, skipExpired: o.SkipExpired, now: time.Now(),
		jobs: make(jobSet),
	}
	err = r.prepare(ctx, cluster, h)
	switch {
	case err != nil && !o.DryRun && !plan.resumed:
		return wording.Distinct(wording.AsRead(err), c.Retire(context.WithoutCancel(ctx), o.To, plan.name))
	case err != nil:
		return wording.AsRead(err)
	case o.DryRun:
		return r.preview(h.First, report)
	}
	return r.run(ctx, report)
}

var replayName = regexp.MustCompile(`^replay-[0-9a-f]{12}-\d+-[A-Z2-7]{10}$`)

// IsReplay reports whether a reader's name is that of an unfinished replay.
func IsReplay(reader string) bool { return replayName.MatchString(reader) }

// namePrefix is the start of the name of each replay with these arguments.
func (o ReplayOptions) namePrefix() string {
	arguments := fmt.Appendf(nil, "%q %q %q", o.To, o.From, o.Until)
	contains, matches := o.Query.BodyConditions()
	if o.Last > 0 || len(o.Query.Group)+len(o.Query.Headers)+len(contains)+len(matches) > 0 {
		arguments = fmt.Appendf(arguments, " %d %q %q %q %q", o.Last, o.Query.Group, o.Query.Headers, contains, matches)
	}
	hash := sha256.Sum256(append(arguments, o.skipFlags()...))
	return fmt.Sprintf("replay-%x-", hash[:6])
}

// skipFlags returns the flags that leave messages out, as on a command line.
func (o ReplayOptions) skipFlags() string {
	var flags []string
	if o.SkipRepeats {
		flags = append(flags, "--skip-repeats")
	}
	if o.SkipExpired {
		flags = append(flags, "--skip-expired")
	}
	return strings.Join(flags, " ")
}

// checkSkipFlags refuses a new replay that differs from an unfinished one only in its skipFlags.
func (o ReplayOptions) checkSkipFlags(readers []wire.ReaderInfo) error {
	for _, skips := range [][2]bool{{false, false}, {true, false}, {false, true}, {true, true}} {
		o.SkipRepeats, o.SkipExpired = skips[0], skips[1]
		prefix := o.namePrefix()
		i := slices.IndexFunc(readers, func(r wire.ReaderInfo) bool { return strings.HasPrefix(r.Name, prefix) })
		if i >= 0 {
			return exit.Errorf(exit.Refused, "this replay is unfinished, and was started with %s; continue it in that way, "+
				"or give it up with `%s delete reader %s %s`; nothing was sent", cmp.Or(o.skipFlags(), "no --skip flag"),
				wording.Self(), shell.Quote(o.Queue), shell.Quote(readers[i].Name))
		}
	}
	return nil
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
func (o ReplayOptions) plan(ctx context.Context, c *client.Client, readers []wire.ReaderInfo, from, until wire.Start,
	conditions *matcher,
) (plan replayPlan, _ error) {
	prefix := o.namePrefix()
	for _, r := range readers {
		rest, matches := strings.CutPrefix(r.Name, prefix)
		rest, _, _ = strings.Cut(rest, "-")
		if end, err := strconv.ParseUint(rest, 10, 62); matches && err == nil {
			return replayPlan{name: r.Name, start: r.Cursor, end: end, resumed: true}, nil
		}
	}
	if err := o.checkSkipFlags(readers); err != nil {
		return plan, err
	}
	start, err := resolve(ctx, c, o.Queue, from)
	if err != nil {
		return plan, err
	}
	plan.start, plan.end = start.At, start.End
	switch until.Kind {
	case wire.StartNext, wire.StartLast:
	case wire.StartOffset:
		if err := checkOffset("until", until.Value, plan.end); err != nil {
			return plan, err
		}
		plan.end = min(plan.end, until.Value)
	default:
		stop, err := resolve(ctx, c, o.Queue, until)
		if err != nil {
			return plan, err
		}
		plan.end = min(plan.end, stop.At.Offset)
	}
	if o.Last > 0 {
		if from, err = conditions.findLast(ctx, c, o.Queue, start.First, plan.end, o.Last); err == nil {
			start, err = resolve(ctx, c, o.Queue, from)
		}
		if err != nil {
			return plan, err
		}
		plan.start = start.At
	}
	if plan.start.Offset > plan.end {
		return plan, fmt.Errorf("--from is at offset %d, which is after the end at %d; nothing was sent",
			plan.start.Offset, plan.end)
	}
	warnOfTruncation(start.Reading)
	plan.gap = start.gap
	plan.name = fmt.Sprintf("%s%d-%.10s", prefix, plan.end, rand.Text())
	return plan, nil
}

// resolvedPlace is where a reader from a place gets its first message.
type resolvedPlace struct {
	wire.Reading
	gap *wire.Gap // for a time that is cut, or a cursor whose messages were replaced
}

func resolve(ctx context.Context, c *client.Client, queue string, place wire.Start) (resolvedPlace, error) {
	r, err := c.Read(ctx, queue, client.ReadOptions{From: place, End: 1, Clamp: place.Kind == wire.StartTime})
	if err != nil {
		return resolvedPlace{}, err
	}
	defer r.Close()
	found := resolvedPlace{Reading: r.Start()}
	if found.At.Offset == 0 {
		return found, nil
	}
	_, err = r.Next(ctx)
	if gap, isGap := errors.AsType[*wire.Gap](err); isGap {
		found.At, found.gap = gap.Next, gap
	} else if err != io.EOF { //nolint:errorlint // a lost connection may wrap it
		return found, err
	}
	return found, nil
}
