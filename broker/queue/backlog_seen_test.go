package queue

import (
	"maps"
	"testing"
)

// The mark of a message that was seen survives the log, a snapshot and a purge, and ends with its message.
func TestSeenMessagesAreMarked(t *testing.T) {
	s := resumable(4, Policy{MaxAttempts: 1})
	for offset := range uint64(4) {
		c := acceptOf(offset)
		c.Verb, c.Redeliver = Withdraw, offset != 2
		logged, err := Decode(c.Append(nil))
		if err != nil || logged != c || c.ClusterVersion() != maintenanceVersion {
			t.Fatalf("%+v is decoded as %+v: %v", c, logged, err)
		}
		s.Apply(logged, nil)
	}
	restore := func() {
		t.Helper()
		var err error
		if s, err = Restore(s.Snapshot()); err != nil {
			t.Fatal(err)
		}
	}
	restore()
	got := make(map[uint64]bool)
	for _, e := range s.Apply(Command{Kind: Grant, Subscription: "s", Session: 1, Limit: 7}, nil) {
		if got[e.Offset] = e.Seen; e.Attempt != 1 {
			t.Errorf("message %d has attempt %d", e.Offset, e.Attempt)
		}
	}
	if want := map[uint64]bool{0: true, 1: true, 2: false}; !maps.Equal(got, want) {
		t.Errorf("the marks are %v, want %v", got, want)
	}
	s.Apply(acceptOf(0), nil)
	restore()
	s.Apply(Command{Kind: Purge}, nil)
	restore()
	if !s.backlog.isSeen(1) {
		t.Error("the purge has removed the mark of an open delivery")
	}
	if s.Apply(acceptOf(1), nil); s.backlog.seen.len != 0 {
		t.Errorf("%d ranges of marks have outlived their messages", s.backlog.seen.len)
	}
}

func TestOnlyAWithdrawalMarks(t *testing.T) {
	c := acceptOf(0)
	c.Redeliver = true
	if _, err := Decode(c.Append(nil)); err == nil {
		t.Error("an accept with the mark was decoded")
	}
}
