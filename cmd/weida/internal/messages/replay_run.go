package messages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"weida/broker/api/capacity"
	"weida/broker/api/harm"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/text/shell"
)

// replayRun is one run of a replay whose range is fixed.
type replayRun struct {
	o         ReplayOptions
	client    *client.Client
	producer  *client.Producer
	plan      replayPlan
	at        wire.Cursor // where this run begins
	target    *replayTarget
	selection replaySelection
	uncounted bool // a dry run has not learned how far the unfinished replay is
}

// admitTarget prints how the target can drop messages, and asks if it can delete them. The history keeps the originals,
// so a weaker durability is no harm.
func (r *replayRun) admitTarget() error {
	transfer := &harm.Transfer{Target: r.target.Queue, Source: control.Written, AllowDrops: r.o.AllowDrops}
	if v := harm.Judge(harm.Change{Transfer: transfer}, harm.Facts{}); len(v.Harms) == 0 || r.o.Yes || r.o.DryRun {
		r.warn(r.target.Notes())
		return nil
	}
	return terminal.Consent(r.target.Notes(), "Replay all the same?")
}

// prepare checks the target. After it, the selection of a dry run has its counts.
func (r *replayRun) prepare(ctx context.Context, cluster remote.Cluster, source client.History) (err error) {
	r.findProgress(ctx, cluster, source.Readers)
	if r.target, err = openTarget(ctx, cluster, r.client, &r.o); err != nil {
		return err
	}
	if r.o.To == r.o.Queue {
		r.target.ignoreReplays(source)
	}
	if err := r.findRepeats(ctx, source.End); err != nil {
		return err
	}
	if err := r.admitTarget(); err != nil {
		return err
	}
	if !r.o.DryRun && !r.o.AllowDrops && r.target.Queue.Spec.History.Bytes == 0 { // the range is read only once
		return r.target.checkStart(capacity.Load{Messages: r.plan.end - min(r.at.Offset, r.plan.end)})
	}
	survey := r.selection
	survey.jobs = survey.jobs.clone()
	err = scanHistory(ctx, r.client, r.o.Queue, r.at.Offset, r.plan.end, func(m *client.Record) error {
		_, err := survey.take(m)
		return err
	})
	if err == nil && r.o.To == r.o.Queue {
		err = r.target.checkOwnHistory(ctx, r.client, r.at.Offset, survey.taken)
	}
	if err = cmp.Or(err, r.target.checkStart(survey.taken)); err != nil {
		return fmt.Errorf("%w; nothing was sent", err)
	}
	if r.target.CheckDrops(r.target.has, survey.taken) == nil {
		r.warn(r.target.Losses(r.target.has, survey.taken))
	}
	if r.o.DryRun {
		r.selection = survey
	}
	return nil
}

// findRepeats prepares the selection. historyEnd is the end of the source's history.
func (r *replayRun) findRepeats(ctx context.Context, historyEnd uint64) error {
	s := &r.selection
	if !r.o.SkipRepeats {
		return s.findPending(ctx, r.client, r.at.Offset, r.plan.end)
	}
	if q, err := r.target.describe(ctx, r.o.Queue); err != nil || q.Spec.Delivery.KeepsDeadLetters() {
		r.warn([]string{"--skip-repeats sees only the source: a job that now waits in a retry queue is replayed, and " +
			"runs again when it returns"})
	}
	if r.plan.resumed {
		r.warn([]string{"--skip-repeats judges the rest of the range anew: a message that was not settled in an earlier " +
			"run, and is settled now, is replayed"})
	}
	if err := s.findPending(ctx, r.client, r.plan.start.Offset, max(historyEnd, r.plan.end)); err != nil {
		return err
	}
	return s.scanJobs(ctx, r.client, s.jobs, r.plan.start.Offset, r.at.Offset)
}

func (r *replayRun) warn(notes []string) {
	for _, note := range notes {
		fmt.Fprintln(r.o.Warnings, "warning: "+note)
	}
}

func (r *replayRun) warnOfSelection() {
	r.warn(r.target.GroupNotes(r.selection.taken))
	r.warn(r.selection.notes())
	r.selection.warnOfPartial()
}

