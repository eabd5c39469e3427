package broker

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"
)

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
