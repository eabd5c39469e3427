package queue

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"weida/fuzz/testbed/tier"
)

// priorityMixes are the priorities that the messages of one history have.
var priorityMixes = rapid.SampledFrom([][]uint8{nil, nil, {0, 0, 0, 0, 1}, {0, 1, 2, 16, 31}, {5, 10}})

// listScattered replaces the effect of a purge that has a view with one for each range of its bodies.
func listScattered(effects []Effect) []Effect {
	at := len(effects) - 1
	if at < 0 || effects[at].Scattered == nil {
		return effects
	}
	out := slices.Clone(effects[:at])
	for ref := range effects[at].Scattered.s.Bodies {
		out = joinFreed(append(out, Effect{Kind: Freed, Ref: ref, Count: 1}), at)
	}
	return out
}

// publishWith publishes a message as a client does: the length of its header depends on the priority.
func publishWith(s *State, priority uint8) {
	c := Command{Kind: Publish, Body: Ref{1, s.Next() + 1}, Length: 256, Priority: priority}
	if priority > 0 {
		c.HeaderBytes = 17 + uint32(min(priority/10, 1))
		c.Length += int64(c.HeaderBytes)
	}
	s.Apply(c, nil)
}

// drain accepts n messages, one at a time, and passes their offsets to each.
func drain(s *State, n uint64, each func(offset uint64)) {
	out := s.Apply(Command{Kind: Attach, Subscription: "a", Session: 1}, nil)
	for limit := out[0].Delivered + 1; n > 0; limit, n = limit+1, n-1 {
		out = s.Apply(Command{Kind: Grant, Subscription: "a", Session: 1, Limit: limit}, out[:0])
		e := out[0]
		each(e.Offset)
		out = s.Apply(Command{
			Kind: Settle, Subscription: "a", Offset: e.Offset, Attempt: e.Attempt, Term: e.Term, Verb: Accept,
		}, out[:0])
	}
}

// The histories of the model are short. This one spans many blocks and words of the index, and has long stretches
// without priorities. Every second round continues from a snapshot.
func TestOrderOfManyPriorities(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 2)), &State{}
	var waiting []uint64
	var priorityAt []uint8
	for round := range 40 {
		for range random.IntN(30) {
			levels := []int{1, 1, 2, 32}[random.IntN(4)]
			for range random.IntN(200) {
				waiting, priorityAt = append(waiting, s.Next()), append(priorityAt, uint8(random.IntN(levels)))
				publishWith(s, priorityAt[s.Next()])
			}
		}
		if round%2 == 1 {
			s = pass(t, s)
		}
		if lowest := s.backlog.firstReady(0); len(waiting) > 0 && lowest != slices.Min(waiting) {
			t.Fatalf("the lowest ready offset is %d, want %d", lowest, slices.Min(waiting))
		}
		slices.SortFunc(waiting, func(a, b uint64) int {
			return cmp.Or(cmp.Compare(priorityAt[b], priorityAt[a]), cmp.Compare(a, b))
		})
		n := random.IntN(len(waiting)/2 + 1)
		if round == 39 {
			n = len(waiting)
		}
		drain(s, uint64(n), func(offset uint64) {
			if offset != waiting[0] {
				t.Fatalf("got %d of priority %d, want %d of %d", offset, priorityAt[offset], waiting[0], priorityAt[waiting[0]])
			}
			waiting = waiting[1:]
		})
	}
	if p := &s.backlog.priorities; !p.empty() || p.indexes[0].len+p.indexes[1].len > 0 || s.hasExtensions() {
		t.Fatalf("an empty queue keeps %+v", p)
	}
}

// The deliveries of a consumer that is lost return with their priorities, also in a queue without a policy.
func TestPrioritiesOfALostConsumer(t *testing.T) {
	var s State
	for _, priority := range []uint8{0, 5, 31, 0, 5, 1} {
		publishWith(&s, priority)
	}
	if out := s.Apply(Command{Kind: Attach, Subscription: "lost", Session: 2, Limit: 3}, nil); len(out) != 4 {
		t.Fatalf("the first consumer gets %+v", out)
	}
	s.Apply(Command{Kind: Detach, Subscription: "lost", Session: 2}, nil)
	var got []uint64
	drain(&s, 6, func(offset uint64) { got = append(got, offset) })
	if want := []uint64{2, 1, 4, 5, 0, 3}; !slices.Equal(got, want) {
		t.Fatalf("the offsets came in the order %v, want %v", got, want)
	}
}

