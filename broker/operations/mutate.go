package operations

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"weida/broker/cluster"
	"weida/broker/cluster/registry"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/endpoint"
	"weida/raftstore"
)

// catchUpTimeout is how long the answer to a change waits for this node's own copy of the registry.
const catchUpTimeout = 2 * time.Second

// timeOf returns the time of a mutation. A repeated deletion is never earlier than the first, because that would cut
// its drain short.
func (o *Node) timeOf(m *control.Mutation) int64 {
	at := o.cluster.Clocks.Latest().UnixMilli()
	if m.Verb == control.Delete && m.Kind == control.KindQueue {
		k, _ := o.registry.Queue(m.Name)
		return max(at, k.Metadata.DeletionTimestamp)
	}
	return at
}

// Try implements admin.Node.
func (o *Node) Try(m control.Mutation) control.Result {
	m.At = o.timeOf(&m)
	if err := validate(&m, &o.c); err != nil {
		return control.Result{Err: err}
	}
	if err := checkClientKey(&m, o.c.Trust); err != nil {
		return control.Result{Err: err}
	}
	return o.registry.Try(m)
}

// AwaitNodes implements admin.Node.
func (o *Node) AwaitNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registry.LeaderTimeout)
	defer cancel()
	if o.registry.Await(ctx, func(s *control.State) bool { return len(s.Nodes()) > 0 }) != nil {
		return registry.NotCommitted("The nodes of this cluster have not found each other yet: a majority of them must " +
			"be up for the cluster to start")
	}
	return nil
}

// Mutate implements admin.Node.
func (o *Node) Mutate(ctx context.Context, m control.Mutation) (control.Result, error) {
	if m.Verb == control.Delete && m.Kind == control.KindQueue {
		o.AwaitClocks(ctx)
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
	res, err := o.commit(ctx, control.Command{Mutation: &m})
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

// commit proposes a command. It then waits briefly for this node's copy of the registry, so that the caller reads its
// own write; after a change of an exchange or of defaults, also for the other nodes. The command is committed even if
// that wait ends early.
func (o *Node) commit(ctx context.Context, c control.Command) (control.Result, error) {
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
		o.awaitOthers(ctx, version)
	}
	return res, nil
}

// Recover implements admin.Node.
func (o *Node) Recover(ctx context.Context, c control.Recover) (control.Result, error) {
	return o.commit(ctx, control.Command{Recover: &c})
}

// validate makes the checks that package control cannot. It refuses an invalid fingerprint or address, a connector
// that could never run, and a queue that allows larger messages than this node.
func validate(m *control.Mutation, c *Config) *control.Error {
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
func (o *Node) admitClient(ctx context.Context, m *control.Mutation) *control.Error {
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

// ReadState implements admin.Node.
func (o *Node) ReadState(f func(*control.State)) { o.registry.Read(f) }

// Bind implements admin.Node.
func (o *Node) Bind(ctx context.Context, c control.Bind, dry bool) (control.Result, error) {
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
	return o.commit(ctx, control.Command{Bind: &c})
}

// awaitOthers waits until the registry of every other node that answers has a version, or until ctx ends. A publish
// that follows a change of an exchange is then routed by that change, whichever node receives it.
func (o *Node) awaitOthers(ctx context.Context, version uint64) {
	askAll(o.others(), func(node *control.Node) none {
		if !o.reaches(node.Number()) {
			return none{}
		}
		if _, err := awaitApplied.on(ctx, o, node.Number(), version); err != nil {
			o.c.Log.Debug("a node has not confirmed a change of an exchange", "node", node.Metadata.Name, "err", err)
		}
		return none{}
	})
}

func (o *Node) reaches(node uint64) bool {
	return o.cluster.Peers != nil && o.cluster.Peers.Links().Reachable(raftstore.NodeID(node))
}

var awaitApplied = nodeFunc("applied",
	func(o *Node, ctx context.Context, index uint64) (none, error) {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		err := o.registry.AwaitIndex(ctx, index)
		o.awaitBorrowers(ctx)
		return none{}, err
	})
