package broker

import (
	"context"

	"weida/broker/admin"
	"weida/broker/control"
)

// This file lets a program that embeds a node do what the admin API does.

// MakeQueue is ApplyQueue followed by AwaitQueue.
func (n *Node) MakeQueue(ctx context.Context, name string, spec control.QueueSpec) error {
	if err := n.ApplyQueue(ctx, name, spec); err != nil {
		return err
	}
	return n.AwaitQueue(ctx, name)
}

// ApplyQueue creates or changes a queue, and returns when its spec is committed. A refusal is a *control.Error. Omitted
// replicas are as in a manifest. The call is its own consent to whatever the spec destroys.
func (n *Node) ApplyQueue(ctx context.Context, name string, spec control.QueueSpec) error {
	if spec.Replicas == 0 {
		if err := n.ops.AwaitNodes(ctx); err != nil {
			return err
		}
		n.ops.CatchUp(ctx) // without a leader the mutation fails too, and says why
		n.ops.ReadState(func(s *control.State) { spec.Replicas, _ = s.DefaultReplicas(name, &spec) })
	}
	result, err := n.Mutate(ctx, control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: name, Queue: &spec})
	if err == nil && result.Err != nil {
		return result.Err
	}
	return err
}

// AwaitQueue waits until a queue serves as its spec says, or ctx ends. The queue's conditions say why it is not ready.
func (n *Node) AwaitQueue(ctx context.Context, name string) error {
	return n.cluster.AwaitQueue(ctx, name)
}

// Mutate implements admin.Node.
func (n *Node) Mutate(ctx context.Context, m control.Mutation) (control.Result, error) {
	return n.ops.Mutate(ctx, m)
}

// Bind adds or removes bindings, as the admin API does for a caller with all permissions. See Mutate.
func (n *Node) Bind(ctx context.Context, c control.Bind) (control.Result, error) {
	return n.ops.Bind(ctx, c, false)
}

// Try implements admin.Node.
func (n *Node) Try(m control.Mutation) control.Result { return n.ops.Try(m) }

// Registry implements admin.Node.
func (n *Node) Registry() admin.Registry { return n.ops.Registry() }

// Changes implements admin.Node.
func (n *Node) Changes(after uint64, most int) admin.Changes { return n.ops.Changes(after, most) }

// Moved implements admin.Node.
func (n *Node) Moved() <-chan struct{} { return n.ops.Moved() }

// Done implements admin.Node.
func (n *Node) Done() <-chan struct{} { return n.ops.Done() }

// Live implements admin.Node.
func (n *Node) Live(uid uint64) (admin.Live, bool) { return n.ops.Live(uid) }

// Health implements admin.Node.
func (n *Node) Health() admin.Health { return n.ops.Health() }

// Counters implements admin.Node.
func (n *Node) Counters() admin.Counters { return n.ops.Counters() }

// Local implements admin.Node.
func (n *Node) Local() admin.Facts { return n.ops.Local() }

// Others implements admin.Node.
func (n *Node) Others(ctx context.Context) []admin.Facts { return n.ops.Others(ctx) }

// Transfer implements admin.Node.
func (n *Node) Transfer(ctx context.Context, group, to uint64, stay bool) error {
	return n.ops.Transfer(ctx, group, to, stay)
}
