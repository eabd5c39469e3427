package main

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

// TestScale runs both parts at a size without targets. The run fails if a restart loses a message.
func TestScale(t *testing.T) {
	var out bytes.Buffer
	c := &cobra.Command{}
	c.SetContext(t.Context())
	c.SetOut(&out)
	c.SetErr(io.Discard)
	measured(t, runScale(c, scaleOptions{
		runOptions: runOptions{t.TempDir(), "json"}, queues: 3, replicas: 1, messages: 1000,
		rest: time.Millisecond,
	}))
	var r report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	if r.Queues == nil || r.Queues.RSSMany == 0 || r.Backlog == nil || r.Backlog.Restart.N != 3 || len(r.Gates) > 0 {
		t.Errorf("%s", out.Bytes())
	}
}

// TestSub runs a small benchmark, which fails unless every message is settled.
func TestSub(t *testing.T) {
	var out bytes.Buffer
	c := &cobra.Command{}
	c.SetContext(t.Context())
	c.SetOut(&out)
	c.SetErr(io.Discard)
	o := subOptions{runOptions: runOptions{t.TempDir(), "json"}, consumers: []int{3}, messages: 1000}
	measured(t, runSub(c, o))
	var r report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil || len(r.Consume) != 1 || r.Consume[0].Rate.N != 3 {
		t.Errorf("%s: %v", out.Bytes(), err)
	}
}
