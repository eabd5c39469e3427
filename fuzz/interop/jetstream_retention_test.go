//go:build system

package interop

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

func (f *flow) withStream(j *jetStream, what string, do func(context.Context, jetstream.Stream) error) {
	f.t.Helper()
	f.askJetStream(j, what, func(ctx context.Context, api jetstream.JetStream) error {
		stream, err := api.Stream(ctx, f.remote)
		if err != nil {
			return err
		}
		return do(ctx, stream)
	})
}

// Each stream loses unread messages while the node is stopped, except the one that has only lost what was read.
func TestJetStreamSourceStopsAtRemovedMessages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	start := func(config jetstream.StreamConfig, subject string) *flow {
		f := r.newFlow(j.with(config), source)
		if subject != "" {
			f.spec.Policy["subject"] = f.remote + subject
		}
		f.create(control.QueueSpec{})
		if config.MaxMsgs > 0 { // what is gone before the first start is no loss
			f.feed(numbered(100, 110))
		}
		f.feed(numbered(0, 5))
		f.apply()
		return f
	}
	five := jetstream.StreamConfig{MaxMsgs: 5}
	trimmed, covered, filtered, current := start(five, ""), start(five, ".>"), start(five, ".new"), start(five, "")
	work := start(jetstream.StreamConfig{MaxMsgs: 5, Retention: jetstream.WorkQueuePolicy}, "")
	purged, holed := start(jetstream.StreamConfig{}, ""), start(jetstream.StreamConfig{}, "")
	for _, f := range []*flow{trimmed, covered, filtered, current, work, purged, holed} {
		f.inOrder(5)
	}

	r.must(r.Nodes[0].Stop())
	for _, f := range []*flow{trimmed, covered, work, purged, holed} {
		f.feed(numbered(5, 12))
	}
	current.feed(numbered(5, 10))
	filtered.feed(slices.Concat(slices.Repeat([]message{{Key: filtered.remote + ".other"}}, 9), numbered(5, 7)))
	purged.withStream(j, "purge", func(ctx context.Context, s jetstream.Stream) error { return s.Purge(ctx) })
	holed.withStream(j, "delete", func(ctx context.Context, s jetstream.Stream) error { return s.DeleteMsg(ctx, 9) })
	r.must(r.Start(r.Nodes[0]))

	for _, f := range []*flow{trimmed, covered, work} {
		f.stopsWith(driver.PositionLost, "sequence 16")
		f.inOrder(5)
	}
	purged.stopsWith(driver.PositionLost, "sequence 6")
	holed.stopsWith(driver.PositionLost, "sequence 9")
	holed.inOrder(8)
	current.inOrder(10)
	filtered.inOrder(7)
	filtered.readyWith("does not show whether")

	trimmed.spec.Policy["consumer"] = "again"
	trimmed.apply()
	holed.spec.Loss = driver.LossCompaction
	holed.apply()
	if first, second := trimmed.queued(10), holed.queued(11); len(first) != 10 || len(second) != 11 {
		t.Errorf("the queues have %d and %d messages", len(first), len(second))
	}
}

// A source with a filter waits for room in its queue, and has seen a message that the stream then removes. Another one
// is idle while the stream removes messages of other subjects.
func TestJetStreamFilteredSourceStopsOnlyAtItsOwnMessages(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	behind, idle := r.newFlow(j, source), r.newFlow(j.with(jetstream.StreamConfig{MaxMsgs: 5}), source)
	for _, f := range []*flow{behind, idle} {
		f.spec.Policy["subject"] = j.Key(f.remote)
		f.spec.Policy["consumer"] = "picky"
		f.spec.Policy["window"] = "2"
		f.create(control.QueueSpec{Limits: control.QueueLimits{Messages: 3}})
		f.apply()
		f.feed(numbered(0, 1))
		f.inOrder(1)
	}
	behind.feed(numbered(1, 40))
	idle.feed(slices.Repeat([]message{{Key: idle.remote + ".other"}}, 20))
	saved := func(f *flow, key string, least float64) {
		f.withStream(j, "the source saves "+key, func(ctx context.Context, s jetstream.Stream) error {
			c, err := s.Consumer(ctx, "picky")
			if err != nil {
				return err
			}
			var progress map[string]any
			err = json.Unmarshal([]byte(c.CachedInfo().Config.Metadata["weida.progress"]), &progress)
			if n, _ := progress[key].(float64); err == nil && n < least {
				err = fmt.Errorf("it has %v", progress)
			}
			return err
		})
	}
	saved(behind, "awaited", 1)
	saved(idle, "next", 22)
	behind.withStream(j, "purge", func(ctx context.Context, s jetstream.Stream) error { return s.Purge(ctx) })
	r.createQueue(behind.spec.Queue, control.QueueSpec{Limits: control.QueueLimits{Messages: 100}})
	behind.stopsWith(driver.PositionLost, "before the source had stored it")

	r.must(r.Nodes[0].Stop())
	r.must(r.Start(r.Nodes[0]))
	behind.stopsWith(driver.PositionLost, "before the source had stored it")
	idle.feed(numbered(1, 2))
	idle.inOrder(2)
	if s, err := idle.state(); err != nil || strings.Contains(s.Activity.Basis, "does not show") {
		t.Errorf("the idle source has %+v, %v", s.Activity, err)
	}
}

