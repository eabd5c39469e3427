package main

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

// TestDelayed runs at a size without targets. The run fails unless every message is still delayed after the restart.
func TestDelayed(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	c := &cobra.Command{}
	c.SetContext(t.Context())
	c.SetOut(&out)
	c.SetErr(io.Discard)
	measured(t, runDelayed(c, delayedOptions{
		runOptions: runOptions{t.TempDir(), "json"}, messages: 1000, rest: time.Millisecond,
	}))
	var r report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	if r.Delayed == nil || r.Delayed.Restarted.RSS == 0 || r.Delayed.Restarted.Entries != 0 || len(r.Gates) > 0 {
		t.Errorf("%s", out.Bytes())
	}
}
