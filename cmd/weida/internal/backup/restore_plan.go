package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/exit"
)

// restoreStep is what a restore does for one resource.
type restoreStep struct {
	manifest *adminclient.Manifest
	existing *adminclient.Resource // the resource in the cluster; nil until it exists
	queue    *archive.Queue        // nil for other kinds
	stored   uint64                // messages that an earlier run has stored
	bindings []control.Binding     // of an exchange: those to add
	copies   restoredCopies        // of a queue, once all queues exist
	progress *archive.Progress     // of a source, if the backup has it
	pool     *restoreStep          // of a queue that has one
	members  []*restoreStep        // of a pool: its queues
	notes    []string
	harms    []status.Harm // of its creation; they are among the notes
	// earlyFor is a queue that can get this one's dead letters before it is loaded, which happens only in a cycle.
	earlyFor *restoreStep
	inCycle  bool
	pauses   bool // see planPause
	// addsReaders says that a queue which has all its messages lacks named readers of the backup.
	addsReaders bool
}

func (s *restoreStep) name() string { return wording.Resource(s.manifest.Kind, s.manifest.Name) }

func (s *restoreStep) failed(err error) error { return fmt.Errorf("%s: %w", s.name(), err) }

func (s *restoreStep) note(format string, args ...any) {
	s.notes = append(s.notes, fmt.Sprintf(format, args...))
}

// spec returns the spec that the resource has after the restore.
func (s *restoreStep) spec() json.RawMessage {
	if s.existing != nil {
		return s.existing.Spec
	}
	return s.manifest.Spec
}

// left returns the number of messages that remain to be stored.
func (s *restoreStep) left() uint64 {
	if s.queue == nil {
		return 0
	}
	return s.queue.Messages - s.stored
}

// line describes a step that has not been executed.
func (s *restoreStep) line() Line {
	line := Line{Kind: s.manifest.Kind, Name: s.manifest.Name, Messages: s.left(), Notes: s.notes}
	if s.left() > 0 {
		line.Messages = realMessages(s.queue) - s.stored
	}
	line.Bindings = uint64(len(s.bindings))
	switch {
	case s.existing == nil:
		line.Result = "created"
	case s.left() > 0 || len(s.bindings) > 0 || s.addsReaders:
		line.Result = "loaded"
	default:
		line.Result = "unchanged"
	}
	return line
}

// restorePlanner checks a backup against a cluster. It changes nothing.
type restorePlanner struct {
	*restoreRun
	connectors []*adminclient.Resource
	nodes      map[string]bool // names and fingerprints of the members
	members    int             // that take replicas
	draining   int             // nodes, which take a minority of a new queue's replicas if the members are too few
	silent     map[string]bool // fingerprints of those of them that do not answer
	filled     map[string]bool // the queues that have messages in the backup
	tried      map[string]bool // the specs of pooled queues that have had a dry run
	resumed    bool            // a queue that was checked has messages from an earlier run
	bodyTaken  int64           // the largest body that the node is known to take, in bytes
}

// plan returns the steps of a restore: the pools and the queues first, and the connectors last. Its error lists every
// obstacle.
func (r *restoreRun) plan(ctx context.Context, b *archive.Backup) ([]*restoreStep, error) {
	r.format = b.Version
	r.existing = make(map[string]*adminclient.Resource)
	p := &restorePlanner{
		restoreRun: r, nodes: make(map[string]bool),
		silent: make(map[string]bool), filled: make(map[string]bool), tried: make(map[string]bool),
	}
	if err := p.survey(ctx); err != nil {
		return nil, err
	}
	r.skipServerNamed(b)
	r.skipHashBindings(b)
	if err := r.convert(ctx, b); err != nil {
		return nil, err
	}
	var steps, last []*restoreStep
	for _, q := range b.Queues {
		steps = append(steps, p.step(q.Resource, q))
		p.filled[q.Name] = q.Messages > 0
	}
	sortTargetsFirst(steps)
	steps = append(p.poolSteps(b.Resources, steps), steps...)
	for _, other := range b.Resources {
		switch s := p.step(other, nil); {
		case s.manifest.Kind == control.KindPool:
		case kinds.Of(s.manifest.Kind).RestoredLast:
			last = append(last, s)
		default:
			steps = append(steps, s)
		}
	}
	steps, err := p.review(ctx, append(steps, last...))
	if err != nil {
		return nil, err
	}
	var obstacles []error
	for _, s := range steps {
		err := cmp.Or(p.check(ctx, s), p.alignMembers(s))
		if err == nil && s.delays() && s.left() > 0 {
			err = p.checkRepeats(ctx, s, b)
		}
		if err != nil && (ctx.Err() != nil || exit.Status(err) == exit.Unreachable) {
			return nil, s.failed(err)
		}
		if err != nil {
			obstacles = append(obstacles, s.failed(err))
		}
	}
	if len(obstacles) == 0 {
		obstacles = p.checkTogether(steps)
	}
	if err := p.checkBindings(steps); err != nil {
		obstacles = append(obstacles, err)
	}
	if len(obstacles) > 0 {
		return nil, exit.With(exit.Refused, errors.Join(obstacles...))
	}
	p.noteSetters(steps)
	p.notePolicies(steps)
	return steps, nil
}

