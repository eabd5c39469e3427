// Package backup copies a running cluster to a file, and restores it. Package archive has the file's format.
package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/broker/wire/schedule"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/lists"
)

// Options are the choices of a backup.
type Options struct {
	Selection   Selection
	Out         string
	Force       bool          // replace the file if it exists
	SkipHistory bool          // take only the backlogs
	AllowStale  bool          // use one node's list of resources even if it may be out of date
	Timeout     time.Duration // how long a queue may be unavailable
}

// backupRun is one backup.
type backupRun struct {
	Options
	cluster   remote.Cluster
	api       *adminclient.Client
	client    *client.Client
	writer    *archive.Writer
	bar       *terminal.Bar
	graph     deadLetterGraph
	exclusive map[string]bool   // the names of the queues that are left out for that reason
	names     map[uint64]string // of the queues that it takes, by uid
	empty     emptyRun
	listed    time.Time // when it began to list the resources
	awaited   string    // the queue that the backup was waiting for when it failed

	wholeExchanges []archive.Resource // with a selection: all exchanges, with their bindings to the other queues too
	skipped        *skippedRoutes     // of those
}

// Take writes a backup file. The file appears only when it is complete and flushed.
func Take(ctx context.Context, cluster remote.Cluster, o Options) (*Report, error) {
	b := &backupRun{Options: o, cluster: cluster, graph: make(deadLetterGraph), exclusive: make(map[string]bool)}
	report, err := b.run(ctx)
	if err != nil && ctx.Err() != nil {
		err = b.interrupted()
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nno backup was written", wording.AsRead(err))
	}
	name := o.Out
	if name == Standard {
		name = "the backup"
	}
	report.Summary = fmt.Sprintf("wrote %s (%s)", name, wording.Size(uint64(b.writer.Size())))
	return report, nil
}

func (b *backupRun) run(ctx context.Context) (_ *Report, err error) {
	file, err := openOutput(b.Out, b.Force)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.discard()) }()
	header := archive.Header{ID: rand.Text(), Created: time.Now().UTC().Truncate(time.Second)}
	report := newBackupReport(b.Out, header)
	if b.api, err = b.cluster.Admin(); err != nil {
		return nil, err
	}
	if err := b.refuseViewer(ctx); err != nil {
		return nil, err
	}
	queues, others, err := b.resources(ctx, report)
	if err != nil {
		return nil, err
	}
	state, err := b.api.Restore(ctx)
	if err != nil {
		return nil, err
	}
	header.AMQPSince = state.AMQPSince
	if header.Previous, err = b.atPreviousVersion(ctx); err != nil { // after the list, which then has no newer field
		return nil, err
	}
	if b.client, err = b.cluster.Dial(ctx); err != nil {
		return nil, err
	}
	defer b.client.Close()
	if b.writer, err = archive.NewWriter(file, header); err != nil {
		return nil, err
	}
	for _, it := range others {
		if it.Kind == control.KindExchange {
			if err := b.exchange(ctx, it, report); err != nil {
				return nil, err
			}
			continue
		}
		saved := resourceOf(it)
		if saved.Progress, err = b.sourceProgress(ctx, it, queues); err != nil {
			return nil, err
		}
		if err := b.writer.Resource(saved); err != nil {
			return nil, err
		}
		report.add(Line{Kind: it.Kind, Name: it.Metadata.Name, Result: "saved"})
	}
	if err := b.saveRevocations(ctx); err != nil {
		return nil, err
	}
	queues = lists.Filter(queues, b.selectsQueue)
	b.bar = terminal.NewBar("backup", liveBytes(queues, b.SkipHistory))
	defer b.bar.Done()
	if err := b.queues(ctx, queues, report); err != nil {
		return nil, err
	}
	if err := b.checkRedrives(ctx, queues); err != nil {
		return nil, err
	}
	if err := b.checkFormat(ctx, &header); err != nil {
		return nil, err
	}
	if err := b.writer.Close(); err != nil {
		return nil, err
	}
	return report, file.commit()
}

