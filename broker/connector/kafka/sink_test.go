package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

func TestRecordsSurviveBothWays(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	v, empty := []byte("v"), []byte{}
	header := func(key string, value []byte) kgo.RecordHeader { return kgo.RecordHeader{Key: key, Value: value} }
	records := []*kgo.Record{
		{Value: v},
		{Key: empty, Value: empty},
		{Key: []byte{0, 0xff}},
		{Key: v, Value: v, Headers: []kgo.RecordHeader{
			header("Content-Type", []byte("text/plain")), header("a", nil), header("a", empty), header("", v),
		}},
		{Value: empty, Headers: []kgo.RecordHeader{
			header(driver.HeaderKey, v), header("Weida-Tombstone", []byte("true")), header(headerNulls, []byte("3")),
			header(driver.HeaderNames, empty),
		}},
		{Key: v, Headers: []kgo.RecordHeader{header(driver.HeaderKey, empty)}},
	}
	must(t, r.bare().ProduceSync(r.ctx, records...).FirstErr())
	var list []driver.Message
	for _, m := range r.receive(r.source(nil), len(records)) {
		must(t, m.Unfit)
		list = append(list, m.Message)
	}
	if h := list[3].Headers; h.Get(driver.HeaderContentType) != "text/plain" || h.Get(driver.HeaderKey) != "v" {
		t.Errorf("the headers are %q", h)
	}
	must(t, r.CreateTopic("copy", 1, nil))
	must(t, errors.Join(r.send(r.sink(policy{"topic": "copy"}), list...)...))
	c := r.bare(kgo.ConsumeTopics("copy"))
	for i, want := range records {
		fetches := c.PollRecords(r.ctx, 1)
		must(t, fetches.Err())
		got := fetches.Records()[0]
		if len(got.Headers) == 0 {
			got.Headers = nil
		}
		if d := cmp.Diff(want.Key, got.Key) + cmp.Diff(want.Value, got.Value) + cmp.Diff(want.Headers, got.Headers); d != "" {
			t.Errorf("record %d: %s", i, d)
		}
	}
}

func TestSinkAddsMissingMessageID(t *testing.T) {
	t.Parallel()
	for want, headers := range map[string]wire.Headers{"id": nil, "own": {{Key: driver.HeaderMessageID, Value: "own"}}} {
		h := recordOf(driver.Sent{Message: driver.Message{Headers: headers}, ID: "id"}).Headers
		if len(h) != 1 || h[0].Key != driver.HeaderMessageID || string(h[0].Value) != want {
			t.Errorf("got %q, want the id %s", h, want)
		}
	}
}

func TestOnlyTheLargeRecordIsUnfit(t *testing.T) {
	t.Parallel()
	for _, acks := range []string{"all", "1"} {
		for _, hidden := range []bool{false, true} {
			t.Run(fmt.Sprintf("acks=%s,hidden=%v", acks, hidden), func(t *testing.T) {
				t.Parallel()
				r := newRig(t, 1, policy{configMaxBytes: "2000"})
				if hidden {
					r.hideConfigs(kerr.TopicAuthorizationFailed)
				}
				// A batch of one record is 70 bytes larger than its body.
				sizes := []int{10, 1931, 900, 900, 900, 1930, 5000, 5000, 1, 1929}
				var list []driver.Message
				var fit []string
				for i, size := range sizes {
					body := strings.Repeat(string(rune('a'+i)), size)
					if list = append(list, text(body)); size <= 1930 {
						fit = append(fit, body)
					}
				}
				for i, err := range r.send(r.sink(policy{"acks": acks, "compression": "none"}), list...) {
					if _, unfit := errors.AsType[*driver.UnfitError](err); unfit != (sizes[i] > 1930) || !unfit && err != nil {
						t.Errorf("message %d of %d bytes: %v", i, sizes[i], err)
					}
				}
				r.expect(r.source(nil), strings.Join(fit, " "))
			})
		}
	}
}

// Kafka refuses a batch with INVALID_RECORD if a compacted topic gets a record without a key. kfake has no such check.
func TestOnlyTheInvalidRecordIsUnfit(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Produce}, Topic: testTopic, Err: kerr.InvalidRecord, Count: -1,
		When: func(req kmsg.Request) bool { return strings.Contains(string(req.AppendTo(nil)), "invalid") },
	})
	results := r.send(r.sink(policy{"compression": "none"}), text("a"), text("b"), text("invalid"), text("c"), text("d"))
	for i, err := range results {
		if _, unfit := errors.AsType[*driver.UnfitError](err); unfit != (i == 2) || !unfit && err != nil {
			t.Errorf("message %d: %v", i, err)
		}
	}
	r.expect(r.source(nil), "a b c d")
}