func (r *replayRun) result(count uint64, gaps gapCount) Replayed {
	return Replayed{
		Queue: r.o.Queue, To: r.o.To, From: r.at.Offset, End: r.plan.end, Count: count, Missed: uint64(gaps),
		DryRun: r.o.DryRun, Repeats: r.selection.repeats(), Expired: r.selection.expired,
	}
}

func (r *replayRun) reportStartGap() (gaps gapCount) {
	if r.plan.gap != nil {
		gaps.report(r.o.Queue, r.plan.gap)
	}
	return gaps
}

// preview reports a dry run. first is the lowest offset of the history.
func (r *replayRun) preview(first uint64, report func(Replayed) error) error {
	if r.uncounted {
		fmt.Fprintln(os.Stderr, "this replay is unfinished; the count includes the messages that it has stored")
	} else if r.plan.resumed {
		fmt.Fprintf(os.Stderr, "this replay is unfinished; the count is that of the rest, from offset %d\n", r.at.Offset)
	}
	gaps := r.reportStartGap()
	if kept := min(first, r.plan.end); kept > r.at.Offset {
		gaps.report(r.o.Queue, &wire.Gap{Reason: wire.GapCut, From: r.at.Offset, End: kept})
	}
	r.warnOfSelection()
	t, all := r.target, r.selection.taken
	var stops error
	if !t.consumed && !r.plan.resumed {
		stops = refusal(t.CheckDrops(t.has, all))
	}
	if full := t.Check(t.has, all); full != nil && stops == nil {
		r.warn([]string{"the replay may stop early. " + full.Detail})
	}
	if limit := r.producer.MessageMax(); r.selection.largest > limit {
		r.warn([]string{fmt.Sprintf("the replay will stop early: a body has %d bytes, and the target takes at most %d",
			r.selection.largest, limit)})
	}
	return errors.Join(report(r.result(all.Messages, gaps)), stops, gaps.err())
}

func (r *replayRun) run(ctx context.Context, report func(Replayed) error) error {
	o, c, name := &r.o, r.client, r.plan.name
	mark := wire.ChangeReader{Queue: o.Queue, Name: name, Action: wire.ReaderCreate, Cursor: r.plan.start}
	if r.plan.resumed {
		verb := "continuing"
		if r.at.Offset == r.plan.start.Offset {
			verb = "restarting"
		}
		fmt.Fprintf(os.Stderr, "%s the unfinished replay %s at offset %d\n", verb, wording.Word(name), r.at.Offset)
	} else if err := o.begin(ctx, c, mark); err != nil {
		return wording.Distinct(wording.AsRead(err), c.Retire(ctx, o.To, name))
	}
	k := &copier{
		queue: o.Queue, producer: r.producer, selection: &r.selection, target: r.target, gaps: r.reportStartGap(),
	}
	checkDrops := r.target.watchDrops(ctx)
	err := k.copyRange(ctx, c, r.at, r.plan.end)
	var dropped error
	if k.sent > 0 {
		dropped = checkDrops()
	}
	r.warnOfSelection()
	if err != nil {
		if ctx.Err() != nil {
			err = exit.Errorf(exit.Indeterminate, "interrupted")
		}
		return fmt.Errorf("%w\nthe replay is unfinished; the same command continues it, and `%s delete reader %s %s` "+
			"gives it up", errors.Join(err, dropped), wording.Self(), shell.Quote(o.Queue), shell.Quote(name))
	}
	if err := report(r.result(k.sent, k.gaps)); err != nil {
		return err
	}
	ctx, mark.Action = context.WithoutCancel(ctx), wire.ReaderDelete
	if err := errors.Join(c.ChangeReader(ctx, mark), c.Retire(ctx, o.To, name)); err != nil {
		fmt.Fprintf(os.Stderr, "warning: the replay is complete, but its reader or producer id %s may remain: %s\n",
			wording.Word(name), wording.Error(err))
	}
	if dropped != nil {
		dropped = fmt.Errorf("%w\nthe replay is complete; the same command would start a new one", dropped)
	}
	return errors.Join(dropped, k.gaps.err())
}
