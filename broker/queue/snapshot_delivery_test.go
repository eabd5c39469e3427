package queue

import (
	"encoding/hex"
	"strings"
	"testing"

	"weida/internal/varint"
)

// extended is a state that has something of everything that version 4 adds.
//
//	offset  0 moving · 1 dead · 2 open, with a ttl · 3 in backoff · 4 leased · 5 ready, large · 6 delayed, with a ttl
func extended() *State {
	s := &State{}
	reject := func(offset uint64) Command {
		return Command{Kind: Settle, Subscription: "a", Offset: offset, Attempt: 1, Term: 1, Verb: Reject}
	}
	for _, c := range []Command{
		{Kind: Tick, Time: 10, Wall: 1},
		{Kind: SetPolicy, Policy: &Policy{MaxAttempts: 3, BackoffInitial: 20, AckTimeout: 50, DeadLetter: true}},
		{Kind: Register, Producer: "ended"},
		{Kind: PublishFrom, Slot: 1, Seq: 1, Body: Ref{1, 1}, Length: 10, HeaderBytes: 4},
		{Kind: EndProducers},
		{Kind: Register, Producer: "p"},
		{Kind: Publish, Body: Ref{1, 2}, Length: 10},
		{Kind: Publish, Body: Ref{1, 3}, Length: 10, TTL: 90},
		{Kind: Publish, Body: Ref{1, 4}, Length: 10},
		{Kind: Attach, Subscription: "a", Session: 1, Limit: 4, Identity: [32]byte{1}},
		reject(0),
		{Kind: BeginMove, Seq: 5, Move: &MoveRequest{Target: 7}},
		reject(1),
		{Kind: Tick, Time: 12, Wall: 3},
		{Kind: Settle, Subscription: "a", Offset: 3, Attempt: 1, Term: 1, Verb: Release},
		{Kind: Lease, Subscription: "~", Session: 2, Limit: 1, Identity: [32]byte{2}, Delay: 30},
		{Kind: Publish, Body: Ref{1, 5}, Length: 10},
		{Kind: Publish, Body: Ref{1, 6}, Length: 99, Large: &Large{Length: 99}, HeaderBytes: 4, PayloadDigest: [16]byte{9}},
		{Kind: Publish, Body: Ref{1, 7}, Length: 10, Delay: 5, TTL: 100},
	} {
		s.Apply(c, nil)
	}
	return s
}

