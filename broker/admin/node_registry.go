package admin

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/registry"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/endpoint"
)

// Registry implements Node.
func (o *Operations) Registry() status.Registry { return o.withQuotaBytes(o.registry.Copy()) }

// RegistryOfName implements Node.
func (o *Operations) RegistryOfName(name string) (reg status.Registry) {
	o.registry.Read(func(s *control.State) { reg = status.RegistryOfName(s, name) })
	return o.withQuotaBytes(reg)
}

// Moved implements Node.
func (o *Operations) Moved() <-chan struct{} { return o.registry.Changed() }

// Done implements Node.
func (o *Operations) Done() <-chan struct{} { return o.c.Clients.Context().Done() }

// Nodes implements Node.
func (o *Operations) Nodes() (nodes []control.Node) {
	o.registry.Read(func(s *control.State) { nodes = s.Nodes() })
	return nodes
}

// CatchUp implements Node.
func (o *Operations) CatchUp(ctx context.Context) bool { return o.cluster.CatchUp(ctx) }

// Changes implements Node.
func (o *Operations) Changes(after uint64, most int) (page status.Changes) {
	o.registry.Read(func(s *control.State) {
		list, held := s.Changes(after, most)
		page = status.Changes{UpTo: s.Version(), Gone: !held}
		for _, c := range list {
			change := status.Change{
				Version: c.Version, Type: status.EventType(c.Event), Kind: c.Kind, Object: kinds.InChange(&c),
			}
			page.List = append(page.List, change)
		}
		if len(list) >= most {
			page.UpTo = list[len(list)-1].Version // there may be more
		}
	})
	return page
}

// withQuotaBytes adds the bytes to the quotas of a copy of the registry, whose lists are shared.
func (o *Operations) withQuotaBytes(r status.Registry) status.Registry {
	r.Quotas = slices.Clone(r.Quotas)
	for i := range r.Quotas {
		q := &r.Quotas[i]
		used := *q.Status.Used
		used.Bytes = o.cluster.Quotas.Bytes(q.Metadata.UID)
		q.Status.Used = &used
	}
	return r
}

// catchUpTimeout is how long the answer to a change waits for this node's own copy of the registry.
const catchUpTimeout = 2 * time.Second

// timeOf returns the time of a mutation. A repeated deletion is never earlier than the first, because that would cut
// its drain short.
func (o *Operations) timeOf(m *control.Mutation) int64 {
	at := o.cluster.Clocks.Latest().UnixMilli()
	if m.Verb == control.Delete && m.Kind == control.KindQueue {
		k, _ := o.registry.Queue(m.Name)
		return max(at, k.Metadata.DeletionTimestamp)
	}
	return at
}

// Try implements Node.
func (o *Operations) Try(m control.Mutation) control.Result {
	m.At = o.timeOf(&m)
	if err := validate(&m, &o.c); err != nil {
		return control.Result{Err: err}
	}
	if err := checkClientKey(&m, o.c.Trust); err != nil {
		return control.Result{Err: err}
	}
	return o.registry.Try(m)
}

// AwaitNodes implements Node.
func (o *Operations) AwaitNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registry.LeaderTimeout)
	defer cancel()
	if o.registry.Await(ctx, func(s *control.State) bool { return len(s.Nodes()) > 0 }) != nil {
		return registry.NotCommitted("The nodes of this cluster have not found each other yet: a majority of them must " +
			"be up for the cluster to start")
	}
	return nil
}

// Mutate implements Node.
func (o *Operations) Mutate(ctx context.Context, m control.Mutation) (control.Result, error) {
	if m.Verb == control.Delete && m.Kind == control.KindQueue {
		o.cluster.AwaitClocks(ctx)
	}
	m.At = o.timeOf(&m)
	if err := validate(&m, &o.c); err != nil {
		return control.Result{Err: err}, nil
	}
	if err := m.Validate(); err != nil { // it may be too large for the control log, and needs no majority to be refused
		return control.Result{Err: err}, nil
	}
	// A change that came before the bootstrap entry would found a cluster of this node alone.
	wait, cancel := context.WithTimeout(ctx, registry.LeaderTimeout)
	defer cancel()
	if err := o.AwaitNodes(wait); err != nil {
		return control.Result{}, err
	}
	if err := o.admitClient(wait, &m); err != nil {
		return control.Result{Err: err}, nil
	}
	res, err := o.Commit(ctx, control.Command{Mutation: &m})
	if k := res.Queue; err == nil && k != nil && k.Metadata.DeletionTimestamp != 0 {
		// Once the deletion is answered the queue must refuse messages, even before the reconciler runs.
		if q := o.cluster.Queues.Of(k); q != nil {
			q.StopAdmission()
		}
	}
	if res.Client != nil {
		o.c.Access.Reload() // once the change is answered, this node must decide by it
	}
	return res, err
}

// Commit proposes a command. It then waits briefly for this node's copy of the registry, so that the caller reads its
// own write; after a change of an exchange or of defaults, also for the other nodes. The command is committed even if
// that wait ends early.
func (o *Operations) Commit(ctx context.Context, c control.Command) (control.Result, error) {
	res, err := o.registry.Propose(ctx, c)
	if err != nil {
		return res, err
	}
	kind, meta := kinds.OfResult(&res)
	version := meta.ResourceVersion
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := o.registry.AwaitIndex(ctx, version); err != nil {
		o.c.Log.Debug("this node's registry lacks a change that was answered", "version", version, "err", err)
	}
	if kind.Rule && res.Err == nil {
		o.c.Routers.AwaitOthers(ctx, version)
	}
	return res, nil
}

