//go:build full

package messages

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/maintenance"
	"weida/fuzz/testbed/virtual"
)

// The flags of two AMQP properties.
const (
	hasHeaderTable = 0x2000
	hasExpiration  = 0x0100
)

// expiringAfter returns the headers of an AMQP message with an expiration.
func expiringAfter(ms string) wire.Headers {
	raw := append(binary.BigEndian.AppendUint16(nil, hasExpiration), byte(len(ms)))
	return wire.Headers{{Key: wire.HeaderAMQPProperties, Value: string(raw) + ms}}
}

// celeryTask returns the headers of an AMQP message with a text id and an integer retries.
func celeryTask(id string, retries uint32) wire.Headers {
	table := append(binary.BigEndian.AppendUint32([]byte("\x02idS"), uint32(len(id))), id...)
	table = binary.BigEndian.AppendUint32(append(table, "\x07retriesI"...), retries)
	raw := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(nil, hasHeaderTable), uint32(len(table)))
	return wire.Headers{{Key: wire.HeaderAMQPProperties, Value: string(raw) + string(table)}}
}

func (r *targetRig) add(queue, body string, h wire.Headers) {
	p := r.Producer(r.conn, queue, client.ProducerOptions{Want: wire.Stored(wire.Written)})
	r.Publish(p, client.Message{Bytes: []byte(body), Headers: h})
	r.Check(p.Close(r.Ctx))
}

// bodies returns those of a queue's backlog, separated by spaces.
func (r *targetRig) bodies(queue string) string {
	var list []string
	for d := range r.Each(r.conn.Peek(r.Ctx, queue, client.PeekOptions{Count: 100})) {
		list = append(list, string(r.Body(d)))
	}
	return strings.Join(list, " ")
}

// replayAll replays a whole history, and returns the result.
func (r *targetRig) replayAll(o ReplayOptions) (result Replayed) {
	o.From, o.Until, o.Warnings = "first", "next", io.Discard
	r.Check(Replay(r.Ctx, r.remote, o, func(done Replayed) error {
		result = done
		return nil
	}))
	return result
}

func TestSkipRepeatsLeavesOutReturnedDeadLetters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 3)
		r.fill("dead", "", 0)
		r.fill("jobs", `"history":{"age":"24h"},"delivery":{"deadLetterQueue":"dead"}`, 0)
		r.fill("copies", "", 0)
		r.add("jobs", "job", nil)
		worker, round := r.Consumer(r.conn, "jobs", client.ConsumerOptions{}), 0
		for d := range r.Each(worker.Deliveries(r.Ctx)) {
			round++
			if round > 2 {
				r.Check(d.Accept(r.Ctx))
				if round == 4 {
					break
				}
				r.add("jobs", "job", nil) // another job with the same content
				continue
			}
			r.Check(d.Reject(r.Ctx))
			r.Until("the job is a dead letter", func() bool { return r.Live("dead").Ready == 1 })
			var err error
			if round == 1 {
				_, err = maintenance.Redrive(r.Ctx, r.Admin(0), "dead", adminclient.RedriveOptions{}, func() {})
			} else {
				second := status.Selection{Offsets: []uint64{1}}
				_, err = maintenance.TakeSelection(r.Ctx, r.Admin(0), "dead", "jobs", second, false, func() {})
			}
			r.Check(err)
		}
		r.Until("all are settled", func() bool { return r.Live("jobs").Accepted == 2 })
		got := r.replayAll(ReplayOptions{Queue: "jobs", To: "copies", SkipRepeats: true})
		if got.Count != 2 || got.Repeats != 2 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestSkipRepeatsLeavesOutTheRetriesOfCelery(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("tasks", `"stream":true,"history":{"bytes":999999}`, 0)
		r.add("tasks", "a0", celeryTask("a", 0))
		r.add("tasks", "b3", celeryTask("b", 3)) // its earlier attempts are not in the history
		r.add("tasks", "c0", celeryTask("c", 0))
		r.add("tasks", "a1", celeryTask("a", 1))
		r.add("tasks", "b4", celeryTask("b", 4))
		r.fill("all", "", 0)
		if got := r.replayAll(ReplayOptions{Queue: "tasks", To: "all"}); got.Count != 5 || got.Repeats != 2 {
			t.Errorf("without the flag: %+v", got)
		}
		r.fill("once", `"history":{"bytes":999999}`, 0)
		o := ReplayOptions{Queue: "tasks", To: "once", SkipRepeats: true, AllowDrops: true}
		if got := r.replayAll(o); got.Repeats != 2 || r.bodies("once") != "a0 b3 c0" {
			t.Errorf("with the flag: %+v, %s", got, r.bodies("once"))
		}

		r.fill("small", `"limits":{"messages":2}`, 0)
		o = ReplayOptions{Queue: "tasks", To: "small", SkipRepeats: true}
		if _, err := r.replay(o); err == nil {
			t.Fatal("the replay has not stopped")
		}
		_, err := r.conn.Purge(r.Ctx, "small")
		r.Check(err)
		if got := r.replayAll(o); r.bodies("small") != "c0" {
			t.Errorf("the continued replay: %+v, %s", got, r.bodies("small"))
		}
	})
}

