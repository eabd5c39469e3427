package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
)

// driver is the client of a cluster. A queue is a work-queue stream in files, with one subject and three replicas.
//
// Like weida's client, the driver has a connection to each node and talks to a queue's leader directly.
type driver struct {
	nodes       servers
	queues      int
	compression jetstream.StoreCompression
	conns       []*conn // by node
}

func streamName(queue int) string { return fmt.Sprintf("q%04d", queue+1) }

// Pids implements load.Cluster.
func (d *driver) Pids() (pids []int) {
	for _, s := range d.nodes {
		pids = append(pids, s.cmd.Process.Pid)
	}
	return pids
}

func (d *driver) connect(ctx context.Context) error {
	for _, s := range d.nodes {
		err := load.Await(ctx, func() error {
			c, err := dial(s.addr)
			if err == nil {
				d.conns = append(d.conns, c)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("connect to %s: %w", s.name, err)
		}
	}
	return nil
}

func (d *driver) close() {
	for _, c := range d.conns {
		c.nats.Close()
	}
}

// api returns the context for requests that any node answers.
func (d *driver) api() jetstream.JetStream { return d.conns[0].js }

// connTo returns the connection to the leader of a stream or a consumer.
func (d *driver) connTo(c *jetstream.ClusterInfo) (*conn, error) {
	i := slices.IndexFunc(d.nodes, func(s server) bool { return c != nil && s.name == c.Leader })
	if i < 0 || len(c.Replicas) != load.Nodes-1 {
		return nil, fmt.Errorf("want a leader and %d followers, have %+v", load.Nodes-1, c)
	}
	return d.conns[i], nil
}

// retry calls request until it succeeds, and gives each attempt the timeout. A cluster that has no leader for a request
// does not answer it.
func retry(ctx context.Context, timeout time.Duration, request func(context.Context) error) error {
	return load.Await(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return request(ctx)
	})
}

// eachQueue retries an idempotent request for every queue, for several at a time.
func (d *driver) eachQueue(ctx context.Context, request func(ctx context.Context, queue int) error) error {
	var all errgroup.Group
	all.SetLimit(256)
	for i := range d.queues {
		all.Go(func() error {
			if err := retry(ctx, 30*time.Second, func(ctx context.Context) error { return request(ctx, i) }); err != nil {
				return fmt.Errorf("%s: %w", streamName(i), err)
			}
			return nil
		})
	}
	return all.Wait()
}

// createStreams gives up if the streams would not be ready at the deadline of ctx.
func (d *driver) createStreams(ctx context.Context) error {
	err := retry(ctx, 250*time.Millisecond, func(ctx context.Context) error {
		_, err := d.api().AccountInfo(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("wait for JetStream: %w", err)
	}
	deadline, _ := ctx.Deadline()
	creation := load.NewCreation(d.queues, deadline)
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	err = d.eachQueue(ctx, func(ctx context.Context, i int) error {
		_, err := d.api().CreateStream(ctx, jetstream.StreamConfig{
			Name: streamName(i), Subjects: []string{streamName(i)}, Retention: jetstream.WorkQueuePolicy,
			Storage: jetstream.FileStorage, Replicas: load.Nodes, Compression: d.compression,
		})
		if err != nil {
			return err
		}
		late := creation.Created()
		if late != nil {
			giveUp(late)
		}
		return nil
	})
	return cmp.Or(context.Cause(ctx), err)
}

// conn is a connection to one node.
type conn struct {
	nats *nats.Conn
	js   jetstream.JetStream

	mu      sync.Mutex
	pending map[*nats.Msg]func(error) // the callbacks of unanswered messages
}

// pendingMax is above any number of messages in flight, so that the library never stalls a publish.
const pendingMax = 1 << 20

func dial(addr string) (*conn, error) {
	nc, err := nats.Connect("nats://"+addr, nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	c := &conn{nats: nc, pending: make(map[*nats.Msg]func(error))}
	c.js, err = jetstream.New(nc,
		jetstream.WithPublishAsyncMaxPending(pendingMax),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) {
			c.take(m)(nil)
		}),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) { c.take(m)(err) }),
	)
	if err != nil {
		nc.Close()
		return nil, err
	}
	return c, nil
}

// publish sends a message without waiting for its acknowledgement. Unless it fails, done is called once.
func (c *conn) publish(m *nats.Msg, done func(error)) error {
	c.mu.Lock()
	c.pending[m] = done
	c.mu.Unlock()
	_, err := c.js.PublishMsgAsync(m)
	if err != nil {
		c.take(m)
	}
	return err
}

// take removes the callback of a message and returns it. For a message that has been answered, it returns a function
// that does nothing.
func (c *conn) take(m *nats.Msg) func(error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	done, ok := c.pending[m]
	if !ok {
		return func(error) {}
	}
	delete(c.pending, m)
	return done
}