// The encoding of version 4 is stored on disks and must never change.
func TestExtendedSnapshotBytes(t *testing.T) {
	zeros := func(n int) string { return strings.Repeat("00", n) }
	want := strings.Join([]string{
		"04", "0707", "00000001", "0000", "02", "00", "00", // numbers, not closed
		"02", "0101" + "05656e646564", "0200" + "0170" + zeros(32) + "0100", // producers
		"f9" + "05" + "01" + "04" + "02" + "0a" + "01" + "02",      // message 0: term 1, 4 bytes of headers
		"cd" + "03" + "04" + "00" + "00" + "03",                    // messages 1 to 4
		"29" + "06" + "04" + zeros(16) + "0109" + zeros(15) + "63", // message 5, with two digests
		"29" + "04" + "00" + "0a", "00",                            // message 6
		"00", "02", "0161" + "01040401" + "0201", "017e" + "02010100", "00", // returned, subscriptions, claims
		"01060c0a00", "0314003200" + "0100", "0000000000" + "02" + "0507", // clock, policy, counts, rank, move
		"01" + "040a", "01" + "020a", // publish times, producer activity
		"02", "01" + zeros(31) + "0c0100" + "000000", "02" + zeros(31) + "0c021e" + "000001", // subscription details
		"01" + "02" + zeros(31) + "0c", "01" + "000401", // leases
		"01" + "0501", "01" + "000505", // skipped, move
		"02" + "0340" + "031d", "01" + "0302", "01" + "010a", // due, attempts, dead
		"02" + "0278" + "0223", "01" + "06e001", "01" + "02c801", // deadlines, expiry times
		"00", "01" + hex.EncodeToString(varint.Append(nil, 0xe87ba7a0b779d8b7)) + "02", // tombstones
	}, "")
	if got := hex.EncodeToString(extended().Snapshot()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	raw, _ := hex.DecodeString(want)
	if s, err := Restore(raw); err != nil || s.Counts() != extended().Counts() {
		t.Errorf("restored: %v", err)
	}
	for cut := range raw {
		if _, err := Restore(raw[:cut]); err == nil {
			t.Errorf("accepted when cut at %d", cut)
		}
	}
}

// Each rule that version 4 adds is broken once.
func TestRestoreRefusesExtension(t *testing.T) {
	for _, c := range []struct {
		want string
		harm func(*State)
	}{
		{"that no Tick sets", func(s *State) { s.clock.now = timeMax + 1 }},
		{"that no Tick sets", func(s *State) { s.clock.first = 13 }},
		{"that no Tick sets", func(s *State) { s.clock.ticked = false }},
		{"that no Tick sets", func(s *State) { s.expiries.ttlSince = 13 }},
		{"more went out", func(s *State) { s.counts.Redriven = 8 }},
		{"do not add up", func(s *State) { s.counts.Expired++ }},
		{"a sequence of a move", func(s *State) { s.moves.lastSeq = 1 << 63 }},
		{"headers that are longer", func(s *State) {
			s.backlog.present.add(7, message{ref: Ref{1, 8}, length: 1, headers: 2})
			s.backlog.next++
		}},
		{"publish times: there are too many", func(s *State) { s.expiries.published = make(publishTimes, marksMax+1) }},
		{"publish times: they are out of order", func(s *State) { s.expiries.published = publishTimes{{2, 11}, {4, 10}} }},
		{"publish times: one is out of range", func(s *State) { s.expiries.published = publishTimes{{8, 10}} }},
		{"publish times: one is out of range", func(s *State) { s.expiries.published = publishTimes{{4, 12}} }},
		{"activity: the producer is not", func(s *State) { s.producers.edit(1).active = 1 }},
		{"activity: the time", func(s *State) { s.producers.edit(2).active = 13 }},
		{"details: the time or the rank", func(s *State) { s.subs.list[0].active = 13 }},
		{"details: the time or the rank", func(s *State) { s.subs.list[0].rank = 3 }},
		{"details: only an attached stream", func(s *State) { s.subs.list[1].stalled = true }},
		{"details: a poll with open", func(s *State) { s.subs.list[0].poll = true }},
		{"holders: two have one", func(s *State) { s.subs.leases = append(s.subs.leases, s.subs.leases[0]) }},
		{"holders: the time", func(s *State) { s.subs.leases[0].active = 13 }},
		{"holder without leases", func(s *State) { s.subs.openLeases(&[32]byte{3}) }},
		{"lease without a deadline", func(s *State) { s.subs.deadlines.take(4) }},
		{"leases: the attempt", func(s *State) { treePut(&s.subs.leases[0].open, 4, 0) }},
		{"leases: the message is not present", func(s *State) { treePut(&s.subs.leases[0].open, 7, 1) }},
		{"two deliveries", func(s *State) { treePut(&s.subs.leases[0].open, 2, 1); s.backlog.dead.clear() }},
		{"skipped messages: a range", func(s *State) { treePut(&s.backlog.skipped.tree, 5, 8) }},
		{"skipped messages: they are out", func(s *State) { treePut(&s.backlog.skipped.tree, 4, 6) }},
		{"an assigned message is neither", func(s *State) { s.backlog.skipped.clear() }},
		{"a message is in two states", func(s *State) { treePut(&s.backlog.returned, 5, 1); s.backlog.dead.clear() }},
		{"a message is in two states", func(s *State) { s.backlog.dead.clear(); s.backlog.dead.put(2, 5) }},
		{"moved messages: the sequence was never", func(s *State) { s.moves.lastSeq = 4 }},
		{"moved messages: they are out", func(s *State) {
			s.moves.messages = []moved{{0, 5, 1, 1, place{}}, {1, 5, 1, 1, place{}}}
		}},
		{"moved messages: some are dead", func(s *State) {
			s.moves.messages = []moved{{0, 4, 1, 1, place{}}, {1, 5, 1, 0, place{}}}
		}},
		{"moved messages: the message is in two", func(s *State) { s.moves.messages = []moved{{5, 5, 1, 1, place{}}} }},
		{"a target without a move", func(s *State) { s.moves.messages = nil; s.backlog.dead.put(0, 5) }},
		{"delayed messages: the time", func(s *State) { s.backlog.delays.due.put(3, 0) }},
		{"delayed messages: the message is in two", func(s *State) { s.backlog.delays.due.put(0, 20) }},
		{"delayed messages: the message is not present", func(s *State) { s.backlog.delays.due.put(7, 20) }},
		{"attempts of delayed messages", func(s *State) { s.backlog.delays.attempts.put(5, 1) }},
		{"dead messages: the reason", func(s *State) { s.backlog.dead.put(1, packDead(0, DeadRejected)) }},
		{"dead messages: the message is in two", func(s *State) { s.backlog.dead.put(3, 5) }},
		{"deadlines: the time", func(s *State) { s.subs.deadlines.put(2, durationMax+13) }},
		{"not under delivery", func(s *State) { s.subs.deadlines.put(5, 20) }},
		{"not under delivery", func(s *State) { s.expiries.paused.put(0, 20) }},
		{"expiry times: the message is neither", func(s *State) { s.expiries.running.put(2, 20) }},
		{"tombstones: the sequence", func(s *State) { treePut(&s.producers.tombstones.old, 1, 1) }},
	} {
		s := extended()
		c.harm(s)
		if back, err := Restore(s.Snapshot()); err == nil || !strings.Contains(err.Error(), c.want) || back != nil {
			t.Errorf("want %q, got %v", c.want, err)
		}
	}
}

// Whatever one changed byte makes of a snapshot is refused, or is a state that works.
func TestDamagedExtendedSnapshot(t *testing.T) {
	t.Parallel()
	whole := extended().Snapshot()
	for i := range whole {
		for _, d := range []byte{1, 2, 0xff} {
			b := []byte(string(whole))
			b[i] += d
			if s, err := Restore(b); err == nil {
				if string(s.Snapshot()) != string(b) {
					t.Fatalf("%x restores to another snapshot", b)
				}
				goOn(t, s)
			}
		}
	}
}