// queues copies the queues, so that a dead letter that moves meanwhile is in at least one copy, or it fails.
func (b *backupRun) queues(ctx context.Context, queues []*adminclient.Resource, report *Report) error {
	b.names = make(map[uint64]string)
	b.skipped = newSkippedRoutes(b.Selection, b.wholeExchanges)
	for _, it := range queues {
		b.graph.addQueue(it.Metadata.Name, it.Spec)
		b.names[it.Metadata.UID] = it.Metadata.Name
	}
	toHold, held := b.graph.sortSourcesFirst(queues), make(holds)
	defer held.abandon(ctx)
	order := newCopyOrder(queues, toHold)
	for i, it := range queues {
		for _, source := range slices.DeleteFunc(toHold[i], neverPlaced) {
			h, err := beginHold(ctx, b.api, source, b.Timeout)
			b.empty.forgetEmpty()
			if err == nil {
				held[source.Metadata.Name] = h
			} else if !errors.Is(err, errQueueDeleted) {
				return b.queueFailure(ctx, source.Metadata.Name, err)
			}
		}
		var line Line
		var err error
		if b.isEmpty(ctx, queues[i:]) {
			line, err = b.queue(ctx, it, true)
		} else {
			line, err = b.watchedQueue(ctx, it)
			b.empty.forgetEmpty()
		}
		if err == nil {
			err = held.end(ctx, it.Metadata.Name)
		}
		if err != nil && !errors.Is(err, errQueueDeleted) {
			return b.queueFailure(ctx, it.Metadata.Name, err)
		}
		report.add(line)
	}
	return b.checkDeadLetters(ctx, order)
}

// neverPlaced reports whether a queue has had no replica, and so has no messages.
func neverPlaced(it *adminclient.Resource) bool {
	return it.Status.Phase == control.Pending && it.Status.Epoch == 0 && len(it.Status.Placement) == 0
}

// refuseViewer prevents a backup without the hashes of tokens. A viewer may list every resource, but does not get them.
func (b *backupRun) refuseViewer(ctx context.Context) error {
	me, err := b.api.Whoami(ctx)
	switch {
	case adminclient.HasCode(err, wire.BadRequest): // a release without the route has no viewers
		return nil
	case err == nil && (me.Role == control.ViewerRole || me.SeesStatus):
		return exit.Errorf(exit.Refused, "a backup needs the role admin, and client %s is a viewer", me.Name)
	}
	return err
}

func resourceOf(it *adminclient.Resource) archive.Resource {
	return archive.Resource{
		Kind: string(it.Kind), Name: it.Metadata.Name, Spec: it.Spec, SetBy: it.Status.SetBy, Pause: pauseOf(it),
		Defaults: defaultsOf(it),
	}
}

// liveBytes estimates the bytes of the queues' bodies. A body that is in both a backlog and a history is copied once,
// and the larger of the two usually contains the other.
func liveBytes(queues []*adminclient.Resource, skipHistory bool) (total int64) {
	for _, it := range queues {
		if l := it.Live; l != nil {
			size := l.Bytes
			if h := l.History; h != nil && !skipHistory {
				size = max(size, h.Bytes-min(h.Bytes, h.Messages*control.MessageOverhead))
			}
			total += int64(size)
		}
	}
	return total
}

// resources lists what the backup takes, and reports what it leaves out.
func (b *backupRun) resources(ctx context.Context, report *Report) (queues, others []*adminclient.Resource, err error) {
	var names []string
	b.listed = time.Now()
	for _, row := range kinds.Applied {
		k := row.Kind
		items, err := listCurrent(ctx, b.api, k, !b.AllowStale)
		if refused, ok := errors.AsType[*adminclient.Error](err); ok && refused.Code == wire.NotCommitted {
			err = exit.Errorf(exit.Refused, "%s; restore the control group's majority, or pass "+
				"--allow-stale, which may miss the newest resources", refused.Detail)
		}
		if err != nil {
			return nil, nil, err
		}
		for _, it := range items {
			if k == control.KindQueue && adminclient.As[control.Queue](it).Spec.IsExclusive() {
				b.exclusive[it.Metadata.Name] = true
				continue // it ends with its connection
			}
			if k == control.KindQueue {
				names = append(names, it.Metadata.Name)
			}
			switch {
			case k == control.KindExchange: // its bindings decide whether it is selected
				others = append(others, it)
			case k == control.KindPool && it.Metadata.DeletionTimestamp == 0: // its queues decide
				others = append(others, it)
			case !b.Selection.takes(resourceOf(it)) && (k != control.KindQueue || !b.takesDelays(it)):
			case it.Metadata.DeletionTimestamp != 0 && b.takesDelays(it): // its exchange was deleted
			case it.Status.Destroying || k != control.KindQueue && it.Metadata.DeletionTimestamp != 0:
				report.add(Line{Kind: it.Kind, Name: it.Metadata.Name, Result: "deleted"})
			case k == control.KindQueue:
				queues = append(queues, it)
			default:
				others = append(others, it)
			}
		}
	}
	return queues, b.selectPools(queues, others), b.Selection.check(names, "the cluster")
}

