//go:build system

package interop

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"weida/broker/connector/driver"
	"weida/broker/control"
)

// kafkaCluster is what the scenarios need that run against both kfake and Apache Kafka.
type kafkaCluster interface {
	system
	client(opts ...kgo.Opt) (*kgo.Client, error)
	admin(t *testing.T) *kadm.Client
	// createSingle creates a topic with one partition.
	createSingle(ctx context.Context, name string, configs map[string]string) error
	setPartitions(ctx context.Context, topic string, partitions int) error
	// changeLeaders gives each partition of the topic a new leader epoch.
	changeLeaders(ctx context.Context, topic string) error
	// cleanLogs applies retention and compaction, unless the brokers do that by themselves.
	cleanLogs()
	// resetOffsets sets a group's offset for a topic with one partition, as an operator does.
	resetOffsets(ctx context.Context, group, topic string, offset int64) error
}

// kafkaClient is the bare client of a Kafka cluster, simulated or real.
type kafkaClient struct {
	addr string // one or more HOST:PORT, with commas
}

func (k kafkaClient) Addr() string { return k.addr }

func (k kafkaClient) Spec(d direction, name string) control.ConnectorSpec {
	spec := control.ConnectorSpec{
		Protocol: "kafka", Address: "kafka://" + k.addr, Policy: map[string]string{"topic": name},
		Evidence: "stored:flushed", Loss: "none",
	}
	if d == sink {
		spec.Evidence, spec.Loss = "replicated:2", "duplicates,power-cut"
	}
	return spec
}

func (k kafkaClient) Key(string) string { return "customer 7" }

func (k kafkaClient) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(k.addr, ",")...), kgo.DisableClientMetrics(),
		kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))...)
}

func (k kafkaClient) admin(t *testing.T) *kadm.Client {
	t.Helper()
	c, err := k.client()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return kadm.NewClient(c)
}

func (k kafkaClient) Publish(ctx context.Context, name string, list []message) error {
	c, err := k.client(kgo.DefaultProduceTopic(name))
	if err != nil {
		return err
	}
	defer c.Close()
	records := make([]*kgo.Record, len(list))
	for i, m := range list {
		r := &kgo.Record{Value: m.Body}
		if m.Key != "" {
			r.Key = []byte(m.Key)
		}
		if m.ContentType != "" {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: driver.HeaderContentType, Value: []byte(m.ContentType)})
		}
		for name, value := range m.Headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
		records[i] = r
	}
	return c.ProduceSync(ctx, records...).FirstErr()
}

func (k kafkaClient) Consume(ctx context.Context, name string, each func(message) bool) error {
	c, err := k.client(kgo.ConsumeTopics(name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			m := message{Body: r.Value, Key: string(r.Key), Headers: make(map[string]string)}
			for _, h := range r.Headers {
				m.Headers[h.Key] = string(h.Value)
			}
			if m.ContentType = m.Headers[driver.HeaderContentType]; !each(m) {
				return nil
			}
		}
		if err := kadm.NewClient(c).CommitAllOffsets(ctx, "bare-"+name, kadm.OffsetsFromFetches(fetches)); err != nil {
			return err
		}
	}
}
