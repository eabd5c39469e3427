//go:build full

package main

import (
	"errors"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/workload/checker"
)

// A stored history is checked, and a violation is printed with the lines that show it.
func TestCheck(t *testing.T) {
	dir := t.TempDir()
	w, err := checker.NewRecorder(dir, "p", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	q := checker.Queue{Name: "q", UID: 7}
	m := checker.Message{Producer: "p", Seq: 1, Digest: checker.DigestOf(nil)}
	e := checker.Of(wire.Stored(wire.Flushed))
	w.Note(&checker.Publish{Ref: w.Ref(), Queue: q, Message: m, Want: e})
	w.Note(&checker.Answer{Ref: 1, Outcome: client.OK, Evidence: e, Committed: true, Term: 1})
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	if err := check(&b, dir, checker.Options{}); err != nil {
		t.Fatalf("%v\n%s", err, &b)
	}
	w.Note(&checker.Audit{Queue: q})
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	b.Reset()
	if err := check(&b, dir, checker.Options{}); !errors.Is(err, errBroken) {
		t.Fatalf("%v\n%s", err, &b)
	}
	for _, want := range []string{
		"Q2  no confirmed message is lost", "BROKEN 1", "lost from queue q (uid 7), producer p: whole 1",
		"Q2: message p/1 of queue q (uid 7) is lost", "p.jsonl:1: {", "p.jsonl:2: {", "p.jsonl:3: {",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &b)
		}
	}
	if err := check(&b, t.TempDir(), checker.Options{}); err == nil || errors.Is(err, errBroken) {
		t.Errorf("an empty directory gives: %v", err)
	}
}