func TestSinkFollowsLeaders(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	s, reader := r.sink(nil), r.source(nil)
	for _, word := range []string{"a", "b", "c"} {
		must(t, r.send(s, text(word))[0])
		must(t, reader.Acknowledge(r.ctx, r.expect(reader, word)))
		r.ShufflePartitionLeaders()
	}
}

func TestSinkReportsTooFewReplicas(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: testTopic, Err: kerr.NotEnoughReplicas, Count: -1})
	for _, err := range r.send(r.sink(nil), text("a"), text("b")) {
		wantReason(t, err, driver.Refused)
	}
}

func (r *rig) hideConfigs(err *kerr.Error) *kfake.FaultHandle {
	return r.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: err, Count: -1})
}

func summary(g driver.Guarantee) string { return fmt.Sprint(g.Evidence, g.Losses) }

func TestGuaranteeFollowsConfigs(t *testing.T) {
	t.Parallel()
	written, unclean := wire.Stored(wire.Written), []string{driver.LossUncleanElection}
	own := func(minInSync, unclean string) configs {
		return configs{configMinInSync: {value: minInSync}, configUnclean: {value: unclean}}
	}
	safe := own("2", "false")
	byDefault := configs{configMinInSync: {value: "2"}, configUnclean: {value: "false", inherited: true}}
	for _, c := range []struct {
		leaderAck bool
		replicas  int
		configs   configs
		evidence  wire.Evidence
		losses    []string
	}{
		{false, 3, safe, wire.Replicated(2, wire.Written), nil},
		{false, 1, safe, written, nil},
		{false, 2, own("3", "true"), wire.Replicated(2, wire.Written), unclean},
		{false, 3, own("1", "false"), written, nil},
		{false, 3, own("x", "x"), written, unclean},
		{false, 3, nil, written, unclean},
		{false, 3, byDefault, wire.Replicated(2, wire.Written), unclean},
		{false, 1, byDefault, written, nil},
		{false, 1, own("1", "true"), written, nil},
		{false, 1, nil, written, nil},
		{true, 3, safe, written, unclean},
		{true, 1, safe, written, nil},
	} {
		r := &remote{leaderAck: c.leaderAck}
		g := r.sinkGuarantee(layout{minReplicas: c.replicas, maxReplicas: c.replicas}, c.configs)
		if summary(g) != fmt.Sprint(c.evidence, c.losses) || !r.Bounds().Evidence.Covers(g.Evidence) {
			t.Errorf("%+v: got %+v", c, g)
		}
	}
}

// Each leader applies its own default of min.insync.replicas, and the controller its own for unclean elections.
func TestOneBrokersDefaultsProveNothing(t *testing.T) {
	t.Parallel()
	const brokers = 3
	r := newRig(t, brokers, nil, kfake.NumBrokers(brokers))
	var weak atomic.Int32 // the broker whose min.insync.replicas is 1
	var source atomic.Int32
	r.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		minInSync, from := "2", kmsg.ConfigSource(source.Load())
		if r.CurrentNode() == weak.Load() {
			minInSync = "1"
		}
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: testTopic,
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: configMinInSync, Value: &minInSync, Source: from},
				{Name: configUnclean, Value: new("false"), Source: from},
			},
		}}
		return resp, nil, true
	})
	for i := range int32(brokers) {
		must(t, r.MoveTopicPartition(testTopic, i, i))
	}
	source.Store(int32(kmsg.ConfigSourceStaticBrokerConfig))
	for i := range int32(brokers) {
		weak.Store(i)
		g := r.sink(nil).Guarantee()
		if summary(g) != fmt.Sprint(wire.Stored(wire.Written), []string{driver.LossUncleanElection}) ||
			!strings.Contains(g.Basis, "set "+configUnclean+"=false on the topic") {
			t.Errorf("with a weak broker %d: %+v", i, g)
		}
	}
	// Broker 0 leads every partition. The others are in sync, and can become leader at any time.
	for i := range int32(brokers) {
		must(t, r.MoveTopicPartition(testTopic, i, 0))
	}
	for i := range int32(4 * brokers) { // franz-go begins with a random broker
		weak.Store(i % brokers)
		if g := r.sink(nil).Guarantee(); g.Evidence != wire.Stored(wire.Written) {
			t.Errorf("with a weak follower %d: %+v", i%brokers, g)
		}
	}
	weak.Store(-1)
	source.Store(int32(kmsg.ConfigSourceDynamicTopicConfig))
	if g := r.sink(nil).Guarantee(); g.Evidence != wire.Replicated(2, wire.Written) || len(g.Losses) > 0 {
		t.Errorf("with the topic's own values: %+v", g)
	}
}

func TestProbeReadsConfigsAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t, 2, policy{configMinInSync: "2"})
	s := r.sink(nil)
	if g := s.Guarantee(); g.Evidence != wire.Replicated(2, wire.Written) {
		t.Fatalf("got %+v", g)
	}
	transient := r.hideConfigs(kerr.RequestTimedOut)
	_, err := s.Probe(r.ctx)
	wantReason(t, err, driver.Unreachable)
	transient.Remove()
	r.hideConfigs(kerr.TopicAuthorizationFailed)
	g, err := s.Probe(r.ctx)
	must(t, err)
	if g.Evidence != wire.Stored(wire.Written) || len(g.Losses) != 1 || !strings.Contains(g.Basis, "DescribeConfigs") {
		t.Fatalf("got %+v", g)
	}
}

// A broker that has no replica of the topic applies no default to it.
func TestOtherBrokersDefaultsDoNotCount(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil, kfake.NumBrokers(4)) // a partition has three replicas
	l, err := r.sink(nil).describe(r.ctx)
	must(t, err)
	r.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		minInSync := map[bool]string{true: "2", false: "1"}[slices.Contains(l.inSync, r.CurrentNode())]
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: testTopic,
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: configMinInSync, Value: &minInSync, Source: kmsg.ConfigSourceStaticBrokerConfig},
			},
		}}
		return resp, nil, true
	})
	for range 30 { // franz-go asks a random broker first
		if g := r.sink(nil).Guarantee(); len(l.inSync) != 3 || g.Evidence != wire.Replicated(2, wire.Written) {
			t.Fatalf("with the replicas %v: %+v", l.inSync, g)
		}
	}
}

// After an unclean election, the new leader gives a record an offset that Kafka has confirmed before.
func TestSinkReportsReusedOffset(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	remote := r.remote(false, nil)
	reportsLoss := func(words ...string) bool { // with a new connection
		s, err := remote.OpenSink(r.ctx, r.options)
		must(t, err)
		defer func() { must(t, s.Close()) }()
		for _, word := range words {
			must(t, r.send(s.(*sink), text(word))[0])
		}
		g, err := s.(*sink).Probe(r.ctx)
		must(t, err)
		return strings.Contains(g.Basis, "lost confirmed records of partition 0, and gave their offset 1 ")
	}
	if reportsLoss("a", "b") || reportsLoss("c") {
		t.Error("the sink reports a loss in a complete log")
	}
	r.ControlKey(kmsg.Produce.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		topic, resp := req.(*kmsg.ProduceRequest).Topics[0], req.ResponseKind().(*kmsg.ProduceResponse)
		p := kmsg.NewProduceResponseTopicPartition()
		p.BaseOffset = 1
		resp.Topics = []kmsg.ProduceResponseTopic{
			{Topic: topic.Topic, TopicID: topic.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{p}},
		}
		return resp, nil, true
	})
	if !reportsLoss("d") || !reportsLoss("e") {
		t.Error("the sink does not report the loss")
	}
	must(t, r.DeleteTopic(testTopic))
	must(t, r.CreateTopic(testTopic, 1, nil))
	if reportsLoss() || reportsLoss("f", "g") {
		t.Error("the sink reports a loss in a new topic")
	}
}

func TestProbeFindsNewPartitions(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	s := r.sink(nil)
	must(t, r.send(s, text("a"))[0])
	_, err := kadm.NewClient(r.bare()).CreatePartitions(r.ctx, 1, testTopic)
	must(t, err)
	_, err = s.Probe(r.ctx)
	must(t, err)
	// Without the probe, franz-go would read the metadata again after a minute.
	for i := 0; r.PartitionInfo(testTopic, 1).HighWatermark == 0; i++ {
		if i == 3000 {
			t.Fatal("the sink does not use the new partition")
		}
		must(t, r.send(s, driver.Message{Headers: wire.Headers{{Key: driver.HeaderKey, Value: fmt.Sprint(i)}}})[0])
		time.Sleep(10 * time.Millisecond)
	}
}