// validate makes the checks that package control cannot. It refuses an invalid fingerprint or address, a connector
// that could never run, and a queue that allows larger messages than this node.
func validate(m *control.Mutation, c *Parts) *control.Error {
	invalid := func(field, message string) *control.Error {
		return &control.Error{Reason: control.Invalid, Kind: m.Kind, Name: m.Name, Field: field, Message: message}
	}
	if m.Node != nil {
		if _, err := endpoint.ParseFingerprint(m.Node.Fingerprint); err != nil {
			return invalid("spec.fingerprint", err.Error())
		}
		if a := m.Node.Address; a != "" && !cluster.Dialable(a) {
			return invalid("spec.address", fmt.Sprintf("%.80q is not a HOST:PORT that other nodes can dial", a))
		}
	}
	var bad *connector.SpecError
	if m.Connector != nil && errors.As(checkConnector(m.Connector, c.Drivers), &bad) {
		return invalid(bad.Field, bad.Field+" "+bad.Why)
	}
	if m.Queue != nil && m.Queue.Limits.MessageBytes > uint64(c.MessageMax) {
		return invalid("spec.limits.messageBytes", fmt.Sprintf("%d: this node takes messages of at most %d bytes "+
			"(messageMax in its node file)", m.Queue.Limits.MessageBytes, c.MessageMax))
	}
	if d := m.QueueDefaults; d != nil && d.Queue.Limits.MessageBytes > uint64(c.MessageMax) {
		return invalid("spec.queue.limits.messageBytes", fmt.Sprintf("spec.queue.limits.messageBytes %d: this node takes "+
			"messages of at most %d bytes (messageMax in its node file)", d.Queue.Limits.MessageBytes, c.MessageMax))
	}
	if d := m.QueueDefaults; d != nil && d.Stream.Limits.MessageBytes > uint64(c.MessageMax) {
		return invalid("spec.stream.limits.messageBytes", fmt.Sprintf("spec.stream.limits.messageBytes %d: this node takes "+
			"messages of at most %d bytes (messageMax in its node file)", d.Stream.Limits.MessageBytes, c.MessageMax))
	}
	return nil
}

// admitClient returns why a mutation must not be proposed, or nil. The cluster may be about to raise its version, so
// admitClient waits for that until ctx ends.
func (o *Operations) admitClient(ctx context.Context, m *control.Mutation) *control.Error {
	if err := checkClientKey(m, o.c.Trust); err != nil {
		return err
	}
	var tooEarly *control.Error
	_ = o.registry.Await(ctx, func(s *control.State) bool { // tooEarly says why the wait failed
		tooEarly = m.CheckVersion(s.ClusterVersion())
		return tooEarly == nil
	})
	return tooEarly
}

// checkClientKey refuses a client's fingerprint that is malformed or in the trust list. That list takes precedence,
// so the client's permissions would not limit such a key, and its deletion would not revoke it.
func checkClientKey(m *control.Mutation, trust *endpoint.Trust) *control.Error {
	if m.Client == nil || m.Client.Fingerprint == "" {
		return nil
	}
	key, err := endpoint.ParseFingerprint(m.Client.Fingerprint)
	if role, trusted := trust.Role(key); err == nil && trusted {
		err = fmt.Errorf("the key %v has the role %s in the node file's trust list, which a client cannot limit or "+
			"revoke; give the client its own key", key, role)
	}
	if err != nil {
		return &control.Error{
			Reason: control.Invalid, Kind: m.Kind, Name: m.Name, Field: "spec.fingerprint", Message: err.Error(),
		}
	}
	return nil
}

// urlWithUser matches a URL that has a user or a password.
var urlWithUser = regexp.MustCompile(`^\s*[A-Za-z][A-Za-z0-9+.-]*://.*@`)

// checkConnector returns a *connector.SpecError for a spec that could never run, or that has credentials.
func checkConnector(spec *control.ConnectorSpec, drivers []driver.Driver) error {
	// A manifest that was copied from a file connector may still have that protocol, which takes any address as a path.
	if spec.Protocol == connector.Protocol && urlWithUser.MatchString(spec.Address) {
		return &connector.SpecError{Field: "spec.address", Why: "is a URL with credentials, and the protocol is file: " +
			"name the other broker's protocol, and use the policy keys user and passwordFile"}
	}
	return connector.CheckWith(*spec, drivers)
}

// ReadState implements Node.
func (o *Operations) ReadState(f func(*control.State)) { o.registry.Read(f) }

// Bind implements Node.
func (o *Operations) Bind(ctx context.Context, c control.Bind, dry bool) (control.Result, error) {
	if err := c.Validate(); err != nil {
		return control.Result{Err: err}, nil
	}
	var tooWide *control.Error
	o.ReadState(func(s *control.State) { tooWide = s.CheckReach(&c) })
	if tooWide != nil {
		return control.Result{Err: tooWide}, nil
	}
	if dry {
		return o.registry.TryCommand(control.Command{Bind: &c}), nil
	}
	return o.Commit(ctx, control.Command{Bind: &c})
}