// survey reads the cluster's resources and members.
func (p *restorePlanner) survey(ctx context.Context) error {
	for _, k := range kinds.Applied {
		items, err := listCurrent(ctx, p.api, k.Kind, true)
		if err != nil {
			return err
		}
		for _, it := range items {
			p.existing[wording.Resource(k.Kind, it.Metadata.Name)] = it
		}
		if k.Kind == control.KindConnector {
			p.connectors = items
		}
		p.quotas = p.quotas || (k.Kind == control.KindQuota && len(items) > 0)
	}
	cluster, err := p.api.SettledCluster(ctx)
	if err != nil {
		return err
	}
	p.version = cluster.ClusterVersion.Current
	for _, n := range cluster.Nodes {
		p.nodes[n.Metadata.Name], p.nodes[n.Spec.Fingerprint] = true, true
		if n.Status.State == control.NodeDraining && n.Live != nil && n.Live.Reached {
			p.draining++
		}
		if n.Status.State != control.NodeMember {
			continue
		}
		if p.members++; n.Live != nil && !n.Live.Reached {
			p.silent[n.Spec.Fingerprint] = true
		}
	}
	return nil
}

func (p *restorePlanner) step(r archive.Resource, q *archive.Queue) *restoreStep {
	m := &adminclient.Manifest{Kind: control.Kind(r.Kind), Name: r.Name, Spec: r.Spec}
	hasSetter := kinds.Of(m.Kind).HasSetter && (m.Kind != control.KindExchange || r.SetBy != "")
	if hasSetter {
		m.SetBy = &r.SetBy
	}
	s := &restoreStep{manifest: m, existing: p.existing[wording.Resource(m.Kind, m.Name)], queue: q, progress: r.Progress}
	for _, b := range r.Bindings {
		s.bindings = append(s.bindings, control.Binding(b))
	}
	return s
}

// check returns why a step cannot be executed.
func (p *restorePlanner) check(ctx context.Context, s *restoreStep) (err error) {
	switch {
	case !kinds.Of(s.manifest.Kind).HasManifests():
		return errors.New("this build does not know its kind; use the version of weida that took the backup")
	case s.manifest.Kind == control.KindExchange:
		return p.checkExchange(ctx, s)
	case s.existing != nil && s.existing.Metadata.DeletionTimestamp != 0:
		return errors.New("it is being deleted; wait until it is gone")
	case s.existing != nil && s.queue != nil && adminclient.As[control.Queue](s.existing).Spec.IsExclusive():
		return errors.New("an exclusive queue has its name; close the connection that owns it")
	case s.awaitsLifetime(), s.holdsReaders():
		err = p.planDefaults(s)
	case s.existing != nil && !bytes.Equal(s.existing.Spec, s.manifest.Spec) && !p.adaptedBefore(s):
		s.note("it exists with another spec, which is kept")
	case s.existing != nil:
	default:
		err = cmp.Or(p.planDefaults(s), p.fit(s))
	}
	if err == nil && s.existing == nil && s.delays() { // only a restore may give a user's queue such a name
		s.manifest.Spec, err = withRestoring(s.manifest.Spec, true)
	}
	if err == nil && s.existing == nil {
		if m := p.trial(s); m != nil {
			_, err = p.api.Create(ctx, m, adminclient.ChangeOptions{DryRun: true, IgnoreQuotas: p.quotas})
		}
	}
	if err == nil {
		err = p.checkInterrupted(ctx, s)
	}
	if err == nil && s.left() > 0 {
		err = p.checkMessages(ctx, s)
	}
	if err == nil {
		err = p.planReaders(ctx, s)
	}
	p.planPause(s)
	return err
}

