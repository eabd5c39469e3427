package queue

import (
	"bytes"
	"testing"
)

// reencoded applies a command as a replica does, after it has read it from the log.
func reencoded(t *testing.T, s *State, c Command) []Effect {
	t.Helper()
	decoded, err := Decode(c.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	decoded.Body, decoded.Length = c.Body, c.Length
	return s.Apply(decoded, nil)
}

// throughSnapshot returns the state that a replica restores.
func throughSnapshot(t *testing.T, s *State) *State {
	t.Helper()
	again, err := Restore(s.Snapshot())
	if err != nil || !bytes.Equal(again.Snapshot(), s.Snapshot()) {
		t.Fatalf("the restored state differs: %v", err)
	}
	return again
}

func TestErrorsStayWithTheirMessagesUpToALimit(t *testing.T) {
	s := new(State)
	s.Apply(Command{Kind: SetPolicy, Policy: &Policy{DeadLetter: true}}, nil)
	s.Apply(Command{Kind: Attach, Subscription: "s", Session: 1, Limit: 1 << 20}, nil)
	fail := func(verb Verb) (offset uint64) {
		offset = s.Next()
		s.Apply(Command{Kind: Publish, Body: Ref{1, offset}}, nil)
		reencoded(t, s, Command{
			Kind: Settle, Subscription: "s", Offset: offset, Attempt: 1, Term: 1, Verb: verb, Delay: 1000, Error: "no",
		})
		return offset
	}
	for range ErrorsMax {
		fail(Release)
	}
	beyond, dead := fail(Release), fail(Reject)
	s = throughSnapshot(t, s)
	for offset, want := range map[uint64]string{0: "no", beyond - 1: "no", beyond: "", dead: "no"} {
		if got := s.View().Peek(offset, 1)[0].Error; got != want {
			t.Errorf("offset %d has the error %q, want %q", offset, got, want)
		}
	}
	s.Apply(Command{Kind: Purge}, nil)
	if throughSnapshot(t, s).backlog.failures.len > 0 {
		t.Error("a purge leaves errors")
	}
}
