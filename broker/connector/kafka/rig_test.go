package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
)

const (
	testTopic = "orders"
	testGroup = "weida-test"
)

type policy = map[string]string

// rig is a kfake cluster with the topic testTopic.
type rig struct {
	*kfake.Cluster
	t       *testing.T
	ctx     context.Context
	address string
	options driver.Options
	queue   map[string]driver.Progress // by partition
	// What Recall answers.
	known, replaced bool
}

func newRig(t *testing.T, partitions int32, configs policy, opts ...kfake.Opt) *rig {
	t.Helper()
	c, err := kfake.NewCluster(opts...)
	must(t, err)
	t.Cleanup(c.Close)
	must(t, c.CreateTopic(testTopic, partitions, configs))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	r := &rig{
		Cluster: c, t: t, ctx: ctx, address: "kafka://" + strings.Join(c.ListenAddrs(), ","),
		options: driver.Options{Name: testGroup, Window: 100, Credentials: driver.Credentials{TLS: &tls.Config{}}},
		queue:   make(map[string]driver.Progress),
	}
	r.options.Stored = func(_ context.Context, name string) (driver.Progress, error) { return r.queue[name], nil }
	r.options.Recall = func(context.Context, string, string) (bool, bool, error) { return r.known, r.replaced, nil }
	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantReason(t *testing.T, err error, want driver.Reason) {
	t.Helper()
	if e, ok := errors.AsType[*driver.Error](err); !ok || e.Reason != want {
		t.Fatalf("got %#v (%v), want the reason %s", e, err, want)
	}
}

func (r *rig) remote(source bool, p policy) driver.Remote {
	r.t.Helper()
	all := policy{"topic": testTopic}
	maps.Copy(all, p)
	remote, err := Driver{}.Parse(driver.Spec{Source: source, Address: r.address, Policy: all})
	must(r.t, err)
	return remote
}

func (r *rig) openSource(p policy) (*source, error) {
	s, err := r.remote(true, p).OpenSource(r.ctx, r.options)
	if err != nil {
		return nil, err
	}
	r.t.Cleanup(func() { must(r.t, s.Close()) })
	return s.(*source), nil
}

func (r *rig) openSink(p policy) (*sink, error) {
	s, err := r.remote(false, p).OpenSink(r.ctx, r.options)
	if err != nil {
		return nil, err
	}
	r.t.Cleanup(func() { must(r.t, s.Close()) })
	return s.(*sink), nil
}

func (r *rig) source(p policy) *source {
	r.t.Helper()
	s, err := r.openSource(p)
	must(r.t, err)
	return s
}

func (r *rig) sink(p policy) *sink {
	r.t.Helper()
	s, err := r.openSink(p)
	must(r.t, err)
	return s
}

// bare returns a client that produces to the partition that a record names.
func (r *rig) bare(opts ...kgo.Opt) *kgo.Client {
	r.t.Helper()
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(r.ListenAddrs()...), kgo.DefaultProduceTopic(testTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics())...)
	must(r.t, err)
	r.t.Cleanup(c.Close)
	return c
}

// produce writes one record for each word.
func (r *rig) produce(partition int32, words string) {
	r.t.Helper()
	var records []*kgo.Record
	for word := range strings.FieldsSeq(words) {
		records = append(records, &kgo.Record{Partition: partition, Value: []byte(word)})
	}
	must(r.t, r.bare().ProduceSync(r.ctx, records...).FirstErr())
}

// receive returns at least n messages.
func (r *rig) receive(s *source, n int) (list []driver.Received) {
	r.t.Helper()
	for len(list) < n {
		more, err := s.Receive(r.ctx)
		must(r.t, err)
		list = append(list, more...)
	}
	return list
}

// expect receives the messages whose bodies are the words.
func (r *rig) expect(s *source, words string) []driver.Received {
	r.t.Helper()
	list := r.receive(s, len(strings.Fields(words)))
	var got []string
	for _, m := range list {
		got = append(got, string(m.Body))
	}
	if strings.Join(got, " ") != words {
		r.t.Fatalf("received %q, want %q", got, words)
	}
	return list
}

// send returns the result of each message.
func (r *rig) send(s *sink, list ...driver.Message) []error {
	r.t.Helper()
	results, done := make([]error, len(list)), make(chan struct{}, len(list))
	for i, m := range list {
		finish := func(err error) { results[i] = err; done <- struct{}{} }
		if err := s.Send(r.ctx, driver.Sent{Message: m}, finish); err != nil {
			finish(err)
		}
	}
	for range list {
		select {
		case <-done:
		case <-r.ctx.Done():
			r.t.Fatal("the sink did not call done")
		}
	}
	return results
}

func text(body string) driver.Message { return driver.Message{Body: []byte(body)} }
