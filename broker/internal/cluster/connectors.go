package cluster

import (
	"context"
	"log/slog"
	"reflect"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/broker/internal/registry"
	"weida/fsync"
)

// connectorRuntime implements control.ConnectorRuntime. A connector is an ordinary client of this node. It acts as
// Manager.SharedIdentity, so it keeps its producer or subscription when it moves to another node.
type connectorRuntime struct {
	dir      string
	files    fsync.FS
	log      *slog.Logger
	client   func() (client.Options, bool)
	registry *registry.Registry
	tasks    *tasks

	running map[uint64]*runningConnector // by uid; guarded by the registry's lock, which Start and Stop run under
}

// runningConnector is one connector, from Start until Stop is done.
type runningConnector struct {
	spec      control.ConnectorSpec
	connector connector.Connector
	cancel    context.CancelFunc
	done      <-chan struct{} // closed when Run, and later Forget, has returned
	forgotten bool            // Forget was started
}

// stop cancels the connector, and reports whether it has ended. If not, its end wakes the reconciler.
func (r *runningConnector) stop() bool {
	r.cancel()
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// Start implements control.ConnectorRuntime.
func (c *connectorRuntime) Start(k control.Connector) (bool, error) {
	r := c.running[k.Metadata.UID]
	if r == nil || !reflect.DeepEqual(r.spec, k.Spec) {
		if o, listening := c.client(); listening && (r == nil || r.stop()) {
			c.run(&k, o)
		}
		return false, nil
	}
	s := r.connector.Status()
	if s.Phase == control.Ready || s.Done {
		return true, nil
	}
	if s.Reason == "" {
		return false, nil
	}
	return false, &control.Trouble{Reason: s.Reason, Message: s.Message}
}

func (c *connectorRuntime) run(k *control.Connector, o client.Options) {
	uid := k.Metadata.UID
	ctx, cancel := context.WithCancel(c.tasks.ctx)
	r := &runningConnector{spec: k.Spec, cancel: cancel, connector: connector.New(connector.Options{
		UID: uid, Spec: k.Spec, Dir: c.dir, Client: o, Files: c.files, Wake: func() { c.wake(uid) },
	})}
	c.running[uid] = r
	r.done = c.background(uid, func(context.Context) {
		if err := r.connector.Run(ctx); err != nil && ctx.Err() == nil {
			c.log.Error("connector failed", "uid", uid, "err", err)
		}
	})
}

// Stop implements control.ConnectorRuntime. For a deleted connector it also removes the state that the connector keeps
// in the queue and in its directory.
func (c *connectorRuntime) Stop(uid uint64) (bool, error) {
	r := c.running[uid]
	if r == nil {
		return true, nil
	}
	if !r.stop() {
		return false, nil
	}
	if r.forgotten || !c.deleted(uid) {
		delete(c.running, uid)
		return true, nil
	}
	r.forgotten = true // one attempt only: the state is small, and the queue may be unreachable
	r.done = c.background(uid, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
		defer cancel()
		if err := r.connector.Forget(ctx); err != nil {
			c.log.Warn("the state of a deleted connector was not removed", "uid", uid, "err", err)
		}
	})
	return false, nil
}

// deleted distinguishes a deleted connector from one that moves to another node.
func (c *connectorRuntime) deleted(uid uint64) bool {
	for _, k := range c.registry.StateLocked().Connectors() {
		if k.Metadata.UID == uid {
			return k.Metadata.DeletionTimestamp != 0
		}
	}
	return true
}

// background runs f. When f returns, it closes the returned channel and wakes the reconciler.
func (c *connectorRuntime) background(uid uint64, f func(context.Context)) <-chan struct{} {
	done := make(chan struct{})
	c.tasks.run(func(ctx context.Context) {
		defer c.wake(uid)
		defer close(done)
		f(ctx)
	})
	return done
}

// wake wakes the reconciler. The caller may hold the registry's lock.
func (c *connectorRuntime) wake(uid uint64) { go c.registry.Wake(uid) }
