package scenario

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/bench/internal/cluster"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/testca"
	"weida/workload/load"
	"weida/workload/load/amqpload"
)

// smallSize is the size of a body whose size does not matter.
const smallSize = 256

func smallBody() []byte { return new(load.Bodies).Next(smallSize) }

// fill publishes the messages from up to to, which message makes, to the first queue.
func (t trial) fill(from, to int, message func(i int) client.Message) {
	t.Fill(func(yield func(client.Message) bool) {
		for i := from; i < to; i++ {
			if !yield(message(i)) {
				return
			}
		}
	})
}

func measureDelayed(ctx context.Context, r *run) error {
	noScrub := map[string]any{"scrub": map[string]int{"bytesPerSecond": -1}}
	return r.withTrial(ctx, cluster.Spec{Queues: 1, Replicas: 1, Settings: noScrub}, func(t trial) {
		measure := func(when string, delayed int) {
			t.Pause(r.rest)
			t.idleCPU(when)
			t.memory(when)
			q := t.Leader()
			t.Do(func() error {
				return runner.FailIf(q.Live.Delayed != uint64(delayed), "the queue has %d delayed messages, want %d",
					q.Live.Delayed, delayed)
			})
		}
		measure("empty", 0)
		body := smallBody()
		t.fill(0, r.count, func(i int) client.Message { // no two neighbours share a deadline
			return client.Message{Bytes: body, Delay: 24*time.Hour + time.Duration(i)*53_398_117%86_400_000*time.Millisecond}
		})
		measure("filled", r.count)
		t.Restart()
		measure("restarted", r.count)
	})
}

func measureKeys(ctx context.Context, r *run) error {
	want := uint64(r.count)
	spec := cluster.Spec{Queues: 1, Replicas: runner.Nodes, Deduplication: control.Deduplication{
		Keys: want, Window: control.Duration(24 * time.Hour),
	}}
	key := func(i int) string { return "00000000-0000-4000-8000-" + strconv.Itoa(1e11+i) } // as long as a UUID
	return r.withTrial(ctx, spec, func(t trial) {
		measure := func(when string) {
			t.Pause(r.rest)
			t.memory(when)
		}
		t.publishKeys(func(int) string { return "" })
		measure("without keys")
		t.publishKeys(key)
		measure("with keys")
		t.Restart()
		measure("restarted")
		t.publishKeys(key)
		q := t.Leader()
		t.Do(func() error {
			return runner.FailIf(q.Live.Keys != want || q.Live.Repeats != want || q.Live.In != 2*want,
				"not each of the %d keys was remembered: %+v", want, q.Live)
		})
	})
}

// keysBatch is how many messages the queue holds before it is purged.
const keysBatch = 100_000

// publishKeys publishes a message for each key, and purges them.
func (t trial) publishKeys(key func(int) string) {
	body := smallBody()
	for first := 0; first < t.run.count; first += keysBatch {
		t.fill(first, min(first+keysBatch, t.run.count), func(i int) client.Message {
			return client.Message{Bytes: body, IdempotencyKey: key(i)}
		})
		t.Do(func() error {
			_, err := t.Cluster.Admins[0].Purge(t.Ctx, cluster.QueueName(0), false)
			return err
		})
	}
}

func measureConnections(ctx context.Context, r *run) error {
	files, err := testca.WritePeerFiles(r.Dir)
	if err != nil {
		return err
	}
	root, err := os.ReadFile(files.Root)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	spec := cluster.Spec{Queues: 1, Replicas: 1, AMQP: true, Settings: map[string]any{
		"https": "127.0.0.1:0", "certificate": map[string]string{"chain": files.Cert, "key": files.Key},
	}}
	return r.withTrial(ctx, spec, func(t trial) {
		const atOnce = 32
		url, open := strings.Replace(t.Cluster.URLs[0], "amqp:", "amqps:", 1), make([]*amqp091.Connection, r.count)
		t.memory("before")
		t.Do(func() error { // after a failure, the connections end with the node
			return load.ForEach(len(open), atOnce, func(i int) (err error) {
				open[i], err = dialAndPublish(url, roots)
				return err
			})
		})
		t.idleCPU("connected")
		t.memory("connected")
		t.Do(func() error { // Close fails unless the node still answers
			return load.ForEach(len(open), atOnce, func(i int) error { return open[i].Close() })
		})
	})
}

// dialAndPublish connects, publishes to the first queue, and waits for the confirm.
func dialAndPublish(url string, roots *x509.CertPool) (*amqp091.Connection, error) {
	conn, err := amqp091.DialTLS(url, &tls.Config{RootCAs: roots})
	if err != nil {
		return nil, err
	}
	p, err := amqpload.OpenProducer(conn, cluster.QueueName(0))
	confirmed := make(chan error, 1)
	if err == nil {
		err = p.Send(smallBody(), func(err error) { confirmed <- err })
	}
	if err == nil {
		err = <-confirmed
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}