// listCurrent lists resources. If current is set, the node first catches up with the control group's leader.
func listCurrent(ctx context.Context, a *adminclient.Client, k control.Kind, current bool) (
	[]*adminclient.Resource, error,
) {
	return listWithDelays(ctx, a, k, adminclient.ListOptions{Current: current})
}

// queueFailure names the queue that failed a backup, and the way around it.
func (b *backupRun) queueFailure(ctx context.Context, name string, err error) error {
	if exit.Status(err) == exit.Usage { // the file is at fault, not the queue
		return err
	}
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.BodyDamaged { // its own advice is for consumers
		return &lostBodyError{queue: name, cause: e}
	}
	err = b.cluster.Explain(ctx, name, err)
	return fmt.Errorf("queue/%s cannot be read: %w\nrepair the queue, or leave it out with --skip-queue %s", name, err,
		wording.ShellQuote(name))
}

// lostBodyError says that no replica can read a message of a queue's backlog.
type lostBodyError struct {
	queue string
	cause *wire.Error
}

func (e *lostBodyError) Error() string {
	return fmt.Sprintf("queue/%s has a message whose body no replica can read. %s [E%d]\nhave a consumer reject that "+
		"message, or leave the queue out with --skip-queue %s", e.queue, e.cause.Detail, uint64(e.cause.Code),
		wording.ShellQuote(e.queue))
}

func (e *lostBodyError) Unwrap() error { return e.cause }

// interrupted returns the error of a backup that a signal has ended.
func (b *backupRun) interrupted() error {
	if b.awaited == "" {
		return errors.New("interrupted")
	}
	return fmt.Errorf("interrupted after waiting for queue/%s; --skip-queue %s leaves it out", b.awaited,
		wording.ShellQuote(b.awaited))
}

// watchedQueue is queue, and says on standard error why the copy makes no progress.
func (b *backupRun) watchedQueue(ctx context.Context, it *adminclient.Resource) (Line, error) {
	name, copied, eraseBar := it.Metadata.Name, b.bar.Bytes.Load(), ""
	if terminal.Is(os.Stderr) {
		eraseBar = "\r\x1b[K"
	}
	progressed := func() bool {
		before := copied
		copied = b.bar.Bytes.Load()
		return copied != before
	}
	w := b.cluster.Await(ctx, name, progressed, func(why string) string {
		return fmt.Sprintf("%swaiting for queue/%s (--skip-queue %s leaves it out): %s", eraseBar, name,
			wording.ShellQuote(name), why)
	})
	line, err := b.queue(ctx, it, neverPlaced(it))
	if w.Halt() && err != nil {
		b.awaited = name
	}
	return line, err
}

// queue copies one queue. It reads no queue that is known to be empty.
func (b *backupRun) queue(ctx context.Context, it *adminclient.Resource, empty bool) (Line, error) {
	line := Line{Kind: it.Kind, Name: it.Metadata.Name, Result: "saved"}
	if err := b.writer.BeginQueue(resourceOf(it)); err != nil {
		return line, err
	}
	if empty {
		return line, b.writer.EndQueue(nil)
	}
	if it.Metadata.DeletionTimestamp != 0 {
		line.Notes = append(line.Notes, "it is being deleted; a restore creates it as an ordinary queue")
	}
	c := &queueCopy{backupRun: b, name: it.Metadata.Name, uid: it.Metadata.UID, retry: retrier{timeout: b.Timeout}}
	if b.takesDelays(it) {
		c.delayedBy = delayedExchange(it.Spec).name
	}
	var kept archive.Ranges
	history, err := c.history(ctx, it)
	if err == nil && !specOf[control.QueueSpec](it.Spec).Stream {
		kept, err = c.run(ctx)
	}
	if err == nil {
		err = b.writer.EndQueue(kept)
	}
	if err == nil && c.dead && len(kept) > 0 {
		err = c.saveCopies(ctx)
	}
	if err == nil && history != nil {
		err = c.saveHistory(ctx, history, kept, &line)
	}
	if errors.Is(err, errQueueDeleted) {
		return Line{Kind: it.Kind, Name: it.Metadata.Name, Result: "deleted"}, b.writer.DropQueue()
	}
	if n := c.dues.Unplaced; n > 0 {
		line.Notes = append(line.Notes, "without room for the header "+schedule.Header+", which keeps the place among "+
			"delayed messages in a restore: "+wording.Amount(n, "message"))
	}
	line.Messages += kept.Count()
	return line, err
}

// errQueueDeleted says that the registry confirms a queue's deletion.
var errQueueDeleted = errors.New("the queue was deleted")

