package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/lists"
)

// RestoreOptions are the choices of a restore.
type RestoreOptions struct {
	Selection      Selection
	SkipConnectors bool
	SkipClients    bool
	SkipExchanges  bool
	SkipHistory    bool
	Yes            bool          // go on although a restored policy destroys or weakens something in a queue that exists
	Revive         bool          // restore the clients and issuers that the cluster has revoked too
	NoFinish       bool          // a cluster that replaces a lost one goes on refusing applications
	DryRun         bool          // verify the file and check the cluster
	VerifyOnly     bool          // verify the file
	Adapt          bool          // lower replica counts to fit the cluster, drop unknown pins, accept a weaker pool
	Majority       bool          // wait for a majority of each queue's replicas instead of all
	Timeout        time.Duration // how long a queue may be unavailable
}

// restoreRun is one restore.
type restoreRun struct {
	RestoreOptions
	api      *adminclient.Client
	client   *client.Client
	producer string                           // the id under which the messages are published
	version  uint32                           // the cluster version
	format   uint32                           // the version of the file
	existing map[string]*adminclient.Resource // before the restore, by KIND/NAME
	listed   map[uint64]*adminclient.Resource // the queues as awaitReady last saw them, by uid
	quotas   bool                             // the cluster has a quota, which must not refuse the restore
	skipped  []Line                           // the resources that the plan leaves out
	filtered []*archive.Queue                 // the queues of delayed exchanges that lack the messages for skipped queues
}

// Restore loads a backup file into a cluster. It verifies the file and checks the cluster before it changes
// anything. A second run continues an interrupted one.
func Restore(ctx context.Context, cluster remote.Cluster, path string, o RestoreOptions) (*Report, error) {
	r := &restoreRun{RestoreOptions: o}
	unchanged := func(err error) error { return restoreFailure(ctx, wording.AsRead(err), "nothing was changed") }
	file, err := openVerified(ctx, path)
	if err != nil {
		return nil, unchanged(err)
	}
	defer func() { _ = file.Close() }() // read only
	if err := r.choose(file.contents); err != nil {
		return nil, unchanged(err)
	}
	report := newBackupReport(path, file.contents.Header)
	path = inputName(path)
	taken := file.contents.Created.Format(time.RFC3339)
	if r.VerifyOnly {
		listContents(report, file.contents)
		report.Summary = fmt.Sprintf("%s is intact, taken at %s", path, taken)
		return report, nil
	}
	if r.api, err = cluster.Admin(); err != nil {
		return nil, unchanged(err)
	}
	if r.client, err = cluster.Dial(ctx); err != nil {
		return nil, unchanged(err)
	}
	defer r.client.Close()
	r.producer = "restore-" + file.contents.ID
	steps, err := r.plan(ctx, file.contents)
	if err != nil {
		return nil, unchanged(err)
	}
	for _, s := range steps {
		report.add(s.line())
	}
	report.Resources = append(report.Resources, r.skipped...)
	if report.DryRun = r.DryRun; r.DryRun {
		report.Summary = fmt.Sprintf("dry run, nothing was changed; %s is intact and would load", path)
		return report, nil
	}
	if err := r.consent(steps); err != nil {
		return nil, err
	}
	if err = r.remember(ctx, file.contents.Revoked); err == nil {
		err = r.execute(ctx, steps)
	}
	if err == nil {
		err = r.finish(ctx, file.contents.AMQPSince, report)
	}
	if err != nil {
		return nil, restoreFailure(ctx, err, "the restore is incomplete; run it again to continue without duplicates")
	}
	for i, s := range steps {
		report.Resources[i].Notes = s.notes // the loading has added some
	}
	report.Summary = fmt.Sprintf("restored %s, taken at %s", path, taken)
	return report, nil
}

func restoreFailure(ctx context.Context, err error, state string) error {
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return fmt.Errorf("%w\n%s", err, state)
}

