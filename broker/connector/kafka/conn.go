package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
)

const (
	// requestTimeout bounds a request with its retries, which are enough to follow a change of leader.
	requestTimeout = 10 * time.Second
	requestRetries = 8
	retryPause     = 200 * time.Millisecond
	// checkInterval is how often a source, or a sink that waits, checks the topic and its leaders. franz-go retries
	// fetches and records without a report, so nothing else shows that a broker is gone.
	checkInterval = 2 * time.Second
)

// conn is a client for one topic.
type conn struct {
	*remote
	client *kgo.Client
	id     topicID // of the topic when the client connected
	// saslClosed says that a broker ended the latest authentication by closing the connection.
	saslClosed atomic.Bool
}

// topicID is zero before Kafka 2.8.
type topicID [16]byte

// layout is the metadata of a topic.
type layout struct {
	id          topicID
	partitions  int32
	minReplicas int
	maxReplicas int
	leaders     map[int32]int32 // the broker by partition, for those that have a leader
	inSync      []int32         // the in-sync replicas of all partitions; a broker can occur more than once
	epochs      map[int32]int32 // of those leaders; -1 before Kafka 2.1
	// leaderless has the partitions that a source leaves aside, in order. It never has all, and is empty for a sink.
	leaderless []int32
}

// connect returns a client that has found the topic and reached its leaders.
func (r *remote) connect(ctx context.Context, o driver.Options, opts ...kgo.Opt) (*conn, layout, error) {
	mechanism, err := r.authentication(o.Credentials)
	if err != nil {
		return nil, layout{}, err
	}
	c := &conn{remote: r}
	opts = append(opts,
		kgo.SeedBrokers(r.brokers...), kgo.ClientID(o.Name), kgo.DisableClientMetrics(), kgo.WithHooks(c),
		kgo.DialTimeout(requestTimeout/2), kgo.RequestRetries(requestRetries), kgo.RetryTimeout(requestTimeout/2),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryPause }),
		kgo.MetadataMinAge(retryPause), kgo.MetadataMaxAge(time.Minute))
	if r.tls {
		opts = append(opts, kgo.DialTLSConfig(o.Credentials.TLS))
	}
	if mechanism != nil {
		opts = append(opts, kgo.SASL(markedMechanism{mechanism}))
	}
	if c.client, err = kgo.NewClient(opts...); err != nil {
		return nil, layout{}, fmt.Errorf("configure the Kafka client: %w", err)
	}
	var l layout
	if err = c.chooseSeed(ctx); err == nil {
		l, err = c.check(ctx)
	}
	if err != nil {
		c.client.Close()
		if mechanism == nil {
			err = explainMissingSASL(err)
		}
		return nil, layout{}, err
	}
	c.id = l.id
	return c, l, nil
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (c *conn) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key == kmsg.SASLAuthenticate.Int16() {
		c.saslClosed.Store(errors.Is(err, io.EOF))
	}
}

// check returns the topic's layout. It fails unless the topic is still the same, and every partition answers that is
// not left aside.
func (c *conn) check(ctx context.Context) (layout, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	l, err := c.describe(ctx)
	if err != nil {
		return l, c.explain("read the metadata", err)
	}
	if c.id != (topicID{}) && c.id != l.id {
		reason := driver.NotFound
		if c.source {
			reason = driver.PositionLost
		}
		return l, &driver.Error{
			Reason: reason, Err: fmt.Errorf("topic %s was deleted and created again", c.topic),
			Advice: "the connector continues with the new topic",
		}
	}
	_, err = c.listOffsets(ctx, l, logStart)
	return l, err
}

func (c *conn) describe(ctx context.Context) (layout, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &c.topic}}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return layout{}, err
	}
	if len(resp.Topics) != 1 {
		return layout{}, errIncomplete
	}
	t := resp.Topics[0]
	if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
		return layout{}, err
	}
	if len(t.Partitions) == 0 {
		return layout{}, errIncomplete
	}
	l := layout{id: t.TopicID, partitions: int32(len(t.Partitions)), minReplicas: len(t.Partitions[0].Replicas)}
	l.leaders, l.epochs = make(map[int32]int32), make(map[int32]int32)
	for _, p := range t.Partitions {
		if p.Leader >= 0 {
			l.leaders[p.Partition], l.epochs[p.Partition] = p.Leader, p.LeaderEpoch
		}
		l.inSync = append(l.inSync, p.ISR...)
		l.minReplicas, l.maxReplicas = min(l.minReplicas, len(p.Replicas)), max(l.maxReplicas, len(p.Replicas))
		if c.source && p.Leader < 0 {
			l.leaderless = append(l.leaderless, p.Partition)
		}
	}
	if len(l.leaderless) == len(t.Partitions) {
		return layout{}, kerr.LeaderNotAvailable
	}
	slices.Sort(l.leaderless)
	return l, nil
}

// bound is one of the offsets that a leader lists.
type bound struct {
	timestamp int64
	isolation int8
	// optional leaves out a partition whose leader withholds the offset. A new leader withholds the end until enough
	// replicas have its log, which lasts as long as fewer than min.insync.replicas are in sync.
	optional bool
}

var (
	logStart  = bound{timestamp: -2}
	logEnd    = bound{timestamp: -1, optional: true}
	stableEnd = bound{timestamp: -1, isolation: 1} // before the first open transaction
)

// listOffsets returns an offset for each partition that is not left aside.
func (c *conn) listOffsets(ctx context.Context, l layout, b bound) (offsets, error) {
	const action = "list the offsets"
	topic := kmsg.ListOffsetsRequestTopic{Topic: c.topic}
	for i := range l.partitions {
		if slices.Contains(l.leaderless, i) {
			continue
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, b.timestamp
		topic.Partitions = append(topic.Partitions, p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel, req.Topics = b.isolation, []kmsg.ListOffsetsRequestTopic{topic}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, c.explain(action, err)
	}
	found, withheld := make(offsets), make(map[int32]bool)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			withheld[p.Partition] = b.optional && p.ErrorCode == kerr.OffsetNotAvailable.Code
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil && !withheld[p.Partition] {
				return nil, c.explain(action, err)
			}
			found[p.Partition] = kgo.EpochOffset{Epoch: p.LeaderEpoch, Offset: p.Offset}
		}
	}
	listed := make(offsets)
	for _, p := range topic.Partitions {
		if withheld[p.Partition] {
			continue
		}
		o, ok := found[p.Partition]
		if !ok || o.Offset < 0 {
			return nil, c.explain(action, errIncomplete)
		}
		listed[p.Partition] = o
	}
	return listed, nil
}