// queueCopy is the progress of copying one queue's messages.
type queueCopy struct {
	*backupRun
	name  string
	uid   uint64
	from  uint64 // the offset after the last complete message
	dead  bool   // a dead message was copied
	retry retrier
	dues  schedule.Resolver

	delayedBy string   // the exchange, if this is the queue of a delayed one
	leftOut   []uint64 // the rising offsets of its messages that are only for skipped queues
}

// run copies the messages that the queue holds now. It returns those of them that the queue still holds afterwards,
// which is the queue's state at that moment without the newer messages.
func (c *queueCopy) run(ctx context.Context) (kept archive.Ranges, err error) {
	before, err := c.inventory(ctx)
	if err != nil || len(before.Offsets) == 0 {
		return nil, err
	}
	last := before.Offsets[len(before.Offsets)-1]
	end := last.First + last.Count
	err = c.read(ctx, func() error {
		return c.client.ExportMessages(ctx, c.name, client.ExportOptions{UID: c.uid, From: c.from, End: end}, c.message)
	})
	if err != nil {
		return nil, err
	}
	after, err := c.inventory(ctx)
	for _, some := range after.Offsets {
		first, beyond := some.First, min(some.First+some.Count, end)
		for ; len(c.leftOut) > 0 && c.leftOut[0] < beyond; c.leftOut = c.leftOut[1:] {
			if first < c.leftOut[0] {
				kept.Add(archive.Range{First: first, End: c.leftOut[0]})
			}
			first = max(first, c.leftOut[0]+1)
		}
		if first < beyond {
			kept.Add(archive.Range{First: first, End: beyond})
		}
	}
	return kept, err
}

func (c *queueCopy) inventory(ctx context.Context) (inv client.Inventory, err error) {
	err = c.read(ctx, func() (err error) {
		inv, err = c.client.Inventory(ctx, c.name, client.InventoryOptions{UID: c.uid})
		return err
	})
	return inv, err
}

// read repeats a request while the queue is unavailable.
//
// Only the registry decides that the queue is gone. A node also reports a deletion when it closes its replica of a
// draining queue, or of an older queue of the same name.
func (c *queueCopy) read(ctx context.Context, request func() error) error {
	return c.retry.do(ctx, func() error {
		if err := request(); !adminclient.HasCode(err, wire.UnknownQueue, wire.QueueDeleted) {
			return err
		}
		queues, err := listCurrent(ctx, c.api, control.KindQueue, !c.AllowStale)
		if err != nil {
			return err
		}
		exists := func(it *adminclient.Resource) bool { return it.Metadata.UID == c.uid && !it.Status.Destroying }
		if slices.ContainsFunc(queues, exists) {
			return &wire.Error{Code: wire.NotReady, Detail: "A node reports a deletion that the registry does not confirm"}
		}
		return errQueueDeleted
	})
}

func (c *queueCopy) message(m client.Exported, body io.Reader) error {
	before := c.bar.Bytes.Load()
	m.Headers = c.dues.Resolve(m.Headers, m.Dead == "" && m.Delay == 0)
	if c.delayedBy != "" && c.skipped.leavesOut(c.delayedBy, m.Headers) {
		if _, err := io.Copy(io.Discard, body); err != nil {
			return err
		}
		c.bar.Bytes.Add(int64(m.Length))
		c.leftOut = append(c.leftOut, m.Offset)
	} else if err := c.writer.Message(m.Offset, m.Length, propertiesOf(&m), c.bar.Count(body)); err != nil {
		c.bar.Bytes.Store(before)
		return err
	}
	c.from, c.dead = m.Offset+1, c.dead || m.Dead != ""
	c.retry.progressed()
	return nil
}

// retrier repeats a read while its queue is unavailable.
type retrier struct {
	timeout time.Duration
	since   time.Time // of the first failure after the last progress
}

func (r *retrier) progressed() { r.since = time.Time{} }

// do calls read until it succeeds, fails for good, or has failed for the timeout.
func (r *retrier) do(ctx context.Context, read func() error) error {
	r.progressed()
	return adminclient.Poll(ctx, func() (bool, error) {
		err := read()
		if r.since.IsZero() {
			r.since = time.Now()
		}
		if err == nil || !unavailable(err) || time.Since(r.since) >= r.timeout {
			return true, err
		}
		return false, nil
	})
}

// unavailable reports whether a request may succeed once a leader or a connection is back.
func unavailable(err error) bool {
	return remote.NeedsReason(err) || errors.Is(err, os.ErrDeadlineExceeded) ||
		retry.Is(err, retry.LeaderMoved|retry.ForwardBroken|retry.NodeStops|retry.ConnectionLost|retry.Busy)
}
