package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"log/slog"
	"maps"
	"reflect"
	"slices"

	"weida/broker/client"
	"weida/broker/cluster/registry"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fsync"
	"weida/internal/host/wait"
)

// connectorRuntime implements control.ConnectorRuntime. A connector is an ordinary client of this node. It acts as
// Manager.SharedIdentity, so it keeps its producer or subscription when it moves to another node.
type connectorRuntime struct {
	volatile  func(dir string) string
	dir       string // "" if the node has none
	drivers   []driver.Driver
	identity  endpoint.Fingerprint // Manager.SharedIdentity
	files     fsync.FS
	log       *slog.Logger
	client    func() client.Options
	producers func(ctx context.Context, uid uint64) (map[string]driver.Progress, error)
	registry  *registry.Registry
	tasks     *tasks

	running map[uint64]*runningConnector // by uid; guarded by the registry's lock, which Start and Stop run under
}

// runningConnector is one connector, from Start until Stop is done.
type runningConnector struct {
	name      string
	spec      control.ConnectorSpec
	connector connector.Connector
	cancel    context.CancelFunc
	done      <-chan struct{} // closed when Run, and later Forget, has returned
	forgotten bool            // Forget was started
}

// stop cancels the connector, and reports whether it has ended. If not, its end wakes the reconciler.
func (r *runningConnector) stop() bool {
	r.cancel()
	return wait.Closed(r.done)
}

// Start implements control.ConnectorRuntime.
func (c *connectorRuntime) Start(k control.Connector) (bool, error) {
	r := c.running[k.Metadata.UID]
	if r == nil || !reflect.DeepEqual(r.spec, k.Spec) {
		if r == nil || r.stop() {
			c.run(&k)
		}
		return false, nil
	}
	s := r.connector.Status()
	if s.Phase == control.Ready || s.Done {
		return true, nil
	}
	if starting(&s) {
		return false, nil
	}
	return false, &control.Trouble{Reason: s.Reason, Message: messageOf(&s)}
}

// starting reports whether a connector's first attempt is still under way. Another broker may take long to answer.
func starting(s *connector.Status) bool {
	return s.Phase == control.Pending && (s.Reason == "" || s.Reason == "NotStarted")
}

// scope returns connector.Options.Cluster. It covers the connector's creation time, because a cluster that is founded
// again with the same keys has the same identity and gives out the same uids.
func (c *connectorRuntime) scope(m *control.Metadata) string {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(c.identity[:], uint64(m.CreationTimestamp)))
	return hex.EncodeToString(sum[:8])
}

func (c *connectorRuntime) run(k *control.Connector) {
	uid, queue, exchange := k.Metadata.UID, k.Spec.Queue, k.Spec.Exchange
	ctx, cancel := context.WithCancel(c.tasks.ctx)
	r := &runningConnector{name: k.Metadata.Name, spec: k.Spec, cancel: cancel}
	log := newConnectorLog(c.log, r.name)
	r.connector = connector.New(connector.Options{
		UID: uid, Spec: k.Spec, Dir: c.dir, Client: c.client(), Files: c.files, Wake: func() { c.wake(uid) },
		Volatile: c.volatile,
		Drivers:  c.drivers, Cluster: c.scope(&k.Metadata), Changed: log.changed, Rejected: log.rejected,
		Queue: func() connector.QueueInfo {
			q, _ := c.registry.Queue(queue)
			return connector.QueueInfo{UID: q.Metadata.UID, DeadLetters: q.Spec.Delivery.KeepsDeadLetters()}
		},
		Producers: func(ctx context.Context) ([]string, error) {
			if q, ok := c.registry.Queue(queue); ok {
				ids, err := c.producers(ctx, q.Metadata.UID)
				return slices.Collect(maps.Keys(ids)), err
			}
			return nil, nil
		},
		Reach: func(ctx context.Context) connector.Reach { return c.reach(ctx, exchange) },
	})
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
	r.forgotten = true // one attempt only: the queue may be unreachable, and orphans removes what is left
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