// choose removes from b what the flags leave out.
func (r *restoreRun) choose(b *archive.Backup) error {
	var names []string
	queues, others := b.Queues, b.Resources
	b.Queues, b.Resources = nil, nil
	routes, pools := newSkippedRoutes(r.Selection, others), make(map[string]bool)
	for _, q := range queues {
		names = append(names, q.Name)
		takes := r.Selection.takes(q.Resource)
		if specOf[control.QueueSpec](q.Spec).Delays {
			var err error
			if takes, err = r.takesDelays(q, routes); err != nil {
				return err
			}
		}
		if takes {
			b.Queues = append(b.Queues, q)
			pools[adminclient.PoolOf(q.Spec)] = true
		}
	}
	for i := 0; r.SkipHistory && i < len(b.Queues); i++ {
		if err := b.Queues[i].SkipHistory(); err != nil {
			return err
		}
	}
	for _, other := range others {
		kind := control.Kind(other.Kind)
		skipped := r.SkipConnectors && kind == control.KindConnector || r.SkipClients && kind == control.KindClient
		taken := r.Selection.takes(other) || (kind == control.KindPool && pools[other.Name])
		if kind == control.KindExchange {
			taken = !r.SkipExchanges && r.Selection.narrow(&other)
		}
		if taken && !skipped {
			b.Resources = append(b.Resources, other)
		}
	}
	return r.Selection.check(names, "the backup")
}

func listContents(report *Report, b *archive.Backup) {
	for _, q := range b.Queues {
		report.add(Line{Kind: control.KindQueue, Name: q.Name, Result: "verified", Messages: realMessages(q)})
	}
	for _, other := range b.Resources {
		report.add(Line{
			Kind: control.Kind(other.Kind), Name: other.Name, Result: "verified", Bindings: uint64(len(other.Bindings)),
		})
	}
}

// execute creates the pools, the definitions and the queues, loads the messages, and then creates the other resources.
// Connectors come after the bindings, because a source may publish to an exchange at once.
func (r *restoreRun) execute(ctx context.Context, steps []*restoreStep) error {
	var records, queues, others, last []*restoreStep
	var total uint64
	ctx = withInput(ctx, steps)
	late := r.latePolicies(steps)
	for _, s := range steps {
		switch {
		case slices.Contains(late, s):
		case s.queue != nil:
			queues, total = append(queues, s), total+s.queue.Bytes
		case s.manifest.Kind == control.KindDefinition, s.manifest.Kind == control.KindPool:
			records = append(records, s)
		case kinds.Of(s.manifest.Kind).RestoredLast:
			last = append(last, s)
		default:
			others = append(others, s)
		}
	}
	expiring, err := postponeExpiry(queues)
	if err != nil {
		return err
	}
	if err := r.holdReaders(ctx, queues); err != nil {
		return err
	}
	if err := r.create(ctx, append(records, queues...)); err != nil {
		return err
	}
	held := make(holds)
	defer held.abandon(ctx)
	if err := r.loadAll(ctx, queues, total, held); err != nil {
		return err
	}
	if err := r.holdLiveQueues(ctx, others, held); err != nil {
		return err
	}
	if err := r.create(ctx, others); err != nil {
		return err
	}
	if err := r.bind(ctx, others, late); err != nil {
		return err
	}
	if err := r.create(ctx, last); err != nil {
		return err
	}
	if err := r.releaseDelays(ctx, queues); err != nil {
		return err
	}
	for _, m := range expiring {
		// This is the lifetime that the queue has in the backup.
		if _, err := r.api.Apply(adminclient.WithConsent(ctx), m, adminclient.ChangeOptions{}); err != nil {
			return fmt.Errorf("%s: %w", wording.Resource(m.Kind, m.Name), err)
		}
	}
	return nil
}

// awaitsLifetime reports whether an interrupted restore has left a queue with LoadingLifetime.
func (s *restoreStep) awaitsLifetime() bool {
	return s.queue != nil && s.existing != nil &&
		specOf[control.QueueSpec](s.existing.Spec).Lifetime == control.LoadingLifetime
}