func TestInvalidPriorityCommands(t *testing.T) {
	for _, c := range []Command{{Kind: Purge, Priority: 1}} {
		if _, err := Decode(c.Append(nil)); err == nil {
			t.Errorf("%+v was decoded", c)
		}
	}
}

// The encodings are stored, so they must not change.
func TestEncodingOfPriorities(t *testing.T) {
	c := Command{Kind: Publish, Priority: 5}
	if text := hex.EncodeToString(c.Append(nil)); text != "010f010500" || c.ClusterVersion() != maintenanceVersion {
		t.Fatalf("the command is %s, of cluster version %d", text, c.ClusterVersion())
	}
	var s State
	for _, priority := range []uint8{0, 5, 1} {
		publishWith(&s, priority)
	}
	s.Apply(Command{Kind: Publish, Body: Ref{1, 4}, Priority: 2, Delay: 9}, nil)
	publishWith(&s, 0)
	raw := s.Snapshot()
	const block = "0f07" + "00" + "0608020000" + "07" // block 0, five digits, three fresh messages
	head, ok := strings.CutSuffix(hex.EncodeToString(raw), block+"00")
	if !ok || raw[0] != snapshotVersionBlock {
		t.Fatal(head)
	}
	back, err := Restore(raw)
	if err != nil || !bytes.Equal(back.Snapshot(), raw) || !back.hasExtensions() {
		t.Fatal(err)
	}
	for harmed, want := range map[string]string{
		block + block:        "out of order",
		"0f0700000000000000": "is empty",
		"0f0701060802000007": "passes the cursor",
		"0f0700160802000007": "passes the cursor",
		"0f0700060802000003": "neither open nor returned",
		"0f070006080200000b": "two states",
	} {
		b, _ := hex.DecodeString(head + harmed + "00")
		if _, err := Restore(b); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", harmed, err, want)
		}
	}
}

// Mixed priorities take a few bytes for each message, also when the higher half has left gaps everywhere. A purge then
// has two effects. WEIDA_MESSAGES sets the count.
func TestMemoryOfPriorities(t *testing.T) {
	tier.Volume(t)
	n := messagesEnv(t)
	for _, levels := range []int{2, 32} {
		random, before, s := rand.New(rand.NewPCG(1, 2)), heap(), &State{}
		report := func(what string) {
			per := (heap() - before) / float64(n)
			t.Logf("%2d priorities, %-9s %.2f bytes for each message published", levels, what, per)
			if per > 7 {
				t.Errorf("%d priorities, %s: %.2f bytes for each message published, at most 7", levels, what, per)
			}
		}
		for range n {
			publishWith(s, uint8(random.IntN(levels)))
		}
		report("published")
		s = pass(t, s)
		report("restored")
		drain(s, n/2, func(uint64) {})
		report("halved")
		if out := s.Apply(Command{Kind: Purge}, nil); len(out) != 2 || out[1].Scattered.s.backlog.present.count != n-n/2 {
			t.Errorf("the purge has %d effects, or its view lacks messages", len(out))
		}
		runtime.KeepAlive(s)
	}
}

// Restored dead letters that leave in order of priority do not split the range of trusted origins.
func TestPrioritiesKeepTrustedOriginsWhole(t *testing.T) {
	var s State
	for i := range uint64(1000) {
		s.Apply(Command{Kind: Publish, Body: Ref{1, i + 1}, Priority: uint8(i % 2), TrustedOrigin: true}, nil)
	}
	drain(&s, 600, func(uint64) {})
	left := pass(t, &s).View().Peek(0, 1000)
	untrusted := slices.ContainsFunc(left, func(m Message) bool { return !m.TrustedOrigin })
	if s.backlog.trustedOrigins.len != 1 || len(left) != 400 || untrusted {
		t.Fatalf("%d ranges for %d messages; some are untrusted: %v", s.backlog.trustedOrigins.len, len(left), untrusted)
	}
}
