package main

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

// Both parts at a small size, which has no targets; the restarts find every message or end the run.
func TestScale(t *testing.T) {
	var out bytes.Buffer
	c := &cobra.Command{}
	c.SetContext(t.Context())
	c.SetOut(&out)
	c.SetErr(io.Discard)
	measured(t, runScale(c, scaleOptions{
		dir: t.TempDir(), output: "json", queues: 3, replicas: 1, messages: 1000, rest: time.Millisecond,
	}))
	var r report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	if r.Queues == nil || r.Queues.RSSMany == 0 || r.Backlog == nil || r.Backlog.Restart.N != 3 || len(r.Gates) > 0 {
		t.Errorf("%s", out.Bytes())
	}
}

// Every message of every pass is settled, or the run ends.
func TestSub(t *testing.T) {
	var out bytes.Buffer
	c := &cobra.Command{}
	c.SetContext(t.Context())
	c.SetOut(&out)
	c.SetErr(io.Discard)
	measured(t, runSub(c, subOptions{dir: t.TempDir(), output: "json", consumers: []int{3}, messages: 1000}))
	var r report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil || len(r.Consume) != 1 || r.Consume[0].Rate.N != 3 {
		t.Errorf("%s: %v", out.Bytes(), err)
	}
}
