// Package natsload is the client of package load for NATS JetStream.
package natsload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weida/workload/load"
)

// Driver is the client of a cluster. A queue is a work-queue stream in files, with its name as its only subject.
//
// Like weida's client, the driver talks to a queue's leader directly if it has a connection to that server.
type Driver struct {
	Streams  []string // may change between two passes
	Replicas int
	// Patience is how long a request for one stream is repeated.
	Patience time.Duration

	conns []*Conn
}

// Connect adds a connection to the server at a URL.
func (d *Driver) Connect(url string) error {
	c, err := dial(url)
	if err == nil {
		d.conns = append(d.conns, c)
	}
	return err
}

// Close closes the connections.
func (d *Driver) Close() {
	for _, c := range d.conns {
		c.nats.Close()
	}
}

// Version returns the product and the version of the first server.
func (d *Driver) Version() string { return "nats-server " + d.conns[0].nats.ConnectedServerVersion() }

// API returns the context for requests that any server answers.
func (d *Driver) API() jetstream.JetStream { return d.conns[0].JetStream }

// ConnTo returns the connection to the leader of a stream or a consumer, or else the first one.
func (d *Driver) ConnTo(c *jetstream.ClusterInfo) (*Conn, error) {
	if d.Replicas > 1 && (c == nil || c.Leader == "" || len(c.Replicas) != d.Replicas-1) {
		return nil, fmt.Errorf("want a leader and %d followers, have %+v", d.Replicas-1, c)
	}
	leads := func(x *Conn) bool { return c != nil && x.nats.ConnectedServerName() == c.Leader }
	return d.conns[max(slices.IndexFunc(d.conns, leads), 0)], nil
}

// Retry calls request until it succeeds, and gives each attempt the timeout. A cluster that has no leader for a request
// does not answer it.
func Retry(ctx context.Context, timeout time.Duration, request func(context.Context) error) error {
	return load.Await(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return request(ctx)
	})
}

// eachQueue retries an idempotent request for every queue, for several at a time.
func (d *Driver) eachQueue(ctx context.Context, request func(ctx context.Context, queue int) error) error {
	attempt := min(30*time.Second, d.Patience/3)
	return load.ForEach(len(d.Streams), 256, func(i int) error {
		ctx, cancel := context.WithTimeout(ctx, d.Patience)
		defer cancel()
		if err := Retry(ctx, attempt, func(ctx context.Context) error { return request(ctx, i) }); err != nil {
			return fmt.Errorf("%s: %w", d.Streams[i], err)
		}
		return nil
	})
}

// ErrNotClustered matches the refusal of a server that can give a stream only one replica.
var ErrNotClustered = &jetstream.APIError{ErrorCode: 10074}

// Create creates the streams, with the further settings of config. After each, it calls created, whose error ends the
// work.
func (d *Driver) Create(ctx context.Context, config jetstream.StreamConfig, created func() error) error {
	config.Retention = jetstream.WorkQueuePolicy
	config.Storage = jetstream.FileStorage
	config.Replicas = d.Replicas
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	err := d.eachQueue(ctx, func(ctx context.Context, i int) error {
		own := config
		own.Name = d.Streams[i]
		own.Subjects = []string{own.Name}
		_, err := d.API().CreateStream(ctx, own)
		if errors.Is(err, ErrNotClustered) {
			giveUp(err)
		}
		if err != nil {
			return err
		}
		if err := created(); err != nil {
			giveUp(err)
		}
		return nil
	})
	return cmp.Or(context.Cause(ctx), err)
}

// Delete deletes those of the streams that exist.
func (d *Driver) Delete(ctx context.Context) error {
	return d.eachQueue(ctx, func(ctx context.Context, i int) error {
		if err := d.API().DeleteStream(ctx, d.Streams[i]); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		return nil
	})
}

// Conn is a connection to one server.
type Conn struct {
	JetStream jetstream.JetStream
	nats      *nats.Conn

	mu      sync.Mutex
	pending map[*nats.Msg]func(error) // the callbacks of unanswered messages
}

// pendingMax is above any number of messages in flight, so that the library never stalls a publish.
const pendingMax = 1 << 20

func dial(url string) (*Conn, error) {
	nc, err := nats.Connect(url, nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	c := &Conn{nats: nc, pending: make(map[*nats.Msg]func(error))}
	c.JetStream, err = jetstream.New(nc,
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

// Publish sends a message without waiting for its acknowledgement. Unless it fails, done is called once.
func (c *Conn) Publish(m *nats.Msg, done func(error)) error {
	c.mu.Lock()
	c.pending[m] = done
	c.mu.Unlock()
	_, err := c.JetStream.PublishMsgAsync(m)
	if err != nil {
		c.take(m)
	}
	return err
}

// take removes the callback of a message and returns it. For a message that has been answered, it returns a function
// that does nothing.
func (c *Conn) take(m *nats.Msg) func(error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	done, ok := c.pending[m]
	if !ok {
		return func(error) {}
	}
	delete(c.pending, m)
	return done
}
