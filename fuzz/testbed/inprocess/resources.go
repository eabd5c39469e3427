package inprocess

import (
	"errors"
	"fmt"
	"path/filepath"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/lists"
)

// Mutate proposes a change of the registry until it is answered. On a slow machine elections come late and answers time
// out, so Mutate may make an apply or a delete twice.
func (c *Cluster) Mutate(m control.Mutation) (control.Result, error) {
	repeatable := m.Verb == control.Apply || m.Verb == control.Delete
	for {
		res, err := c.Any().Mutate(c.Ctx, m)
		e, refused := errors.AsType[*wire.Error](err)
		again := refused && (e.Code == wire.NotCommitted || e.Code == wire.MutationIndeterminate && repeatable)
		if !again || c.Ctx.Err() != nil {
			return res, err
		}
	}
}

// Change is Mutate for a change that must be accepted.
func (c *Cluster) Change(m control.Mutation) control.Result {
	c.T.Helper()
	res, err := c.Mutate(m)
	c.Check(err)
	if res.Err != nil {
		c.T.Fatal(res.Err)
	}
	return res
}

// ApplyQueue creates or changes a queue, and returns when the spec is committed.
func (c *Cluster) ApplyQueue(name string, spec control.QueueSpec) {
	c.T.Helper()
	c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: name, Queue: &spec})
}

// MakeQueue creates or changes a queue, and waits until it serves as the spec says.
func (c *Cluster) MakeQueue(name string, spec control.QueueSpec) {
	c.T.Helper()
	c.ApplyQueue(name, spec)
	if err := c.Any().AwaitQueue(c.Ctx, name); err != nil {
		c.T.Fatalf("%v: %+v", err, c.Queue(name))
	}
}

// Queue returns the first running node's record of a queue. It is the zero value if that node has none.
func (c *Cluster) Queue(name string) control.Queue {
	return lists.First(c.Any().Registry().Queues, func(q control.Queue) bool { return q.Metadata.Name == name })
}

// GroupDir returns the directory of a node's replica of a queue.
func (c *Cluster) GroupDir(node int, queue string) string {
	c.T.Helper()
	c.Until("the registry has "+queue, func() bool { return c.Queue(queue).Metadata.UID != 0 })
	return filepath.Join(c.Configs[node].Dir, "groups", fmt.Sprint(c.Queue(queue).Metadata.UID))
}

// Live returns the counts of a queue, from the first node that serves it. They are zero if no node does.
func (c *Cluster) Live(queue string) status.Live {
	uid := c.Queue(queue).Metadata.UID
	for _, n := range c.Nodes {
		if n == nil {
			continue
		}
		if live, serves := n.Live(uid); serves {
			return live
		}
	}
	return status.Live{}
}

// AwaitGone waits until a deleted queue has left the registry.
func (c *Cluster) AwaitGone(queue string) {
	c.T.Helper()
	c.Until(queue+" is gone", func() bool { return c.Queue(queue).Metadata.UID == 0 })
}