// postponeExpiry gives LoadingLifetime to the new queues that need it. It returns the manifests that give them, and
// those of an interrupted restore, their own.
func postponeExpiry(queues []*restoreStep) (expiring []*adminclient.Manifest, _ error) {
	for _, s := range queues {
		own, final := specOf[control.QueueSpec](s.manifest.Spec).Lifetime, *s.manifest
		var err error
		switch {
		case s.delays(): // it does not expire while it is restored, or has messages
			continue
		case s.awaitsLifetime():
			final.Spec, err = withLifetime(s.existing.Spec, own)
		case s.existing == nil && own.Expires != 0 && own.Expires < subscriberWait:
			s.manifest.Spec, err = withLifetime(s.manifest.Spec, control.LoadingLifetime)
		default:
			continue
		}
		if err != nil {
			return nil, s.failed(err)
		}
		final.Spec = withoutReplicas(final.Spec)
		expiring = append(expiring, &final)
	}
	return expiring, nil
}

func withLifetime(text json.RawMessage, l control.Lifetime) (json.RawMessage, error) {
	var spec control.QueueSpec
	if err := json.Unmarshal(text, &spec); err != nil {
		return nil, err
	}
	spec.Lifetime = l
	return json.Marshal(spec)
}

// loadAll loads the messages of the queues. In a cycle, a queue holds its dead letters until its dead-letter queue is
// loaded. They would come between the restored messages there, and take their room. A queue whose dead letters have
// reached some targets holds them too, because a part of the bindings could make them seem finished.
func (r *restoreRun) loadAll(ctx context.Context, queues []*restoreStep, bytes uint64, held holds) error {
	progress := terminal.NewBar("restore", int64(bytes))
	defer progress.Done()
	for _, s := range queues {
		s.copies = r.copiesOf(s, queues)
		if len(s.copies) > 0 || s.earlyFor != nil && s.earlyFor.left() > 0 {
			h, err := beginHold(ctx, r.api, s.existing, r.Timeout)
			if err != nil {
				return s.failed(err)
			}
			held[s.manifest.Name] = h
		}
		if err := r.pause(ctx, s); err != nil {
			return s.failed(err)
		}
		if err := r.load(ctx, s, progress); err != nil {
			return s.failed(err)
		}
		if err := r.finishHistory(ctx, s); err != nil {
			return s.failed(err)
		}
		if s.delays() {
			continue
		}
		if err := r.admitReaders(ctx, s); err != nil {
			return s.failed(err)
		}
	}
	return nil
}

// create creates the resources that do not exist. Each creation waits for a flush, so a long list of queues is sent in
// parallel batches.
func (r *restoreRun) create(ctx context.Context, steps []*restoreStep) error {
	steps = lists.Filter(steps, func(s *restoreStep) bool { return s.existing == nil })
	for sent := 0; sent < len(steps); {
		batch := steps[sent:][:batchSize(steps, sent)]
		sent += len(batch)
		errs := make([]error, len(batch))
		var all sync.WaitGroup
		for i, s := range batch {
			all.Go(func() { errs[i] = r.createOne(ctx, s) })
		}
		all.Wait()
		for i, err := range errs {
			if len(batch) > 1 && adminclient.HasCode(err, wire.NotCommitted) { // the node was busy
				err = r.createOne(ctx, batch[i])
			}
			if err != nil {
				return batch[i].failed(err)
			}
		}
	}
	return nil
}

// batchSize returns how many steps from the index from can be created in parallel. A batch has only queues, and none
// together with its dead-letter queue.
func batchSize(steps []*restoreStep, from int) int {
	if from < adminclient.ParallelMax {
		return 1
	}
	next, names := steps[from:min(from+adminclient.ParallelMax, len(steps))], make(map[string]bool)
	for n, s := range next {
		if s.queue == nil || names[policyOf(s.manifest.Spec).DeadLetterQueue] {
			return max(n, 1)
		}
		names[s.manifest.Name] = true
	}
	return len(next)
}

func (r *restoreRun) createOne(ctx context.Context, s *restoreStep) (err error) {
	o := adminclient.ChangeOptions{IgnoreQuotas: r.ignoresQuotas(s)}
	if len(s.harms) > 0 {
		ctx = adminclient.WithConsent(ctx)
	}
	s.existing, err = r.api.Create(ctx, s.manifest, o)
	local := s.manifest.Name[strings.LastIndexByte(s.manifest.Name, '/')+1:]
	if err != nil && s.manifest.Kind == control.KindExchange && rabbitspec.StandardType(local) != "" {
		s.existing, err = r.api.Apply(ctx, s.manifest, o) // a restored policy may have made the cluster store it
	}
	return err
}
