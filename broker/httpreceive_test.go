package broker_test

import (
	"net/http"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed/virtual"
)

const (
	receiveNow = onQ + "/receive?ackTimeout=1h"
	longPoll   = receiveNow + "&wait=5m"
	settleOnQ  = onQ + "/settle"
)

func TestHTTPReceiveAndSettle(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u := r.keyless(0)
		began := time.Now()
		if a := u.post(receiveNow+"&wait=50ms", "{}"); a.Messages == nil || len(a.Messages) > 0 ||
			time.Since(began) < 50*time.Millisecond {
			t.Errorf("an empty queue, after %v: %s", time.Since(began), a.text)
		}
		waiting := u.begin(longPoll, 0)
		r.Until("the poll waits", func() bool { return r.Live("q").Consumers == 1 })
		u.post(onQ, "job")
		first := waiting.want(http.StatusOK, wire.OK).Messages[0]

		// A short extension ends the lease, and the old receipt is then stale.
		u.post(settleOnQ, settlement(first.Receipt, "extend", `,"ackTimeout":"1ms"`))
		second := u.post(longPoll, "").Messages[0]
		u.want(http.StatusConflict, wire.StaleSettle, "POST", settleOnQ, settlement(first.Receipt, "accept", ""))
		began = time.Now()
		u.post(settleOnQ, settlement(second.Receipt, "release", `,"delay":"50ms"`))
		third := u.post(longPoll, "").Messages[0]
		if time.Since(began) < 50*time.Millisecond || third.Attempt != 3 || *third.Body != "job" {
			t.Errorf("after %v: %+v", time.Since(began), third)
		}

		for body, field := range map[string]string{
			`{"settlements":[]}`:                                      "settlements",
			settlement("", "accept", ""):                              "settlements[0].receipt",
			settlement(third.Receipt[1:], "accept", ""):               "settlements[0].receipt",
			settlement("AQAA"+third.Receipt[4:], "accept", ""):        "settlements[0].receipt",
			settlement(third.Receipt, "ack", ""):                      "settlements[0].verb",
			settlement(third.Receipt, "accept", `,"delay":"1s"`):      "settlements[0].delay",
			settlement(third.Receipt, "extend", ""):                   "settlements[0].ackTimeout",
			settlement(third.Receipt, "reject", `,"ackTimeout":"1s"`): "settlements[0].ackTimeout",
		} {
			if a := u.want(http.StatusBadRequest, wire.BadRequest, "POST", settleOnQ, body); a.Field != field {
				t.Errorf("%s: %s", body, a.text)
			}
		}
		for _, query := range []string{"?max=0", "?max=257", "?wait=20", "?wait=6m"} {
			u.want(http.StatusBadRequest, wire.BadRequest, "POST", onQ+"/receive"+query, "")
		}
		u.want(http.StatusBadRequest, wire.BadRequest, "POST", receiveNow, `{"max":5}`)
		u.want(http.StatusNotFound, wire.UnknownQueue, "POST", "/v1/queues/absent/messages/receive", "")

		// Another client cannot settle the lease, and one stale receipt does not stop the others.
		r.addClient("other", control.ClientSpec{Consume: []string{"q"}}, "o")
		r.bearer(0, tokenOf("o")).want(http.StatusConflict, wire.StaleSettle, "POST", settleOnQ,
			settlement(third.Receipt, "accept", ""))
		u.post(onQ+"/batch", `{"messages":[{"body":"a"},{"body":"b"},{"body":"c"}]}`)
		two := u.post(receiveNow+"&max=2", "").Messages
		a := u.want(http.StatusConflict, wire.StaleSettle, "POST", settleOnQ, `{"settlements":[`+
			`{"receipt":"`+second.Receipt+`","verb":"accept"},{"receipt":"`+third.Receipt+`","verb":"accept"},`+
			`{"receipt":"`+two[1].Receipt+`","verb":"reject"}]}`)
		live := r.Live("q")
		if a.Results[1].Outcome != "ok" || live.Accepted != 1 || live.Rejected != 1 || live.Unsettled != 1 {
			t.Errorf("%s\n%+v", a.text, live)
		}
	})
}

func TestHTTPReceiptOfDeletedQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u := r.keyless(0)
		u.post(onQ+"?producer=p&seq=1", "old")
		old := u.post(receiveNow, "").Messages[0]
		_, err := u.try("DELETE", "/v1/queues/q?drainDeadline=0s", nil)
		r.Check(err)
		r.Until("the queue is gone", func() bool { return len(r.Nodes[0].Registry().Queues) == 0 })
		r.MakeQueue("q", control.QueueSpec{})
		u.post(onQ+"?producer=p&seq=1", "new")
		fresh := u.post(receiveNow, "").Messages[0]
		u.want(http.StatusConflict, wire.StaleSettle, "POST", settleOnQ, settlement(old.Receipt, "accept", ""))
		u.post(settleOnQ, settlement(fresh.Receipt, "accept", ""))
	})
}

// A poll ends with its client, and takes no message with it. A node that stops answers its polls and uploads.
func TestHTTPLongPollEnds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u := r.keyless(0)
		leaving := u.begin(longPoll, 0)
		r.Until("the poll waits", func() bool { return r.Live("q").Consumers == 1 })
		r.Check(leaving.Close())
		r.Until("the poll has ended", func() bool { return r.Live("q").Consumers == 0 })
		u.post(onQ, "x")
		if a := u.post(receiveNow, ""); len(a.Messages) != 1 || a.Messages[0].Attempt != 1 {
			t.Error(a.text)
		}

		waiting, uploading := u.begin(longPoll, 0), u.begin(onQ, 1<<20).send("part")
		// The receive that holds the message counts as a consumer too.
		r.Until("both wait", func() bool { return r.Live("q").Consumers == 2 && r.Nodes[0].Counters().BodyBytes > 0 })
		r.Stop(0)
		waiting.want(http.StatusServiceUnavailable, wire.Stopping)
		uploading.want(http.StatusServiceUnavailable, wire.Stopping)
	})
}

// A client's stalled uploads fill its own limit. They and its polls leave it free to go on, and leave others alone.
func TestHTTPRequestsAreBounded(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		r.MakeQueue("other", control.QueueSpec{})
		r.addClient("app", control.ClientSpec{Publish: []string{"*"}, Consume: []string{"*"}}, "a")
		u, app := r.keyless(0), r.bearer(0, tokenOf("a"))
		const polls, uploads, size = 320, 64, wire.InlineMax + 1
		const other = "/v1/queues/other/messages"
		for i := range polls {
			u.begin(longPoll, 0)
			if i%32 == 31 { // connections without a request yet count against the limit of the admin API
				r.Until("the polls wait", func() bool { return r.Live("q").Consumers == i+1 })
			}
		}
		u.post(receiveNow, "")
		app.post(receiveNow, "")

		body := string(make([]byte, size))
		for i := range uploads {
			if i == uploads-1 {
				u.post(other+"?producer=p&seq=100", body) // it passes the stalled ones of the same id
			}
			u.begin(other+"?producer=p&seq=1", size).send("part")
			r.Until("the upload waits", func() bool { return r.Nodes[0].Counters().BodyBytes == uint64((i+1)*size) })
		}
		u.want(http.StatusServiceUnavailable, wire.Overloaded, "POST", other, body)
		app.post(other, body)
		u.post(other+"?producer=p&seq=101", "small")
		r.keyless(0).get("/version") // on a new connection
	})
}
