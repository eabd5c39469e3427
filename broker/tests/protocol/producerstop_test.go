//go:build full

package protocol_test

import (
	"bytes"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A long message does not fit, and the short ones behind it would. None of them overtakes it, and the next producer is
// not refused.
func TestStopAtFailure(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.Seedless)
		r.MakeQueue("q", control.QueueSpec{Limits: control.QueueLimits{Bytes: 3000}})
		conn, o := r.Client(0), client.ProducerOptions{Want: rig.Flushed, StopAtFailure: true}
		p := r.Producer(conn, "q", o)
		var mu sync.Mutex
		stored := 0
		for i := range 200 {
			body := "short"
			if i < 2 {
				body = strings.Repeat("long", 500)
			}
			err := p.Send(r.Ctx, client.Message{Bytes: []byte(body)}, func(res client.Result) {
				mu.Lock()
				defer mu.Unlock()
				if res.Outcome == client.OK {
					stored++
				} else if res.Outcome != client.Refused || res.Err.Code != wire.QueueFull {
					t.Errorf("message %d: %+v", i, res)
				}
			})
			if err != nil {
				break
			}
		}
		r.Check(p.Flush(r.Ctx))
		if err := p.Send(r.Ctx, client.Message{}, nil); err == nil || stored != 1 || r.Live("q").In != 1 {
			t.Errorf("%d are confirmed, the queue has %d, and the next Send returns %v", stored, r.Live("q").In, err)
		}
		r.Publish(r.Producer(conn, "q", o), client.Message{Bytes: []byte("short")})
	})
}

// slowBody is a seekable body whose first pass takes a second for each read.
type slowBody struct {
	*bytes.Reader
	passes int
}

func (b *slowBody) Read(p []byte) (int, error) {
	if b.Len() == int(b.Size()) {
		b.passes++
	}
	if b.passes == 1 {
		time.Sleep(time.Second)
	}
	return b.Reader.Read(p)
}

func TestLargeBodyIsSentAgainAfterARestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ id, key, exchange string }{
		"id": {id: "p"}, "key": {key: "k"}, "id through an exchange": {id: "p", exchange: "x"},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := rig.NewCluster(t, 1, inprocess.Seedless, inprocess.AdminRole)
			r.MakeQueue("q", control.QueueSpec{})
			conn, o := r.Client(0), client.ProducerOptions{Want: rig.Flushed, ID: c.id}
			p := r.Producer(conn, "q", o)
			if c.exchange != "" {
				r.MakeExchange(c.exchange, control.ExchangeFanout, control.Binding{Queue: "q"})
				var err error
				p, err = conn.ExchangeProducer(r.Ctx, c.exchange, o)
				r.Check(err)
				defer func() { r.Check(p.Close(r.Ctx)) }()
			}
			var restart sync.WaitGroup
			restart.Go(func() {
				time.Sleep(1500 * time.Millisecond)
				r.Restart(0)
			})
			body := &slowBody{Reader: bytes.NewReader(rig.Pattern(6 << 20))}
			res, err := p.Publish(r.Ctx, client.Message{Seq: 1, Body: body, Length: body.Size(), IdempotencyKey: c.key})
			restart.Wait()
			if err != nil || res.Outcome != client.OK || body.passes < 2 || r.Live("q").In != 1 {
				t.Errorf("%+v after %d passes, with %d stored: %v", res, body.passes, r.Live("q").In, err)
			}
		})
	}
}
