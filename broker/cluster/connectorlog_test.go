package cluster

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/connector"
	"weida/broker/control"
)

func TestConnectorLogLimitsRejectionsAndCountsTheOmitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := newConnectorLog(slog.New(slog.NewTextHandler(&out, nil)), "in")
		for range linesBurst + 7 {
			l.rejected("offset 3", "too large")
		}
		l.changed(connector.Status{Phase: control.Degraded, Reason: "QueueFull", Message: "connector: it is full"})
		time.Sleep(linesInterval)
		l.rejected("offset 200", "too large")

		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != linesBurst+2 {
			t.Fatalf("%d lines were logged", len(lines))
		}
		for i, want := range []string{
			`msg="connector stopped" connector=in reason=QueueFull err="it is full"`,
			`msg="connector rejected a message" connector=in omitted=7 message="offset 200" err="too large"`,
		} {
			if got := lines[linesBurst+i]; !strings.HasSuffix(got, want) {
				t.Errorf("logged %s, want %s", got, want)
			}
		}
	})
}
