//go:build full

package http_test

import (
	"net/http"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func TestHTTPReceiveAndSettle(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		began := time.Now()
		if a := u.Post(rig.ReceiveNow+"&wait=50ms", "{}"); a.Messages == nil || len(a.Messages) > 0 ||
			time.Since(began) < 50*time.Millisecond {
			t.Errorf("an empty queue, after %v: %s", time.Since(began), a.Text)
		}
		waiting := begin(u, rig.LongPoll, 0)
		r.Until("the poll waits", func() bool { return r.Live("q").Consumers == 1 })
		u.Post(rig.OnQ, "job")
		first := waiting.Want(http.StatusOK, wire.OK).Messages[0]

		// A short extension ends the lease, and the old receipt is then stale.
		u.Post(rig.SettleOnQ, rig.Settlement(first.Receipt, "extend", `,"ackTimeout":"1ms"`))
		second := u.Post(rig.LongPoll, "").Messages[0]
		u.Want(http.StatusConflict, wire.StaleSettle, "POST", rig.SettleOnQ, rig.Settlement(first.Receipt, "accept", ""))
		began = time.Now()
		u.Post(rig.SettleOnQ, rig.Settlement(second.Receipt, "release", `,"delay":"50ms"`))
		third := u.Post(rig.LongPoll, "").Messages[0]
		if time.Since(began) < 50*time.Millisecond || third.Attempt != 3 || *third.Body != "job" {
			t.Errorf("after %v: %+v", time.Since(began), third)
		}

		for body, field := range map[string]string{
			`{"settlements":[]}`:                                          "settlements",
			rig.Settlement("", "accept", ""):                              "settlements[0].receipt",
			rig.Settlement(third.Receipt[1:], "accept", ""):               "settlements[0].receipt",
			rig.Settlement("AQAA"+third.Receipt[4:], "accept", ""):        "settlements[0].receipt",
			rig.Settlement(third.Receipt, "ack", ""):                      "settlements[0].verb",
			rig.Settlement(third.Receipt, "accept", `,"delay":"1s"`):      "settlements[0].delay",
			rig.Settlement(third.Receipt, "extend", ""):                   "settlements[0].ackTimeout",
			rig.Settlement(third.Receipt, "reject", `,"ackTimeout":"1s"`): "settlements[0].ackTimeout",
		} {
			if a := u.Want(http.StatusBadRequest, wire.BadRequest, "POST", rig.SettleOnQ, body); a.Field != field {
				t.Errorf("%s: %s", body, a.Text)
			}
		}
		for _, query := range []string{"?max=0", "?max=257", "?wait=20", "?wait=6m"} {
			u.Want(http.StatusBadRequest, wire.BadRequest, "POST", rig.OnQ+"/receive"+query, "")
		}
		u.Want(http.StatusBadRequest, wire.BadRequest, "POST", rig.ReceiveNow, `{"max":5}`)
		u.Want(http.StatusNotFound, wire.UnknownQueue, "POST", "/v1/queues/absent/messages/receive", "")

		// Another client cannot settle the lease, and one stale receipt does not stop the others.
		r.AddClient("other", control.ClientSpec{Consume: []string{"q"}}, "o")
		r.Bearer(0, rig.TokenOf("o")).Want(http.StatusConflict, wire.StaleSettle, "POST", rig.SettleOnQ,
			rig.Settlement(third.Receipt, "accept", ""))
		u.Post(rig.OnQ+"/batch", `{"messages":[{"body":"a"},{"body":"b"},{"body":"c"}]}`)
		two := u.Post(rig.ReceiveNow+"&max=2", "").Messages
		a := u.Want(http.StatusConflict, wire.StaleSettle, "POST", rig.SettleOnQ, `{"settlements":[`+
			`{"receipt":"`+second.Receipt+`","verb":"accept"},{"receipt":"`+third.Receipt+`","verb":"accept"},`+
			`{"receipt":"`+two[1].Receipt+`","verb":"reject"}]}`)
		live := r.Live("q")
		if a.Results[1].Outcome != "ok" || live.Accepted != 1 || live.Rejected != 1 || live.Unsettled != 1 {
			t.Errorf("%s\n%+v", a.Text, live)
		}
	})
}

func TestHTTPReceiptOfDeletedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		u.Post(rig.OnQ+"?producer=p&seq=1", "old")
		old := u.Post(rig.ReceiveNow, "").Messages[0]
		_, err := u.Try("DELETE", "/v1/queues/q?drainDeadline=0s&yes=1", nil)
		r.Check(err)
		r.Until("the queue is gone", func() bool { return len(r.Nodes[0].Registry().Queues) == 0 })
		r.MakeQueue("q", control.QueueSpec{})
		u.Post(rig.OnQ+"?producer=p&seq=1", "new")
		fresh := u.Post(rig.ReceiveNow, "").Messages[0]
		u.Want(http.StatusConflict, wire.StaleSettle, "POST", rig.SettleOnQ, rig.Settlement(old.Receipt, "accept", ""))
		u.Post(rig.SettleOnQ, rig.Settlement(fresh.Receipt, "accept", ""))
	})
}

// A poll ends with its client, and takes no message with it. A node that stops answers its polls and uploads.
func TestHTTPLongPollEnds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		leaving := begin(u, rig.LongPoll, 0)
		r.Until("the poll waits", func() bool { return r.Live("q").Consumers == 1 })
		r.Check(leaving.Close())
		r.Until("the poll has ended", func() bool { return r.Live("q").Consumers == 0 })
		u.Post(rig.OnQ, "x")
		if a := u.Post(rig.ReceiveNow, ""); len(a.Messages) != 1 || a.Messages[0].Attempt != 1 {
			t.Error(a.Text)
		}

		waiting, uploading := begin(u, rig.LongPoll, 0), begin(u, rig.OnQ, 1<<20).Send("part")
		// The receive that holds the message counts as a consumer too.
		r.Until("both wait", func() bool { return r.Live("q").Consumers == 2 && r.Nodes[0].Counters().BodyBytes > 0 })
		r.Stop(0)
		waiting.Want(http.StatusServiceUnavailable, wire.Stopping)
		uploading.Want(http.StatusServiceUnavailable, wire.Stopping)
	})
}

// A client's stalled uploads fill its own limit. They and its polls leave it free to go on, and leave others alone.
func TestHTTPRequestsAreBounded(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("other", control.QueueSpec{})
		r.AddClient("app", control.ClientSpec{Publish: []string{"*"}, Consume: []string{"*"}}, "a")
		u, app := r.Keyless(0), r.Bearer(0, rig.TokenOf("a"))
		const polls, uploads, size = 320, 64, wire.InlineMax + 1
		const other = "/v1/queues/other/messages"
		for i := range polls {
			begin(u, rig.LongPoll, 0)
			if i%32 == 31 { // connections without a request yet count against the limit of the admin API
				r.Until("the polls wait", func() bool { return r.Live("q").Consumers == i+1 })
			}
		}
		u.Post(rig.ReceiveNow, "")
		app.Post(rig.ReceiveNow, "")

		body := string(make([]byte, size))
		for i := range uploads {
			if i == uploads-1 {
				u.Post(other+"?producer=p&seq=100", body) // it passes the stalled ones of the same id
			}
			begin(u, other+"?producer=p&seq=1", size).Send("part")
			r.Until("the upload waits", func() bool { return r.Nodes[0].Counters().BodyBytes == uint64((i+1)*size) })
		}
		u.Want(http.StatusServiceUnavailable, wire.Overloaded, "POST", other, body)
		app.Post(other, body)
		u.Post(other+"?producer=p&seq=101", "small")
		r.Keyless(0).Get("/version") // on a new connection
	})
}
