package mover

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
)

// unfitCases make the message large unfit for the target d, and fit again.
var unfitCases = map[string]struct {
	set     func(source *worldQueue, unfit bool)
	trouble string
	skipped string
}{
	"messageBytes": {func(q *worldQueue, unfit bool) {
		q.w.limit("d", unfit, control.QueueLimits{MessageBytes: uint64(len(large)) - 1})
	}, "raise its limits.messageBytes", SkipTooLarge},
	"bytes": {func(q *worldQueue, unfit bool) { // room for three small dead letters
		q.w.limit("d", unfit, control.QueueLimits{Bytes: uint64(len(large)) + queue.MessageCost - 1})
	}, "raise its limits.bytes", SkipTooLarge},
	"messageMax": {func(q *worldQueue, unfit bool) { q.w.nodeRefusesLarge = unfit }, "messageMax", SkipTooLarge},
	"cannot open": {func(q *worldQueue, unfit bool) {
		q.w.openErr = errorIf(unfit)
	}, "offset 1 cannot be read: damaged", SkipUnreadable},
	"cannot read": {func(q *worldQueue, unfit bool) {
		q.w.readErr = errorIf(unfit)
	}, "offset 1 cannot be read: damaged", SkipUnreadable},
}

func errorIf(damaged bool) error {
	if damaged {
		return errors.New("damaged")
	}
	return nil
}

func (w *moveWorld) limit(name string, limited bool, limits control.QueueLimits) {
	if !limited {
		limits = control.QueueLimits{}
	}
	w.apply(name, control.QueueSpec{Limits: limits})
}

// An unfit dead letter stays and is reported, while the others arrive once, whichever step fails. The same mover takes
// it when it has become fit.
func TestUnfitDeadLetterBlocksNoOther(t *testing.T) {
	t.Parallel()
	for name, c := range unfitCases {
		for n, reached := 0, true; reached; n++ {
			w := newMoveWorld(t)
			q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
			c.set(q, true)
			q.reject("a", large, "c")
			failed := w.failAt(n)
			q.move()
			reached, w.fault = failed(), func() bool { return false }
			m := New(q.Queue, q)
			q.run(m)
			q.reject("later")
			if q.run(m); !strings.Contains(q.MoveTrouble(), c.trouble) {
				t.Fatalf("%s, point %d: the trouble is %q", name, n, q.MoveTrouble())
			}
			q.wantPayloads(large)
			d.wantPayloads("a", "c", "later")

			c.set(q, false)
			for waits := 0; !q.run(m); waits++ {
				if waits > int(unfitRetryMax/unfitCheckEvery) {
					t.Fatalf("%s, point %d: still %s", name, n, q.MoveTrouble())
				}
			}
			if d.wantPayloads("a", "c", "later", large); q.MoveTrouble() != "" {
				t.Errorf("%s, point %d: %s", name, n, q.MoveTrouble())
			}
		}
	}
}

// An hour of waiting adds at most a few entries a minute to the logs.
func TestUnfitDeadLetterKeepsTheLogsQuiet(t *testing.T) {
	t.Parallel()
	for name, c := range unfitCases {
		w := newMoveWorld(t)
		q, _ := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
		c.set(q, true)
		q.reject(large)
		m := New(q.Queue, q)
		for range time.Hour / unfitCheckEvery {
			q.run(m)
		}
		if opens := len(w.wants); opens > 150 || name != "messageMax" && opens > 2 {
			t.Errorf("%s: the target was opened %d times", name, opens)
		}
	}
}

// A dead letter fits exactly if the target would take it with the headers that it gets.
func TestDeadLetterAtTheTargetsByteLimit(t *testing.T) {
	t.Parallel()
	needed := uint64(len(deadLetterHeaders("q", "0", "rejected", "1").Append(nil))+len(large)) + queue.MessageCost
	for _, limit := range []uint64{needed - 1, needed} {
		w := newMoveWorld(t)
		q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{Limits: control.QueueLimits{Bytes: limit}})
		q.reject(large)
		if limit == needed {
			q.wantIdle()
			d.wantPayloads(large)
		} else {
			q.wantTrouble("too large")
		}
	}
}

