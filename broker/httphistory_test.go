package broker_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/internal/httpmsg"
	"weida/broker/wire"
	"weida/internal/cluster/feature"
	"weida/internal/testbed/virtual"
)

const onStream = "/v1/queues/s"

// newHTTPStream returns a rig that also has the stream s, with some messages.
func newHTTPStream(t *testing.T, nodes int, bodies ...string) (*httpRig, *httpUser) {
	r := newHTTPRig(t, nodes)
	r.MakeQueue("s", control.QueueSpec{Replicas: nodes, Stream: true})
	u := r.keyless(0)
	for _, body := range bodies {
		u.post(onStream+"/messages", body)
	}
	return r, u
}

// reads checks the bodies of a page, which "+" follows if there are more.
func (u *httpUser) reads(query, want string) httpAnswer {
	u.r.T.Helper()
	a, got := u.get(onStream+"/history?"+query), ""
	for _, m := range a.Messages {
		if m.Body != nil {
			got += *m.Body
		} else {
			body, _ := base64.StdEncoding.DecodeString(*m.BodyBase64)
			got += string(body)
		}
	}
	if a.More {
		got += "+"
	}
	if got != want {
		u.r.T.Fatalf("%s gives %s, want %.40q", query, a.text, want)
	}
	return a
}

func (r *httpRig) expectParts(text string, parts ...string) {
	r.T.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			r.T.Errorf("%s lacks %s", text, part)
		}
	}
}

func TestHTTPHistory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, u := newHTTPStream(t, 1, "a", "b", "c")
		page := u.reads("count=2", "ab+")
		for query, want := range map[string]string{
			"": "abc", "from=last": "c", "from=next": "", "from=1": "bc", "from=2h&wait=5m": "abc", "count=0": "+",
			"from=1999-01-31T08:00:00+01:00": "abc", "end=2": "ab", "end=0": "", "from=next&wait=1s": "",
			"from=" + page.Cursor: "c", "from=" + page.Messages[0].Cursor: "bc",
		} {
			u.reads(query, want)
		}
		for _, query := range []string{"from=", "from=-1", "from=2030-01-31", "from=c1-2", "count=10001", "wait=1"} {
			u.want(http.StatusBadRequest, wire.BadRequest, "GET", onStream+"/history?"+query, "")
		}
		u.want(http.StatusBadRequest, wire.OutOfRange, "GET", onStream+"/history?from=4", "")
		u.want(http.StatusGone, wire.HistoryGap, "GET", onStream+"/history?from=c1-2-0", "")
		u.want(http.StatusConflict, wire.NoHistory, "GET", "/v1/queues/q/history", "")
		u.want(http.StatusConflict, wire.IsStream, "GET", onStream+"/messages", "")
		u.want(http.StatusBadRequest, wire.BadRequest, "POST", onStream+"/purge?before=1", "")
		for _, purge := range []string{"/purge?dryRun=1", "/purge?dryRun=0"} {
			u.want(http.StatusConflict, wire.IsStream, "POST", onStream+purge, "")
			u.want(http.StatusConflict, wire.NoHistory, "POST", "/v1/queues/q"+purge+"&history=1", "")
			r.expectParts(u.post(onStream+purge+"&history=1&before=0", "").text, `"purged":0,"left":3`)
			r.expectParts(u.post(onStream+purge+"&history=1&before=2", "").text, `"purged":2,"left":1`)
		}
		gap := u.want(http.StatusGone, wire.HistoryGap, "GET", onStream+"/history?from=0", "").Gap
		if gap != (httpmsg.Gap{Reason: "cut", End: 2, Cursor: page.Cursor}) {
			t.Errorf("the gap is %+v, and the cursor %s", gap, page.Cursor)
		}
		r.expectParts(u.reads("from=2h", "c").text, `"first":2,"end":3,"truncated":true`)
		for query, want := range map[string]string{"from=2h&wait=1m": "c", "from=2h&count=0": "+"} {
			r.expectParts(u.reads(query, want).text, `"missed":{"reason":"cut","from":0,"end":2,`)
		}

		large := strings.Repeat("large", 1<<20)
		u.post(onStream+"/messages", large)
		u.post(onStream+"/messages", "d")
		u.reads("from="+u.reads("from="+u.reads("", "c+").Cursor, large+"+").Cursor, "d")
		u.reads("maxBodyBytes=2", "clad")
		if l := r.Live("s"); l.In != 5 || l.Removed() != 5 || l.History.Messages != 3 || l.History.Missed != 2 {
			t.Errorf("live is %+v with %+v", l, l.History)
		}
	})
}

func TestHTTPNamedReaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, owner := newHTTPStream(t, 1, "a", "b", "c")
		r.addClient("auditor", control.ClientSpec{Consume: []string{"s"}}, "r")
		r.addClient("other", control.ClientSpec{Publish: []string{"s"}, Admin: []string{"s"}}, "w")
		u, other := r.bearer(0, tokenOf("r")), r.bearer(0, tokenOf("w"))
		const reader = onStream + "/readers/audit%2F1"
		m := u.reads("", "abc").Messages
		put := func(status int, code wire.Code, cursor, expected string) {
			t.Helper()
			u.want(status, code, "PUT", reader, fmt.Sprintf(`{"cursor": %q, "expected": %q}`, cursor, expected))
		}
		r.expectParts(u.get(onStream+"/readers").text, `{"items":[]}`)
		put(http.StatusConflict, wire.ReaderConflict, m[1].Cursor, m[0].Cursor)
		put(http.StatusOK, wire.OK, m[0].Cursor, "none")
		put(http.StatusConflict, wire.ReaderConflict, m[1].Cursor, "none")
		for range 2 {
			put(http.StatusOK, wire.OK, m[1].Cursor, m[0].Cursor)
		}
		put(http.StatusConflict, wire.ReaderConflict, m[2].Cursor, m[0].Cursor)
		put(http.StatusBadRequest, wire.BadRequest, "2", m[1].Cursor)
		put(http.StatusBadRequest, wire.BadRequest, m[2].Cursor, "")
		r.expectParts(u.get(reader).text, `"name":"audit/1"`, `"offset":2,"lag":1,"missed":0`)
		unconditional := fmt.Sprintf(`{"cursor": %q}`, m[0].Cursor)
		u.want(http.StatusOK, wire.OK, "PUT", reader, unconditional)
		for _, suffix := range []string{"%0A", strings.Repeat("x", wire.IDMax)} {
			u.want(http.StatusBadRequest, wire.OutOfRange, "PUT", reader+suffix, unconditional)
		}

		other.want(http.StatusForbidden, wire.NotAllowed, "GET", onStream+"/history", "")
		other.want(http.StatusForbidden, wire.NotAllowed, "DELETE", reader, "")
		u.want(http.StatusForbidden, wire.NotAllowed, "POST", onStream+"/purge?history=1", "", admin.Header, "1")
		other.post(onStream+"/purge?history=1&before=2", "", admin.Header, "1")
		r.expectParts(owner.get(onStream+"/readers").text, `"offset":1,"lag":2,"missed":1`)
		_, metrics := r.request(0, "GET", "/metrics?queues=1", "")
		r.expectParts(metrics, `weida_queue_reader_lag_messages{queue="s",reader="audit/1"} 2`,
			`weida_queue_reader_lag_seconds{queue="s",reader="audit/1"}`, `weida_queue_history_missed_total{queue="s"} 1`,
			`weida_queue_slowest_reader_lag_messages{queue="s"} 2`, `weida_notice{queue="s",reason="ReadersOvertaken"} 1`,
			`weida_queue_history_first_offset{queue="s"} 2`, `weida_queue_messages_out_total{queue="s",reason="streamed"} 3`)

		u.want(http.StatusOK, wire.OK, "DELETE", reader, "")
		u.want(http.StatusNotFound, wire.NoSuchResource, "GET", reader, "")
	})
}

