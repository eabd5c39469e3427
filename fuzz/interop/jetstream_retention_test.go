//go:build system

package interop

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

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
