package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// childSweep is weida's driver for flushed queues. Its argument is the number of queues.
func childSweep(dir string, args []int) error {
	return serveWeida(dir, &weidaDriver{queues: args[0], want: wantOf(load.Nodes)}, control.Flushed)
}

// childSweepWritten is childSweep for written queues.
func childSweepWritten(dir string, args []int) error {
	want := wire.Want(wire.Replicated(2, wire.Written))
	return serveWeida(dir, &weidaDriver{queues: args[0], want: want}, control.Written)
}

func serveWeida(dir string, d *weidaDriver, durability control.Durability) (err error) {
	if d.nodes, err = startCluster(filepath.Join(dir, "weida"), 0, load.Nodes); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.nodes.kill()) }()
	d.nodes.durability = durability
	if err := d.nodes.createQueues(d.queues, load.Nodes); err != nil {
		return err
	}
	if err := d.nodes.awaitBalance(context.Background(), d.queues); err != nil {
		return err
	}
	if d.client, err = client.Dial(context.Background(), d.nodes.dial); err != nil {
		return err
	}
	defer d.client.Close()
	return load.Serve(os.Stdin, os.Stdout, d, d.queues, "")
}

// weidaDriver uses a cluster as an application does: through one client, with one producer per queue.
type weidaDriver struct {
	nodes  *cluster
	client *client.Client
	queues int
	want   wire.Want
}

// Pids implements load.Cluster.
func (d *weidaDriver) Pids() []int { return d.nodes.pids() }

// eachQueue calls f for every queue, for several at a time.
func (d *weidaDriver) eachQueue(f func(i int) error) error {
	var all errgroup.Group
	all.SetLimit(256)
	for i := range d.queues {
		all.Go(func() error {
			if err := f(i); err != nil {
				return fmt.Errorf("%s: %w", queueName(i), err)
			}
			return nil
		})
	}
	return all.Wait()
}

// Open implements load.Cluster.
func (d *weidaDriver) Open(ctx context.Context, spec load.Spec, e load.Events) (_ load.Session, err error) {
	s := &weidaSession{driver: d, producers: make([]*client.Producer, d.queues)}
	ctx, s.cancel = context.WithCancel(ctx)
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if spec.Consume {
		s.consumers = make([]*client.Consumer, d.queues)
		if err := d.eachQueue(func(i int) error { return s.consume(ctx, i, e) }); err != nil {
			return nil, err
		}
	}
	err = d.eachQueue(func(i int) (err error) {
		s.producers[i], err = d.client.Producer(ctx, queueName(i), client.ProducerOptions{Want: d.want})
		return err
	})
	if err != nil {
		return nil, err
	}
	return s, s.begin(spec)
}

// begin notes the counts that Verify starts from, and starts the profiles.
func (s *weidaSession) begin(spec load.Spec) (err error) {
	nodes := s.driver.nodes
	if s.before, err = nodes.messageCounts(); err != nil {
		return err
	}
	if s.rounds, err = nodes.rounds(); err != nil {
		return err
	}
	if spec.Profile != "" {
		s.stopProfile, err = profileAll(nodes, spec.Profile)
	}
	return err
}

// weidaSession holds the producers and consumers of one pass.
type weidaSession struct {
	driver    *weidaDriver
	producers []*client.Producer
	consumers []*client.Consumer
	cancel    context.CancelFunc // ends the consumers' goroutines
	consuming sync.WaitGroup

	before      messageCounts
	rounds      float64      // before the pass
	stopProfile func() error // nil unless profiles are being written
}

// consume empties a queue and starts its consumer.
func (s *weidaSession) consume(ctx context.Context, i int, e load.Events) (err error) {
	if _, err := s.driver.client.Purge(ctx, queueName(i)); err != nil {
		return err
	}
	if s.consumers[i], err = s.driver.client.Consumer(ctx, queueName(i), client.ConsumerOptions{}); err != nil {
		return err
	}
	s.consuming.Go(func() {
		if err := settleAll(ctx, s.consumers[i], e.Settled); err != nil && ctx.Err() == nil {
			e.Failed(fmt.Errorf("consume %s: %w", queueName(i), err))
		}
	})
	return nil
}

// settleAll reads and accepts each delivery, and then calls settled.
func settleAll(ctx context.Context, k *client.Consumer, settled func()) error {
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, d.Body()); err != nil {
			return err
		}
		if err := d.Accept(ctx); err != nil {
			return err
		}
		settled()
	}
	return nil
}

// Send implements load.Session.
func (s *weidaSession) Send(ctx context.Context, queue int, body []byte, done func(error)) error {
	m := client.Message{Bytes: body}
	if len(body) > wire.InlineMax {
		m = client.Message{Body: bytes.NewReader(body), Length: int64(len(body))}
	}
	return s.producers[queue].Send(ctx, m, func(r client.Result) { done(checkResult(r, s.driver.want)) })
}

// checkResult returns an error unless the message was acknowledged with the wanted evidence.
func checkResult(r client.Result, want wire.Want) error {
	switch {
	case r.Outcome != client.OK:
		return fmt.Errorf("message %d: %s: %w", r.Seq, r.Outcome, r.Err)
	case !r.Evidence.Covers(want):
		return fmt.Errorf("message %d: evidence %v, want %v", r.Seq, r.Evidence, want)
	}
	return nil
}

// Verify implements load.Session.
func (s *weidaSession) Verify(ctx context.Context, published int64) (float64, error) {
	if err := s.endProfile(); err != nil {
		return 0, err
	}
	want := s.before
	want.stored += published
	if s.consumers != nil {
		want.accepted += published
	}
	for i, k := range s.consumers {
		stale, err := k.Flush(ctx)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", queueName(i), err)
		}
		if len(stale) > 0 {
			return 0, fmt.Errorf("%s: %s had no effect: %w", queueName(i), plural(len(stale), "settle"), stale[0].Err)
		}
	}
	err := load.Await(ctx, func() error {
		got, err := s.driver.nodes.messageCounts()
		if err == nil && got != want {
			err = fmt.Errorf("the leaders count %+v, and the client counts %+v", got, want)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	rounds, err := s.driver.nodes.rounds()
	return rounds - s.rounds, err
}

func (s *weidaSession) endProfile() error {
	stop := s.stopProfile
	if stop == nil {
		return nil
	}
	s.stopProfile = nil
	return stop()
}

// Close implements load.Session.
func (s *weidaSession) Close() error {
	s.cancel()
	s.consuming.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(s.endProfile(), s.driver.eachQueue(func(i int) error {
		if s.consumers != nil && s.consumers[i] != nil {
			s.consumers[i].Close()
		}
		if s.producers[i] == nil {
			return nil
		}
		return s.producers[i].Close(ctx)
	}))
}

// profileAll starts CPU profiles of the nodes and of this process, in the files prefix.node1 and so on, and
// prefix.client.
func profileAll(nodes *cluster, prefix string) (stop func() error, err error) {
	for i, p := range nodes.procs {
		if _, err := p.call(nodeRequest{Op: opStartProfile, File: prefix + "." + nodeName(i)}); err != nil {
			return nil, err
		}
	}
	f, err := os.Create(prefix + ".client")
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		return errors.Join(f.Close(), nodes.stopProfile())
	}, nil
}
