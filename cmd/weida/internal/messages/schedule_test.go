//go:build full

package messages

import (
	"strconv"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/schedule"
	"weida/cmd/weida/internal/maintenance"
	"weida/fuzz/testbed/virtual"
)

// The targets have a time to live that is shorter than what is left of the delays.
func TestMoveAndReplayKeepTheTimesOfDelayedExchanges(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("jobs", `"history":{"age":"24h"}`, 0)
		began := time.Now()
		p := r.Producer(r.conn, "jobs", client.ProducerOptions{Want: wire.Stored(wire.Written)})
		r.Publish(p, client.Message{
			Bytes: []byte("delay"), Delay: time.Minute, TTL: 3 * time.Second,
			Headers: wire.Headers{{Key: schedule.Header, Value: schedule.AfterDelay}},
		})
		r.add("jobs", "time", wire.Headers{{Key: schedule.Header, Value: schedule.At(began.Add(time.Minute).UnixMilli())}})
		time.Sleep(10 * time.Second)
		targets := []string{"replayed", "moved"}
		for _, name := range targets {
			r.fill(name, `"delivery":{"ttl":"5s"}`, 0)
		}
		r.replayAll(ReplayOptions{Queue: "jobs", To: "replayed", AllowDrops: true, Yes: true})
		both := status.Selection{Offsets: []uint64{0, 1}, AllowDrops: true}
		ctx := adminclient.WithConsent(r.Ctx) // the target has a ttl
		_, err := maintenance.TakeSelection(ctx, r.Admin(0), "jobs", "moved", both, false, func() {})
		r.Check(err)
		for _, step := range []struct {
			after          time.Duration
			ready, delayed uint64
		}{{59_990, 0, 2}, {60_100, 2, 0}, {62_900, 2, 0}, {65_100, 0, 0}} {
			time.Sleep(time.Until(began.Add(step.after * time.Millisecond)))
			for _, name := range targets {
				if live := r.Live(name); live.Ready != step.ready || live.Delayed != step.delayed {
					t.Errorf("%s after %d ms: %d are ready, and %d delayed", name, step.after, live.Ready, live.Delayed)
				}
			}
		}
	})
}

func delayedHeaders(delay time.Duration) wire.Headers {
	return wire.Headers{
		{Key: schedule.Header, Value: schedule.AfterDelay},
		{Key: "x-delay", Value: strconv.FormatInt(-delay.Milliseconds(), 10)},
	}
}

// The messages are due in the reverse order of their offsets, and need several requests.
func TestMovesKeepTheOrderOfMessagesThatAreDue(t *testing.T) {
	t.Parallel()
	const n = 2*status.SelectionMax + 10
	take := func(r *targetRig, x status.Selection, err error) {
		r.Check(err)
		_, err = maintenance.TakeSelection(r.Ctx, r.Admin(0), "jobs", "moved", x, false, func() {})
		r.Check(err)
	}
	redrive := func(r *targetRig, o adminclient.RedriveOptions) *status.RedriveResponse {
		o.To = "moved"
		total, err := maintenance.Redrive(r.Ctx, r.Admin(0), "jobs", o, func() {})
		r.Check(err)
		return total
	}
	for name, move := range map[string]func(*targetRig){
		"search": func(r *targetRig) {
			all, err := (&Search{Admin: r.Admin(0), Queue: "jobs"}).Select(r.Ctx)
			take(r, all, err)
		},
		"offsets": func(r *targetRig) {
			offsets := make([]uint64, n)
			for i := range offsets {
				offsets[i] = uint64(i)
			}
			offsets, err := InOrder(r.Ctx, r.Admin(0), "jobs", offsets)
			take(r, status.Selection{Offsets: offsets}, err)
		},
		"redrive": func(r *targetRig) {
			none := redrive(r, adminclient.RedriveOptions{From: "moved"})
			some := redrive(r, adminclient.RedriveOptions{Count: 300})
			rest := redrive(r, adminclient.RedriveOptions{})
			if none.Skipped["other-origin"] != n || some.Moved != 300 || rest.Moved != n-300 || len(rest.Skipped) > 0 {
				r.T.Errorf("the results are %+v, %+v and %+v", none, some, rest)
			}
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := startTargetRig(t, 1)
			r.fill("jobs", `"history":{"age":"24h"}`, 0)
			r.fill("moved", `"history":{"age":"24h"}`, 0)
			p := r.Producer(r.conn, "jobs", client.ProducerOptions{Want: wire.Stored(wire.Written)})
			for i := range n {
				delay := time.Duration(n-1-i) * 100 * time.Millisecond
				r.Publish(p, client.Message{Bytes: []byte(strconv.Itoa(n - 1 - i)), Delay: delay, Headers: delayedHeaders(delay)})
			}
			time.Sleep(time.Minute)
			move(r)
			next := 0
			for d, err := range r.conn.Peek(r.Ctx, "moved", client.PeekOptions{Count: n, Details: true}) {
				r.Check(err)
				if body := string(r.Body(d)); body != strconv.Itoa(next) || schedule.In(d.Headers) != "" {
					t.Fatalf("message %d is %s, with %v", next, body, d.Headers)
				}
				next++
			}
			if next != n {
				t.Errorf("%d messages are moved", next)
			}
		})
	}
}

// The originals have left the source, and their expirations have not begun.
func TestReplayTakesDueTimesFromTheHistory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startTargetRig(t, 1)
		r.fill("jobs", `"history":{"age":"24h"}`, 0)
		r.fill("replayed", `"history":{"age":"24h"}`, 0)
		due := time.Now().Add(time.Minute)
		p := r.Producer(r.conn, "jobs", client.ProducerOptions{Want: wire.Stored(wire.Written)})
		r.Publish(p, client.Message{Delay: time.Minute, Headers: delayedHeaders(time.Minute).With(header.Expiration, "500")})
		r.add("jobs", "time", wire.Headers{
			{Key: schedule.Header, Value: schedule.At(due.UnixMilli())}, {Key: header.Expiration, Value: "500"},
		})
		_, err := maintenance.TakeSelection(r.Ctx, r.Admin(0), "jobs", "", status.Selection{Offsets: []uint64{0, 1}}, false,
			func() {})
		r.Check(err)
		time.Sleep(10 * time.Second)
		r.replayAll(ReplayOptions{Queue: "jobs", To: "replayed", SkipExpired: true})
		time.Sleep(time.Until(due) - 10*time.Millisecond)
		before := r.Live("replayed").Delayed
		time.Sleep(100 * time.Millisecond)
		if after := r.Live("replayed").Ready; before != 2 || after != 2 {
			t.Errorf("%d are delayed before their time, and %d ready after it", before, after)
		}
	})
}
