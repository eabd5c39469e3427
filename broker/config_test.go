package broker

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// The consensus settings have defaults, and each invalid value is refused with its reason.
func TestConsensusSettings(t *testing.T) {
	c, err := Consensus{}.withDefaults()
	if err != nil || c != (Consensus{1500 * time.Millisecond, 200 * time.Millisecond, 1024}) {
		t.Errorf("%+v, %v", c, err)
	}
	for want, c := range map[string]Consensus{
		"three heartbeats": {Election: 500 * time.Millisecond},
		"not a multiple":   {Heartbeat: 150 * time.Millisecond},
		"at most 1m0s":     {Election: 2 * time.Minute},
		"from 16 to 65536": {Streams: 8},
		"-100ms is not":    {Heartbeat: -100 * time.Millisecond},
	} {
		if _, err := c.withDefaults(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", c, err, want)
		}
	}
}

// TestLimitsPage: docs/reference/limits.md shows the broker profile as it is, row by row.
func TestLimitsPage(t *testing.T) {
	b, err := os.ReadFile("../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	const head = "| number | default | beyond it |\n|---|---|---|\n"
	_, table, ok := strings.Cut(string(b), head)
	if !ok {
		t.Fatal("the page has no table of the profile")
	}
	table, _, _ = strings.Cut(table, "\n\n")
	var want strings.Builder
	for _, r := range Limits() {
		want.WriteString("| " + r.Name + " | " + r.Default + " | " + r.Beyond + " |\n")
	}
	if got := table + "\n"; got != want.String() {
		t.Errorf("the page differs; it should say\n%s", want.String())
	}
}

// stalledWriter blocks until its channel is closed.
type stalledWriter chan struct{}

func (w stalledWriter) Write(p []byte) (int, error) {
	<-w
	return len(p), nil
}

// A program's own logger that blocks holds up neither requests nor Close.
func TestBlockingLogger(t *testing.T) {
	t.Parallel()
	stalled := make(stalledWriter)
	defer close(stalled)
	r := newRig(t, func(c *Config) {
		c.Admin = "127.0.0.1:0"
		c.Log = slog.New(slog.NewTextHandler(stalled, nil))
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	url := "http://" + r.node.AdminAddr().String() + "/v1/queues/logged"
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader(`{"spec":{}}`))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Weida", "1")
	answer, err := http.DefaultClient.Do(req) // every mutation is logged
	if err != nil {
		t.Fatal(err)
	}
	if err := answer.Body.Close(); err != nil || answer.StatusCode != http.StatusCreated {
		t.Errorf("%v, %v", answer.Status, err)
	}
	r.close()
}

func TestFlushIntervalIsChecked(t *testing.T) {
	t.Parallel()
	for d, valid := range map[time.Duration]bool{
		0: true, tickTime: true, time.Minute: true, -tickTime: false, tickTime / 2: false, time.Minute + tickTime: false,
	} {
		if err := (&Config{FlushInterval: d}).setDefaults(); (err == nil) != valid {
			t.Errorf("%v: %v", d, err)
		}
	}
}