// fit checks that the cluster can place the resource of a step. With --adapt it changes the spec instead of failing.
func (p *restorePlanner) fit(s *restoreStep) error {
	switch {
	case s.queue != nil:
		return changeSpec(s, p.fitQueue)
	case s.manifest.Kind == control.KindPool:
		return changeSpec(s, p.fitPool)
	case s.manifest.Kind == control.KindConnector:
		return changeSpec(s, p.fitConnector)
	}
	return nil
}

// adaptedBefore reports whether an existing resource has the spec with which --adapt would create it.
func (p *restorePlanner) adaptedBefore(s *restoreStep) bool {
	adapted := *s.manifest
	err := p.fit(&restoreStep{manifest: &adapted, queue: s.queue, progress: s.progress})
	return err == nil && bytes.Equal(s.existing.Spec, adapted.Spec)
}

// changeSpec lets fit change the spec of a step. A spec that needs no change stays as the backup has it.
func changeSpec[Spec any](s *restoreStep, fit func(*restoreStep, *Spec) (changed bool, err error)) error {
	var spec Spec
	if err := json.Unmarshal(s.manifest.Spec, &spec); err != nil {
		return err
	}
	changed, err := fit(s, &spec)
	if changed && err == nil {
		s.manifest.Spec, err = json.Marshal(spec)
	}
	return err
}

// nodesFor returns how many nodes can take one of a new queue's replicas.
func (p *restorePlanner) nodesFor(replicas int) int {
	if replicas > p.members && 2*p.members > replicas {
		return p.members + p.draining
	}
	return p.members
}

// fitQueue checks that the cluster can place a queue. With --adapt it changes the spec instead of failing.
func (p *restorePlanner) fitQueue(s *restoreStep, spec *control.QueueSpec) (changed bool, err error) {
	if spec.Pool == "" && spec.Replicas > p.nodesFor(spec.Replicas) {
		if !p.Adapt {
			return false, fmt.Errorf("it has %d replicas, and the cluster has %s to place them on; add or undrain "+
				"nodes, or pass --adapt to create it with fewer replicas", spec.Replicas,
				wording.Amount(uint64(p.members), "node"))
		}
		fewer := 1
		if p.members > 2 { // two replicas are not allowed
			fewer = p.members
		}
		s.note("spec.replicas is %d instead of %d", fewer, spec.Replicas)
		p.wantReplicas(s, spec.Replicas)
		spec.Replicas, changed = fewer, true
	}
	pins := append(slices.Clone(spec.Placement.Nodes), spec.Placement.PreferredLeader)
	switch i := slices.IndexFunc(pins, p.lacks); {
	case i >= 0 && !p.Adapt:
		return false, unknownPin(pins[i])
	case i >= 0 || changed && slices.Max(pins) != "":
		s.note("spec.placement is dropped")
		spec.Placement, changed = control.PlacementSpec{}, true
	}
	return limitSubscriberWait(s, &spec.Lifetime) || changed, nil
}

// fitConnector is fitQueue for a connector.
func (p *restorePlanner) fitConnector(s *restoreStep, spec *control.ConnectorSpec) (changed bool, err error) {
	switch toBroker := spec.Protocol != connector.Protocol; {
	case p.readsByPosition(spec, s.progress):
		holdSource(s, spec)
		changed = true
	case toBroker && spec.Direction == "source":
		s.note("a restored source starts as a new one, and takes messages from the other broker; --skip-connectors " +
			"leaves it out")
	case toBroker:
		s.note("a restored sink sends the restored messages to the other broker; --skip-connectors leaves it out")
	}
	for _, key := range []string{"passwordFile", "tokenFile", "caFile", "certFile", "keyFile"} {
		if file := spec.Policy[key]; file != "" {
			s.note("its %s %s is not in the backup; put it in the node's connectors.dir", key, wording.Word(file))
		}
	}
	node := spec.Policy["node"]
	if !p.lacks(node) {
		return changed, nil
	}
	if !p.Adapt {
		return false, unknownPin(node)
	}
	s.note("spec.policy.node is dropped")
	delete(spec.Policy, "node")
	return true, nil
}

func (p *restorePlanner) lacks(node string) bool { return node != "" && !p.nodes[node] }

func unknownPin(node string) error {
	return fmt.Errorf("it is pinned to node %q, which the cluster does not have; pass --adapt to drop the pin", node)
}

