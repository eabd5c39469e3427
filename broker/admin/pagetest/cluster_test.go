//go:build system

package pagetest

import (
	"context"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
)

// cluster is some nodes and a client of theirs. The page comes from n1.
type cluster struct {
	*inprocess.Cluster
	client *client.Client
	url    string
}

func newCluster(t *testing.T, size int, messages bool) *cluster {
	t.Helper()
	c := configureCluster(t, size, messages)
	c.start()
	return c
}

func configureCluster(t *testing.T, size int, messages bool) *cluster {
	t.Helper()
	c := inprocess.New(t, size, func(c *broker.Config) { c.Version.Version = "v9.9.9" })
	first := &c.Configs[0]
	first.Admin, first.AdminMessages = first.Listen, messages // the page finds it there after a restart
	return &cluster{Cluster: c, url: "http://" + first.Admin + "/"}
}

func (c *cluster) start() {
	c.T.Helper()
	c.StartAll()
	for _, n := range c.Nodes {
		c.Until("the version rises", func() bool { return n.Registry().ClusterVersion == control.MaxClusterVersion })
	}
	c.client = c.Client()
}

// publish stores messages once each, because its producer has an id.
func (c *cluster) publish(queue, id string, messages ...client.Message) {
	c.T.Helper()
	p := c.Producer(c.client, queue, client.ProducerOptions{ID: id, Want: wire.Stored(wire.Written)})
	for _, m := range messages {
		c.Publish(p, m)
	}
	c.Check(p.Close(c.Ctx))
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
