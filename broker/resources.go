package broker

import (
	"context"

	"weida/broker/api/status"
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
	return n.putQueue(ctx, control.Apply, name, spec)
}

func (n *Node) putQueue(ctx context.Context, verb control.Verb, name string, spec control.QueueSpec) error {
	m := control.Mutation{Verb: verb, Kind: control.KindQueue, Name: name, Queue: &spec}
	if spec.Replicas == 0 {
		if err := n.ops.AwaitNodes(ctx); err != nil {
			return err
		}
		n.ops.CatchUp(ctx) // without a leader the mutation fails too, and says why
		n.ops.ReadState(func(s *control.State) { s.ResolveReplicas(&m) })
	}
	result, err := n.Mutate(ctx, m)
	if err == nil && result.Err != nil {
		return result.Err
	}
	return err
}

// AwaitQueue waits until a queue serves as its spec says, or ctx ends. The queue's conditions say why it is not ready.
func (n *Node) AwaitQueue(ctx context.Context, name string) error {
	return n.cluster.AwaitQueue(ctx, name)
}

// Mutate proposes a change of the registry and waits for its entry. A refusal is in the result.
// An error is a *wire.Error, and says whether the change may have been made.
func (n *Node) Mutate(ctx context.Context, m control.Mutation) (control.Result, error) {
	return n.ops.Mutate(ctx, m)
}

// Bind adds or removes bindings, as the admin API does for a caller with all permissions. See Mutate.
func (n *Node) Bind(ctx context.Context, c control.Bind) (control.Result, error) {
	return n.ops.Bind(ctx, c, false)
}

// Try returns the result that a mutation would have now. It proposes nothing.
func (n *Node) Try(m control.Mutation) control.Result { return n.ops.Try(m) }

// Registry returns this node's copy of the committed registry.
func (n *Node) Registry() status.Registry { return n.ops.Registry() }

// Changes returns the changes of the registry after a version.
func (n *Node) Changes(after uint64, most int) status.Changes { return n.ops.Changes(after, most) }

// Moved returns a channel that is closed when the registry may have changed after the call.
func (n *Node) Moved() <-chan struct{} { return n.ops.Moved() }

// Done returns a channel that is closed when the node takes no more work.
func (n *Node) Done() <-chan struct{} { return n.ops.Done() }

// Live returns the counts of a queue, by uid. It returns false if this node does not serve the queue.
func (n *Node) Live(uid uint64) (status.Live, bool) { return n.ops.Live(uid) }

// Health returns the problems that the node sees in itself.
func (n *Node) Health() status.Health { return n.ops.Health() }

// Counters returns the node's counters since it started.
func (n *Node) Counters() status.Counters { return n.ops.Counters() }

// Local returns what this node knows of its groups.
func (n *Node) Local() status.Facts { return n.ops.LocalInFull() }

// Others asks the other nodes for their facts. For one that does not answer before ctx ends, Why says so.
func (n *Node) Others(ctx context.Context) []status.Facts { return n.ops.Others(ctx) }

// Transfer moves a group's leadership to another node. Unless stay is set, it forwards the request to the leader.
func (n *Node) Transfer(ctx context.Context, group, to uint64, stay bool) error {
	return n.ops.Transfer(ctx, group, to, stay)
}