// A message becomes unfit after a leader has stored it in the target, at any point. It arrives once.
func TestMessageBecomesUnfitDuringItsMove(t *testing.T) {
	t.Parallel()
	for name, c := range unfitCases {
		for n, reached := 0, true; reached; n++ {
			w := newMoveWorld(t)
			q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
			q.reject("a", large, "c")
			failed := w.failAt(n)
			q.move()
			reached, w.fault = failed(), func() bool { return false }
			c.set(q, true)
			q.move()
			c.set(q, false)
			q.wantIdle()
			if got, _ := d.contents(); !slices.Equal(slices.Sorted(slices.Values(got)), []string{large, "a", "c"}) {
				t.Errorf("%s, point %d: %.5q", name, n, got)
			}
		}
	}
}

// The source loses the entries that took an unfit message back and moved a later one. The target's next sequence is
// then above that of the unfit message, which it never stored.
func TestUnfitMessageSurvivesALostAbort(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
	w.nodeRefusesLarge = true
	q.reject(large, "b")
	m := New(q.Queue, q)
	m.Step(t.Context())
	begun := q.state.Snapshot()
	q.run(m)
	d.wantPayloads("b")
	q.restore(begun)
	q.move()
	q.wantPayloads(large)
}

// A redrive skips an unfit message, and moves those behind it.
func TestRedriveSkipsAnUnfitMessage(t *testing.T) {
	t.Parallel()
	for name, c := range unfitCases {
		w := newMoveWorld(t)
		q, d := w.apply("q", control.QueueSpec{}), w.apply("d", control.QueueSpec{})
		c.set(q, true)
		q.publish(nil, "a", large, "c")
		got := q.redrive(RedriveRequest{To: d.uid()})
		if got.Code != 0 || got.Moved["d"] != 2 || !maps.Equal(got.Skipped, map[string]uint64{c.skipped: 1}) {
			t.Errorf("%s: %+v", name, got)
		}
		if d.wantPayloads("a", "c"); q.Counts().Ready != 1 {
			t.Errorf("%s: %+v", name, q.Counts())
		}
	}
}

// A redrive that its target refuses after the request has ended does not wait for room, with nobody to answer for it.
func TestPendingRedriveIsTakenBackFromAFullTarget(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	q, d := w.apply("q", control.QueueSpec{}), w.apply("d", holding(1))
	q.publish(nil, "a", "b")
	q.do(queue.Command{Kind: queue.BeginMove, Move: &queue.MoveRequest{Target: d.uid(), Offsets: []uint64{0, 1}}})
	q.wantIdle()
	if d.wantPayloads("a"); q.Counts().Ready != 1 {
		t.Errorf("%+v", q.Counts())
	}
}

// The client that set the dead-letter queue loses its permission at any point of a move. What the target lacks then
// stays in the source, until another sender applies the queue.
func TestMoveEndsWithThePermission(t *testing.T) {
	t.Parallel()
	for n, reached := 0, true; reached; n++ {
		w := newMoveWorld(t)
		setClient := func(publish string) {
			spec := &control.ClientSpec{Fingerprint: "key", Publish: []string{publish}, Consume: []string{"q"}}
			w.control(control.Command{Mutation: &control.Mutation{
				Verb: control.Apply, Kind: control.KindClient, Name: "app", Client: spec, At: 1,
			}})
		}
		setClient("d")
		w.by = "app"
		q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
		q.reject("a", "b")
		failed := w.failAt(n)
		q.move()
		reached, w.fault = failed(), func() bool { return false }
		before, _ := d.contents()
		setClient("other")
		q.reject("c")
		q.wantTrouble("client app, which may no longer publish there")
		d.wantPayloads(before...)

		w.by = ""
		w.apply("q", deadLettersTo("d"))
		q.wantIdle()
		d.wantPayloads("a", "b", "c")
	}
}