// sendTo publishes a message of the bare client below the subjects of a stream.
func (f *flow) sendTo(j *jetStream, stream, subject string, m message, header nats.Header) {
	f.t.Helper()
	f.askJetStream(j, "publish", func(ctx context.Context, api jetstream.JetStream) error {
		_, err := api.PublishMsg(ctx, &nats.Msg{Subject: stream + subject, Data: m.Body, Header: header})
		return err
	})
}

// A sequence that never had a message, or lost it before the source began, is no loss.
func TestJetStreamSourcePassesSkippedSequences(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	type config = jetstream.StreamConfig
	type origin = jetstream.StreamSource
	// Each origin gets five messages of .new, with one of .other before each. They come after the source has started.
	cases := map[string]func(name string) []config{
		"a mirror with a filter": func(name string) []config {
			return []config{{Mirror: &origin{Name: name, FilterSubject: name + ".new"}}}
		},
		"a mirror with transforms": func(name string) []config {
			only := []jetstream.SubjectTransformConfig{{Source: name + ".new", Destination: "renamed"}}
			return []config{{Mirror: &origin{Name: name, SubjectTransforms: only}}}
		},
		"a mirror of such a mirror": func(name string) []config {
			return []config{
				{Name: name + "-inner", Mirror: &origin{Name: name, FilterSubject: name + ".new"}},
				{Mirror: &origin{Name: name + "-inner"}},
			}
		},
		"a stream with a filtered source": func(name string) []config {
			return []config{{Sources: []*origin{{Name: name, FilterSubject: name + ".new"}}}}
		},
	}
	var flows []*flow
	create := func(f *flow, configs ...config) {
		for _, c := range configs {
			c.Name = cmp.Or(c.Name, f.remote)
			f.askJetStream(j, "create", func(ctx context.Context, api jetstream.JetStream) error {
				_, err := api.CreateStream(ctx, c)
				return err
			})
		}
	}
	start := func(what string, prepare func(f *flow, name string)) *flow {
		f := r.newFlow(j, source)
		t.Logf("%s reads %s", f.name, what)
		f.createQueue(f.spec.Queue, control.QueueSpec{})
		prepare(f, f.remote+"-origin")
		f.apply()
		flows = append(flows, f)
		return f
	}
	own := func(name string, c config) config {
		c.Name = name
		c.Subjects = []string{name + ".>"}
		return c
	}
	for what, configs := range cases {
		f := start(what, func(f *flow, name string) { create(f, append([]config{own(name, config{})}, configs(name)...)...) })
		for _, m := range numbered(0, 5) {
			f.sendTo(j, f.remote+"-origin", ".other", message{}, nil)
			f.sendTo(j, f.remote+"-origin", ".new", m, nil)
		}
	}
	var late []*flow
	for what, o := range map[string]origin{
		"a mirror from a sequence on": {OptStartSeq: 4}, "a mirror from a time on": {OptStartTime: new(time.Time)},
	} {
		late = append(late, start(what, func(f *flow, name string) {
			create(f, own(name, config{}))
			r.must(j.Publish(r.ctx, name, numbered(100, 103)))
			o.Name = name
			if o.OptStartTime != nil {
				*o.OptStartTime = time.Now()
			}
			create(f, config{Mirror: &o})
		}))
	}
	first := start("a stream with a first sequence", func(f *flow, _ string) {
		create(f, own(f.remote, config{FirstSeq: 1000}))
	})
	start("a stream with earlier gaps", func(f *flow, _ string) {
		create(f, own(f.remote, config{MaxMsgsPerSubject: 1}))
		for i, m := range numbered(0, 5) {
			f.sendTo(j, f.remote, fmt.Sprint(".", i), message{}, nil)
			f.sendTo(j, f.remote, fmt.Sprint(".", i), m, nil)
		}
	})
	time.Sleep(2500 * time.Millisecond) // a heartbeat tells the idle sources where their streams are
	for _, f := range late {
		r.must(j.Publish(r.ctx, f.remote+"-origin", numbered(0, 5)))
	}
	first.feed(numbered(0, 5))
	for _, f := range flows {
		f.inOrder(5)
	}
}

// A message's time to live and a rollup remove messages also where only acknowledgements seem to.
func TestJetStreamSourceStopsAtMessagesThatHeadersRemove(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	var flows []*flow
	for _, c := range []jetstream.StreamConfig{
		{Retention: jetstream.WorkQueuePolicy, AllowMsgTTL: true}, {Retention: jetstream.InterestPolicy, AllowRollup: true},
	} {
		f := r.newFlow(j.with(c), source)
		f.create(control.QueueSpec{})
		f.apply()
		f.readyWith("The consumer")
		f.feed(numbered(0, 2))
		f.inOrder(2)
		flows = append(flows, f)
	}
	r.must(r.Nodes[0].Stop())
	expired, rolled := flows[0], flows[1]
	expired.sendTo(j, expired.remote, ".new", message{}, nats.Header{jetstream.MsgTTLHeader: {"1s"}})
	expired.withStream(j, "the message expires", func(ctx context.Context, s jetstream.Stream) error {
		if _, err := s.GetMsg(ctx, 3); !errors.Is(err, jetstream.ErrMsgNotFound) {
			return cmp.Or(err, errors.New("it is still there"))
		}
		return nil
	})
	rolled.feed(numbered(2, 3))
	rolled.sendTo(j, rolled.remote, ".new", message{}, nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupAll}})
	r.must(r.Start(r.Nodes[0]))
	for _, f := range flows {
		f.stopsWith(driver.PositionLost, "sequence 3")
	}
}