// checkMessages checks that a queue can take its messages, and finds out how many it has from an earlier run.
func (p *restorePlanner) checkMessages(ctx context.Context, s *restoreStep) error {
	var held, heldBytes uint64
	if s.existing != nil {
		inv, err := p.progress(ctx, s)
		if err != nil {
			return err
		}
		for _, some := range inv.Offsets {
			held += some.Count
		}
		heldBytes = inv.Bytes + held*control.MessageOverhead
		switch {
		case s.stored > 0:
			p.resumed = true
			all := realMessages(s.queue)
			s.note("an earlier run has stored %d of its %s", min(s.stored, all), wording.Amount(all, "message"))
		case held > 0 && s.inCycle && p.resumed:
			s.note("it holds %s, which may be dead letters from an earlier run", wording.Amount(held, "message"))
		case held > 0:
			return fmt.Errorf("it holds %s already; purge or delete it, or leave it out with --skip-queue",
				wording.Amount(held, "message"))
		}
	}
	if s.left() == 0 {
		return p.checkProducer(ctx, s)
	}
	for _, c := range p.connectors {
		if connectorQueue(c.Spec) == s.queue.Name {
			return fmt.Errorf("connector/%s would move its messages before the restore is complete; delete the connector, "+
				"and apply it again afterwards unless the backup has it", c.Metadata.Name)
		}
	}
	if err := p.checkSources(ctx, s); err != nil {
		return err
	}
	var spec control.QueueSpec
	if err := json.Unmarshal(s.spec(), &spec); err != nil {
		return err
	}
	if err := p.checkLimits(s, spec.Limits, held, heldBytes); err != nil {
		return err
	}
	p.noteProperties(s)
	if err := p.checkHistory(ctx, s, &spec); err != nil {
		return err
	}
	if p.DryRun { // a real run waits for the nodes
		if err := p.checkReplicasAnswer(s, max(spec.Replicas, 1)); err != nil {
			return err
		}
	}
	return p.checkNodeLimit(ctx, s)
}

// checkProducer checks that a queue which has all its messages can confirm the last one again.
func (p *restorePlanner) checkProducer(ctx context.Context, s *restoreStep) error {
	ids, err := p.api.Users(ctx, s.queue.Name, status.Producers)
	if err == nil && !slices.ContainsFunc(ids, func(u adminclient.User) bool { return u.ID == p.producerOf(s) }) {
		return errProducerEnded
	}
	return err
}

// progress reads from the queue how many messages earlier runs have stored, and sets s.stored.
func (r *restoreRun) progress(ctx context.Context, s *restoreStep) (inv client.Inventory, err error) {
	retry := retrier{timeout: r.Timeout}
	err = retry.do(ctx, func() (err error) {
		inv, err = r.client.Inventory(ctx, s.queue.Name, client.InventoryOptions{
			UID: s.existing.Metadata.UID, Producer: r.producerOf(s),
		})
		return err
	})
	switch {
	case err != nil:
		return inv, err
	case inv.Missing != inv.Next:
		return inv, fmt.Errorf("an earlier run stored later messages after message %d was refused; to keep the order, "+
			"delete the queue and restore again", inv.Missing)
	case inv.Next-1 > s.queue.Messages:
		return inv, fmt.Errorf("another program has published as producer %q; delete the queue and restore again",
			r.producerOf(s))
	}
	s.stored = inv.Next - 1
	return inv, nil
}

// checkLimits checks the remaining messages against the limits of a queue that holds some already.
func (p *restorePlanner) checkLimits(s *restoreStep, limits control.QueueLimits, held, heldBytes uint64) (err error) {
	messages, bytes := s.left(), uint64(0)
	if limits.Bytes > 0 || limits.Messages > 0 && s.queue.Settled > 0 { // counting reads that part of the file again
		if messages, bytes, err = p.backlogLeft(s); err != nil {
			return err
		}
	}
	for _, l := range []struct {
		field       string
		limit, need uint64
	}{
		{"messages", limits.Messages, held + messages},
		{"bytes", limits.Bytes, heldBytes + bytes},
		{"messageBytes", limits.MessageBytes, uint64(s.queue.Largest)},
	} {
		if l.limit > 0 && l.need > l.limit {
			return fmt.Errorf("spec.limits.%s is %d, and the backup needs %d; apply the queue with a higher limit first, "+
				"and raise a policy that sets it", l.field, l.limit, l.need)
		}
	}
	return nil
}