func TestSkipExpired(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("from", `"history":{"age":"24h"}`, 0)
		r.add("from", "plain", nil)
		r.add("from", "old", expiringAfter("300"))
		r.add("from", "text", wire.Headers{{Key: "amqp-expiration", Value: "300"}})
		r.add("from", "fresh", expiringAfter("3600000"))
		time.Sleep(time.Second)
		for to, want := range map[string]string{"all": "plain old text fresh", "valid": "plain fresh"} {
			r.fill(to, "", 0)
			o := ReplayOptions{Queue: "from", To: to, SkipExpired: to == "valid", DryRun: true}
			notes, err := r.replay(o)
			r.Check(err)
			if !strings.Contains(notes, "2 messages whose AMQP expiration has passed") ||
				!strings.Contains(notes, "1 message with an AMQP expiration") {
				t.Errorf("%s: the notes are %s", to, notes)
			}
			o.DryRun = false
			if got := r.replayAll(o); got.Expired != 2 || r.bodies(to) != want {
				t.Errorf("%s: %+v, %s", to, got, r.bodies(to))
			}
		}
	})
}

// finish settles the next deliveries of a queue.
func (r *targetRig) finish(queue string, verbs ...func(*client.Delivery, context.Context) error) {
	worker := r.Consumer(r.conn, queue, client.ConsumerOptions{})
	for d := range r.Each(worker.Deliveries(r.Ctx)) {
		r.Check(verbs[0](d, r.Ctx))
		if verbs = verbs[1:]; len(verbs) == 0 {
			break
		}
	}
	worker.Close()
	time.Sleep(5 * time.Second) // a dead letter returns
}

// preview returns the result and the warnings of a dry run.
func (r *targetRig) preview(o ReplayOptions) (result Replayed, _ string) {
	var notes strings.Builder
	o.From, o.Until, o.Warnings, o.DryRun = cmp.Or(o.From, "first"), cmp.Or(o.Until, "next"), &notes, true
	r.Check(Replay(r.Ctx, r.remote, o, func(done Replayed) error {
		result = done
		return nil
	}))
	return result, notes.String()
}

func TestSkipRepeatsRunsEachJobOnce(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("jobs", `"history":{"age":"24h"},"delivery":{"deadLetterQueue":"retry"}`, 0)
		r.fill("retry", `"delivery":{"ttl":"1s","deadLetterQueue":"jobs"}`, 0)
		r.fill("tasks", `"history":{"age":"24h"}`, 0)
		r.fill("copies", "", 0)
		want := func(queue, from, until string, count uint64, note string) {
			t.Helper()
			got, notes := r.preview(ReplayOptions{Queue: queue, To: "copies", From: from, Until: until, SkipRepeats: true})
			if got.Count != count || !strings.Contains(notes, note) {
				t.Errorf("%s from %s until %s: got %+v and %s", queue, from, until, got, notes)
			}
		}
		accept, reject := (*client.Delivery).Accept, (*client.Delivery).Reject
		r.add("jobs", "job", nil)
		r.finish("jobs", reject, reject)
		want("jobs", "first", "next", 0, "1 message whose retry is not yet settled")
		want("jobs", "first", "1", 0, "waits in a retry queue")
		r.finish("jobs", accept)
		for _, from := range []string{"0", "1", "2"} {
			want("jobs", from, "next", 1, "")
		}

		r.add("tasks", "a0", celeryTask("a", 0))
		r.add("tasks", "b0", celeryTask("b", 0))
		r.finish("tasks", accept, accept)
		r.add("tasks", "a1", celeryTask("a", 1))
		want("tasks", "first", "next", 1, "1 message whose retry is not yet settled")
	})
}

func TestJobsWithEqualContentStayApart(t *testing.T) {
	jobs := make(jobSet)
	for offset, c := range []struct{ round, first uint64 }{{0, 0}, {2, 1}, {1, 0}, {1, 3}, {3, 1}} {
		job := jobCopy{round: c.round, retry: c.round > 0, counted: c.round > 0}
		if got := jobs.add(job, uint64(offset)); got != c.first {
			t.Errorf("offset %d belongs to the job at %d, want %d", offset, got, c.first)
		}
	}
}

func TestAnUnfinishedReplayIsNamed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("from", `"stream":true`, 5)
		r.fill("small", `"limits":{"messages":2}`, 0)
		r.fill("other", "", 0)
		o := ReplayOptions{Queue: "from", To: "small", SkipRepeats: true}
		if _, err := r.replay(o); err == nil {
			t.Fatal("the replay has not stopped")
		}
		if got, notes := r.preview(o); got.Count != 3 || got.From != 2 || !strings.Contains(notes, "settled now") {
			t.Errorf("the dry run of the rest: %+v, %s", got, notes)
		}
		_, err := r.replay(ReplayOptions{Queue: "from", To: "small", SkipExpired: true})
		if err == nil || !strings.Contains(err.Error(), "was started with --skip-repeats;") {
			t.Errorf("with other flags: %v", err)
		}
		for to, warns := range map[string]bool{"small": true, "other": false} {
			_, notes := r.preview(ReplayOptions{Queue: "from", To: to, From: "0"})
			if strings.Contains(notes, "is unfinished") != warns {
				t.Errorf("a new replay to %s: %s", to, notes)
			}
		}
		atOnce := new(control.Duration)
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "small", Drain: atOnce})
		r.AwaitGone("small")
		r.fill("small", "", 0)
		if notes, err := r.replay(o); err != nil || !strings.Contains(notes, "the whole range is sent") {
			t.Errorf("to a new queue of that name: %v, %s", err, notes)
		}
	})
}