// A read that waits outlasts the queue's leader, and ends with its own node.
func TestHTTPReadThroughAChangeOfLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, _ := newHTTPStream(t, 3, "old")
		via := (r.leads("s") + 1) % 3
		u := r.keyless(via)
		poll := func() (_ *rawConn, leader int) {
			c := u.dial().send("GET " + onStream + "/history?from=next&wait=5m HTTP/1.1\r\nHost: localhost\r\n\r\n")
			return c, r.awaitLive("s", "the read waits", func(l admin.Live) bool { return l.History.Connected == 1 })
		}
		waiting, leader := poll()
		r.Stop(leader)
		_, err := u.insist(onStream+"/messages?producer=p&seq=1", "new")
		r.Check(err)
		if a := waiting.want(http.StatusOK, wire.OK); len(a.Messages) != 1 || *a.Messages[0].Body != "new" {
			t.Errorf("the read got %s", a.text)
		}
		r.awaitLive("s", "the read has ended", func(l admin.Live) bool { return l.History.Connected == 0 })
		waiting, _ = poll()
		r.Stop(via)
		waiting.want(http.StatusServiceUnavailable, wire.Stopping)
	})
}

// A body whose damage shows only after its start was sent must not keep a reader from the later messages.
func TestHTTPReadPassesADamagedBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, u := newHTTPStream(t, 1, strings.Repeat("x", 3<<20)+"the damaged part", "after")
		r.flip(0, "the damaged part")
		a := u.get(onStream + "/history")
		if len(a.Messages) != 1 || a.Messages[0].BodyError == "" || a.Gap.Reason != "lost" {
			t.Fatalf("the read got %s with %+v", a.text, a.Gap)
		}
		u.reads("from="+a.Cursor, "after")
	})
}

// The directory goes back to before the cursor, as a power cut does to a written queue.
func TestHTTPReadReportsReplacedMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, u := newHTTPStream(t, 1, "a")
		earlier := t.TempDir() + "/data"
		copyDir(t, r.Configs[0].Dir, earlier)
		u.post(onStream+"/messages", "b")
		u.post(onStream+"/messages", "c")
		page := u.reads("", "abc")
		r.Stop(0)
		r.Configs[0].Dir = earlier
		r.Start(0)
		u = r.keyless(0)
		want := httpmsg.Gap{Reason: "replaced", From: 1, End: 3, Cursor: page.Messages[0].Cursor}
		const later = "wxyz"
		for i := range len(later) { // the cursor lies beyond the end, at it, and before it
			for _, wait := range []string{"0s", "1m"} {
				target := onStream + "/history?from=" + page.Cursor + "&wait=" + wait
				if gap := u.want(http.StatusGone, wire.HistoryGap, "GET", target, "").Gap; gap != want {
					t.Errorf("after %d new messages, the gap is %+v, want %+v", i, gap, want)
				}
			}
			u.post(onStream+"/messages", later[i:i+1])
			u.reads("from="+want.Cursor, later[:i+1])
		}
	})
}

func TestHTTPHistoryInAMixedCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 3, func(c *broker.Config) {
			if c.Name == "n3" {
				broker.SupportVersion(c, feature.History-1)
			}
		})
		u := r.keyless(0)
		u.want(http.StatusConflict, wire.Unsafe, "PUT", "/v1/queues/q", `{"spec": {"replicas": 3, "history": {"age": "7d"}}}`)
		u.want(http.StatusConflict, wire.NoHistory, "GET", "/v1/queues/q/history", "")
		u.want(http.StatusConflict, wire.NoHistory, "PUT", "/v1/queues/q/readers/r", `{"cursor": "c0-0-0"}`)
		u.want(http.StatusConflict, wire.NoHistory, "POST", "/v1/queues/q/purge?history=1", "")
	})
}