// checkNodeLimit checks the largest body against the node's messageMax. A node refuses a spec whose messageBytes is
// above that, so a dry run of such a spec tells.
func (p *restorePlanner) checkNodeLimit(ctx context.Context, s *restoreStep) error {
	if s.queue.Largest <= p.bodyTaken {
		return nil
	}
	probe := *s.manifest
	spec := control.QueueSpec{Limits: control.QueueLimits{MessageBytes: uint64(s.queue.Largest)}}
	if s.existing != nil {
		spec.Pool = adminclient.PoolOf(s.existing.Spec)
	}
	probe.Spec = adminclient.NewManifest(probe.Kind, probe.Name, spec).Spec
	_, err := p.api.Apply(ctx, &probe, adminclient.ChangeOptions{DryRun: true})
	if refused, ok := errors.AsType[*adminclient.Error](err); ok {
		if refused.Field != "spec.limits.messageBytes" {
			return nil // the rest of the probe's spec does not matter
		}
		return fmt.Errorf("its largest message has %d bytes, more than the node takes; raise messageMax in the node files",
			s.queue.Largest)
	}
	if err == nil {
		p.bodyTaken = s.queue.Largest
	}
	return err
}

// checkTogether returns the obstacles that the dry run of a single resource cannot find, because they depend on the
// resources that are created before it: a full registry, and the rules for dead-letter queues.
func (p *restorePlanner) checkTogether(steps []*restoreStep) (obstacles []error) {
	registry := control.NewState()
	registry.Apply(1, control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	create := func(kind control.Kind, name string, spec json.RawMessage, taken *control.TakenDefaults) *control.Error {
		m := control.Mutation{Verb: control.Create, Kind: kind, Name: name, At: 1, IgnoreQuotas: true}
		if taken != nil && kind == control.KindQueue {
			m.Defaults = &control.TakeDefaults{Restored: taken}
		}
		if kinds.DecodeSpec(&m, spec) != nil {
			return nil // the node has accepted a spec that this build cannot read
		}
		return registry.Apply(registry.Version()+1, control.Command{Mutation: &m}).Err
	}
	for _, key := range slices.Sorted(maps.Keys(p.existing)) {
		it := p.existing[key]
		_ = create(it.Kind, it.Metadata.Name, it.Spec, it.Status.Defaults) // one that is being deleted may break a rule
	}
	isDefinition := func(s *restoreStep) bool { return s.manifest.Kind == control.KindDefinition }
	definitions := slices.DeleteFunc(slices.Clone(steps), func(s *restoreStep) bool { return !isDefinition(s) })
	for _, s := range append(definitions, slices.DeleteFunc(slices.Clone(steps), isDefinition)...) { // as execute does
		if s.existing != nil {
			continue
		}
		if err := create(s.manifest.Kind, s.manifest.Name, s.manifest.Spec, s.manifest.RestoredDefaults); err != nil {
			obstacles = append(obstacles, s.failed(errors.New(err.Message)))
		}
	}
	return obstacles
}

// noteSetters notes the dead-letter queues and connectors that will wait, because the client that set them is missing.
func (p *restorePlanner) noteSetters(steps []*restoreStep) {
	restored := make(map[string]bool)
	for _, s := range steps {
		restored[s.name()] = true
	}
	for _, s := range steps {
		name := s.manifest.SetBy
		if name == nil || *name == "" || s.existing != nil {
			continue
		}
		if client := wording.Resource(control.KindClient, *name); p.existing[client] == nil && !restored[client] {
			what := "it"
			if s.queue != nil {
				what = "its dead-letter queue"
			}
			s.note("%s was set by %s, which is missing; apply it again to let it move messages", what, wording.Printable(client))
		}
	}
}

// checkReplicasAnswer returns why a queue's messages could not get the evidence that the restore asks for.
func (p *restorePlanner) checkReplicasAnswer(s *restoreStep, replicas int) error {
	answering := min(p.nodesFor(replicas)-len(p.silent), replicas)
	group := s.existing
	if group == nil && s.pool != nil {
		group = s.pool.existing
	}
	if group != nil {
		answering = replicas
		for _, r := range group.Status.Placement {
			if p.silent[r.Node] {
				answering--
			}
		}
	}
	switch {
	case answering >= replicas || p.Majority && group != nil && answering > replicas/2:
		return nil
	case group != nil && answering > replicas/2:
		return errors.New("the node of a replica does not answer; bring it back, or pass --majority")
	}
	return fmt.Errorf("it has %s, and only %d can be on nodes that answer; bring the nodes back",
		wording.Amount(uint64(replicas), "replica"), answering)
}
