package remote

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
)

// lineWriter hands on each write.
type lineWriter chan string

func (l lineWriter) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

// A wait prints each new reason once, and adds the last one to its error.
func TestQueueWaitPrintsReasons(t *testing.T) {
	said := make(lineWriter)
	reasons := []string{"", noAnswer, "its copy is damaged", "its copy is damaged", "nobody serves it"}
	w := &QueueWait{queue: "a", stderr: said, delay: time.Nanosecond, interval: time.Nanosecond, line: retrying("a")}
	w.why = func(context.Context) string {
		first := reasons[0]
		if len(reasons) > 1 {
			reasons = reasons[1:]
		}
		return first
	}
	w.begin(t.Context())
	for _, want := range []string{noAnswer, "its copy is damaged", "nobody serves it"} {
		if got := <-said; got != "queue/a: retrying for up to 30s: "+want+"\n" {
			t.Errorf("it said %q, not %q", got, want)
		}
	}
	err := w.End(t.Context(), &wire.Error{Code: wire.NoQuorum})
	if err == nil || !strings.HasSuffix(err.Error(), "\nqueue/a: nobody serves it") || exit.Status(err) != exit.Refused {
		t.Error(err)
	}
}

// A wait that fails before printing a reason looks one up once, if the error gives none. A successful or interrupted
// wait does not.
func TestQueueWaitEndsAtOnce(t *testing.T) {
	looks := 0
	ended := func(ctx context.Context, err error) error {
		w := &QueueWait{queue: "a", stderr: io.Discard, delay: time.Hour, why: func(context.Context) string {
			looks++
			return "its only copy is on n2"
		}}
		w.begin(ctx)
		return w.End(ctx, err)
	}
	err := ended(t.Context(), &wire.Error{Code: wire.NotReady})
	if !strings.HasSuffix(err.Error(), "on n2") || looks != 1 {
		t.Errorf("%d looks, %v", looks, err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, err := range []error{
		ended(t.Context(), nil), ended(t.Context(), &wire.Error{Code: wire.QueueFull}),
		ended(gone, errors.New("interrupted before the queue was opened")),
	} {
		if err != nil && strings.Contains(err.Error(), "n2") {
			t.Error(err)
		}
	}
	if looks != 1 {
		t.Errorf("%d looks", looks)
	}
}

func TestUnavailableReason(t *testing.T) {
	members := map[string]string{"k1": "n1", "k2": "n2, which does not answer"}
	one := func() *adminclient.Resource {
		it := &adminclient.Resource{}
		it.Status.Placement = []control.Replica{{Node: "k2", Owner: true}}
		return it
	}
	damaged, led, three := one(), one(), one()
	damaged.Live = &status.Live{Trouble: "its file is damaged"}
	led.Leader = "n1"
	three.Status.Placement = []control.Replica{{Node: "k1"}, {Node: "k2"}, {Node: "k3"}}
	got := []string{
		unavailableReason(one(), members), unavailableReason(damaged, members),
		unavailableReason(led, members), unavailableReason(three, members),
	}
	want := []string{
		"it is unavailable; its only copy is on n2, which does not answer",
		"its file is damaged; it is unavailable; its only copy is on n2, which does not answer", "",
		"it has no leader; electing one needs a majority of its replicas: n1; n2, which does not answer; node k3",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	led.Live = damaged.Live
	if got := unavailableReason(led, members); got != "its file is damaged; the queue's leader is n1" {
		t.Errorf("%q", got)
	}
}

func TestNoticeExplainsNoWait(t *testing.T) {
	it := &adminclient.Resource{Leader: "n1"}
	it.Status.Conditions = []control.Condition{{Type: status.CondNotice, Reason: status.ReasonReadersBehind}}
	if why := unavailableReason(it, nil); why != "" {
		t.Errorf("the reason is %q", why)
	}
}
