package pagetest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// cluster is nodes n1, n2 … in this process, and a client of theirs. The page comes from n1.
type cluster struct {
	t       *testing.T
	configs []broker.Config
	nodes   []*broker.Node // nil: stopped
	client  *client.Client
	url     string
}

func newCluster(t *testing.T, size int, messages bool) *cluster {
	t.Helper()
	c := &cluster{t: t, nodes: make([]*broker.Node, size)}
	dir := t.TempDir()
	key, err := endpoint.NewIdentity("client")
	check(t, err)
	ports, err := endpoint.FreePorts(size)
	check(t, err)
	var seeds []control.Seed
	var addrs []string
	nodeKeys := make(map[endpoint.Fingerprint]endpoint.Role)
	for i, port := range ports {
		name, addr := fmt.Sprint("n", i+1), fmt.Sprint("127.0.0.1:", port)
		id, err := endpoint.NewIdentity(name)
		check(t, err)
		nodeKeys[id.Fingerprint()], addrs = endpoint.RoleNode, append(addrs, addr)
		seeds = append(seeds, control.Seed{Name: name, Fingerprint: id.Fingerprint().String(), Address: addr})
		c.configs = append(c.configs, broker.Config{
			Dir: filepath.Join(dir, name), Listen: addr, Identity: id, Name: name, Version: admin.Version{Version: "v9.9.9"},
			Trust: endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{key.Fingerprint(): endpoint.RoleClient}),
		})
	}
	c.configs[0].Admin, c.configs[0].AdminMessages = addrs[0], messages
	c.url = "http://" + addrs[0] + "/"
	t.Cleanup(func() {
		for i := range c.nodes {
			c.stop(i)
		}
	})
	for i := range c.configs {
		c.configs[i].Seeds = seeds
		c.start(i)
	}
	for _, n := range c.nodes {
		c.retry(func(context.Context) error {
			if n.Registry().ClusterVersion < control.DeliveryVersion {
				return errors.New("the cluster version is too low")
			}
			return nil
		})
	}
	c.retry(func(ctx context.Context) (err error) {
		c.client, err = client.Dial(ctx, client.Options{Addrs: addrs, Identity: key, Trust: endpoint.NewTrust(nodeKeys)})
		return err
	})
	t.Cleanup(c.client.Close)
	return c
}

func (c *cluster) start(i int) {
	c.t.Helper()
	var err error
	c.nodes[i], err = broker.Open(c.configs[i])
	check(c.t, err)
}

func (c *cluster) stop(i int) {
	if c.nodes[i] == nil {
		return
	}
	if err := c.nodes[i].Close(); err != nil {
		c.t.Error(err)
	}
	c.nodes[i] = nil
}

// retry repeats a step that an election can make fail.
func (c *cluster) retry(step func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	for err := step(ctx); err != nil; err = step(ctx) {
		if ctx.Err() != nil {
			c.t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (c *cluster) makeQueue(name string, spec control.QueueSpec) {
	c.t.Helper()
	c.retry(func(ctx context.Context) error { return c.nodes[0].MakeQueue(ctx, name, spec) })
}

// publish stores messages once each, because its producer has an id.
func (c *cluster) publish(queue, id string, messages ...client.Message) {
	c.t.Helper()
	ctx := c.t.Context()
	p, err := c.client.Producer(ctx, queue, client.ProducerOptions{ID: id, Want: wire.Stored(wire.Written)})
	check(c.t, err)
	for _, m := range messages {
		_, err := p.Publish(ctx, m)
		check(c.t, err)
	}
	check(c.t, p.Close(ctx))
}

// traffic publishes to queues and consumes from them until it is stopped. It goes on after errors, because tests stop
// nodes.
type traffic struct {
	client  *client.Client
	ctx     context.Context
	cancel  func()
	running sync.WaitGroup
}

func newTraffic(t *testing.T, c *client.Client) *traffic {
	f := &traffic{client: c}
	f.ctx, f.cancel = context.WithCancel(t.Context())
	t.Cleanup(f.stop)
	return f
}

func (f *traffic) stop() {
	f.cancel()
	f.running.Wait()
}

// repeat calls step again and again, with a pause after each call.
func (f *traffic) repeat(pause time.Duration, step func()) {
	f.running.Go(func() {
		for f.ctx.Err() == nil {
			step()
			time.Sleep(pause)
		}
	})
}

// publish sends messages one after the other, and wants the queue's durability for each.
func (f *traffic) publish(queue string, durability control.Durability, pause time.Duration) {
	o := client.ProducerOptions{Want: wire.Stored(wire.Flushed)}
	if durability == control.Written {
		o.Want = wire.Stored(wire.Written)
	}
	f.repeat(100*time.Millisecond, func() {
		p, err := f.client.Producer(f.ctx, queue, o)
		if err != nil {
			return
		}
		for ; err == nil && f.ctx.Err() == nil; time.Sleep(pause) {
			_, err = p.Publish(f.ctx, client.Message{Bytes: []byte(`{"id":4711,"status":"new"}`)})
		}
		_ = p.Close(f.ctx)
	})
}

// consume accepts messages, and takes some time for each.
func (f *traffic) consume(queue string, each time.Duration) {
	f.repeat(100*time.Millisecond, func() {
		_ = f.client.Work(f.ctx, queue, func(context.Context, client.Job) error {
			time.Sleep(each)
			return nil
		})
	})
}
