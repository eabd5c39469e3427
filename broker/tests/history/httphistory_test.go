//go:build full

package history_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker/admin"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// newHTTPStream returns a rig that also has the stream s, with some messages.
func newHTTPStream(t *testing.T, nodes int, bodies ...string) (*rig.HTTP, *rig.HTTPUser) {
	r := rig.NewHTTP(t, nodes)
	r.MakeQueue("s", control.QueueSpec{Replicas: nodes, Stream: true})
	u := r.Keyless(0)
	for _, body := range bodies {
		u.Post(rig.OnStream+"/messages", body)
	}
	return r, u
}

// reads checks the bodies of a page, which "+" follows if there are more.
func reads(u *rig.HTTPUser, query, want string) rig.HTTPAnswer {
	u.R.T.Helper()
	a, got := u.Get(rig.OnStream+"/history?"+query), ""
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
		u.R.T.Fatalf("%s gives %s, want %.40q", query, a.Text, want)
	}
	return a
}

func expectParts(r *rig.HTTP, text string, parts ...string) {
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
		page := reads(u, "count=2", "ab+")
		for query, want := range map[string]string{
			"": "abc", "from=last": "c", "from=next": "", "from=1": "bc", "from=2h&wait=5m": "abc", "count=0": "+",
			"from=1999-01-31T08:00:00+01:00": "abc", "end=2": "ab", "end=0": "", "from=next&wait=1s": "",
			"from=" + page.Cursor: "c", "from=" + page.Messages[0].Cursor: "bc",
		} {
			reads(u, query, want)
		}
		for _, query := range []string{"from=", "from=-1", "from=2030-01-31", "from=c1-2", "count=10001", "wait=1"} {
			u.Want(http.StatusBadRequest, wire.BadRequest, "GET", rig.OnStream+"/history?"+query, "")
		}
		u.Want(http.StatusBadRequest, wire.OutOfRange, "GET", rig.OnStream+"/history?from=4", "")
		u.Want(http.StatusGone, wire.HistoryGap, "GET", rig.OnStream+"/history?from=c1-2-0", "")
		u.Want(http.StatusConflict, wire.NoHistory, "GET", "/v1/queues/q/history", "")
		u.Want(http.StatusConflict, wire.IsStream, "GET", rig.OnStream+"/messages", "")
		u.Want(http.StatusBadRequest, wire.BadRequest, "POST", rig.OnStream+"/purge?before=1", "")
		for _, purge := range []string{"/purge?dryRun=1", "/purge?dryRun=0"} {
			u.Want(http.StatusConflict, wire.IsStream, "POST", rig.OnStream+purge, "")
			u.Want(http.StatusConflict, wire.NoHistory, "POST", "/v1/queues/q"+purge+"&history=1", "")
			expectParts(r, u.Post(rig.OnStream+purge+"&history=1&before=0", "").Text, `"purged":0,"left":3`)
			expectParts(r, u.Post(rig.OnStream+purge+"&history=1&before=2", "").Text, `"purged":2,"left":1`)
		}
		gap := u.Want(http.StatusGone, wire.HistoryGap, "GET", rig.OnStream+"/history?from=0", "").Gap
		if gap != (httpmsg.Gap{Reason: "cut", End: 2, Cursor: page.Cursor}) {
			t.Errorf("the gap is %+v, and the cursor %s", gap, page.Cursor)
		}
		expectParts(r, reads(u, "from=2h", "c").Text, `"first":2,"end":3,"truncated":true`)
		for query, want := range map[string]string{"from=2h&wait=1m": "c", "from=2h&count=0": "+"} {
			expectParts(r, reads(u, query, want).Text, `"missed":{"reason":"cut","from":0,"end":2,`)
		}

		large := strings.Repeat("large", 1<<20)
		u.Post(rig.OnStream+"/messages", large)
		u.Post(rig.OnStream+"/messages", "d")
		reads(u, "from="+reads(u, "from="+reads(u, "", "c+").Cursor, large+"+").Cursor, "d")
		reads(u, "maxBodyBytes=2", "clad")
		if l := r.Live("s"); l.In != 5 || l.Removed() != 5 || l.History.Messages != 3 || l.History.Missed != 2 {
			t.Errorf("live is %+v with %+v", l, l.History)
		}
	})
}

func TestHTTPNamedReaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, owner := newHTTPStream(t, 1, "a", "b", "c")
		r.AddClient("auditor", control.ClientSpec{Consume: []string{"s"}}, "r")
		r.AddClient("other", control.ClientSpec{Publish: []string{"s"}, Admin: []string{"s"}}, "w")
		u, other := r.Bearer(0, rig.TokenOf("r")), r.Bearer(0, rig.TokenOf("w"))
		const reader = rig.OnStream + "/readers/audit%2F1"
		m := reads(u, "", "abc").Messages
		put := func(status int, code wire.Code, cursor, expected string) {
			t.Helper()
			u.Want(status, code, "PUT", reader, fmt.Sprintf(`{"cursor": %q, "expected": %q}`, cursor, expected))
		}
		expectParts(r, u.Get(rig.OnStream+"/readers").Text, `{"items":[]}`)
		put(http.StatusConflict, wire.ReaderConflict, m[1].Cursor, m[0].Cursor)
		put(http.StatusOK, wire.OK, m[0].Cursor, "none")
		put(http.StatusConflict, wire.ReaderConflict, m[1].Cursor, "none")
		for range 2 {
			put(http.StatusOK, wire.OK, m[1].Cursor, m[0].Cursor)
		}
		put(http.StatusConflict, wire.ReaderConflict, m[2].Cursor, m[0].Cursor)
		put(http.StatusBadRequest, wire.BadRequest, "2", m[1].Cursor)
		put(http.StatusBadRequest, wire.BadRequest, m[2].Cursor, "")
		expectParts(r, u.Get(reader).Text, `"name":"audit/1"`, `"offset":2,"lag":1,"missed":0`)
		unconditional := fmt.Sprintf(`{"cursor": %q}`, m[0].Cursor)
		u.Want(http.StatusOK, wire.OK, "PUT", reader, unconditional)
		for _, suffix := range []string{"%0A", strings.Repeat("x", wire.IDMax)} {
			u.Want(http.StatusBadRequest, wire.OutOfRange, "PUT", reader+suffix, unconditional)
		}

		other.Want(http.StatusForbidden, wire.NotAllowed, "GET", rig.OnStream+"/history", "")
		other.Want(http.StatusForbidden, wire.NotAllowed, "DELETE", reader, "")
		u.Want(http.StatusForbidden, wire.NotAllowed, "POST", rig.OnStream+"/purge?history=1", "", admin.Header, "1")
		other.Post(rig.OnStream+"/purge?history=1&before=2", "", admin.Header, "1")
		expectParts(r, owner.Get(rig.OnStream+"/readers").Text, `"offset":1,"lag":2,"missed":1`)
		_, metrics := r.Request(0, "GET", "/metrics?queues=1", "")
		expectParts(r, metrics, `weida_queue_reader_lag_messages{queue="s",reader="audit/1"} 2`,
			`weida_queue_reader_lag_seconds{queue="s",reader="audit/1"}`, `weida_queue_history_missed_total{queue="s"} 1`,
			`weida_queue_slowest_reader_lag_messages{queue="s"} 2`, `weida_notice{queue="s",reason="ReadersOvertaken"} 1`,
			`weida_queue_history_first_offset{queue="s"} 2`, `weida_queue_messages_out_total{queue="s",reason="streamed"} 3`)

		u.Want(http.StatusOK, wire.OK, "DELETE", reader, "")
		u.Want(http.StatusNotFound, wire.NoSuchResource, "GET", reader, "")
	})
}

// A read that waits outlasts the queue's leader, and ends with its own node.
func TestHTTPReadThroughAChangeOfLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, _ := newHTTPStream(t, 3, "old")
		via := (r.Leads("s") + 1) % 3
		u := r.Keyless(via)
		poll := func() (_ *rig.RawConn, leader int) {
			c := u.Dial().Send("GET " + rig.OnStream + "/history?from=next&wait=5m HTTP/1.1\r\nHost: localhost\r\n\r\n")
			return c, r.AwaitLive("s", "the read waits", func(l status.Live) bool { return l.History.Connected == 1 })
		}
		waiting, leader := poll()
		r.Stop(leader)
		_, err := u.Insist(rig.OnStream+"/messages?producer=p&seq=1", "new")
		r.Check(err)
		if a := waiting.Want(http.StatusOK, wire.OK); len(a.Messages) != 1 || *a.Messages[0].Body != "new" {
			t.Errorf("the read got %s", a.Text)
		}
		r.AwaitLive("s", "the read has ended", func(l status.Live) bool { return l.History.Connected == 0 })
		waiting, _ = poll()
		r.Stop(via)
		waiting.Want(http.StatusServiceUnavailable, wire.Stopping)
	})
}

// A body whose damage shows only after its start was sent must not keep a reader from the later messages.
func TestHTTPReadPassesADamagedBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, u := newHTTPStream(t, 1, strings.Repeat("x", 3<<20)+"the damaged part", "after")
		r.Flip(0, "the damaged part")
		a := u.Get(rig.OnStream + "/history")
		if len(a.Messages) != 1 || a.Messages[0].BodyError == "" || a.Gap.Reason != "lost" {
			t.Fatalf("the read got %s with %+v", a.Text, a.Gap)
		}
		reads(u, "from="+a.Cursor, "after")
	})
}

// The directory goes back to before the cursor, as a power cut does to a written queue.
func TestHTTPReadReportsReplacedMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, u := newHTTPStream(t, 1, "a")
		earlier := t.TempDir() + "/data"
		rig.CopyDir(t, r.Configs[0].Dir, earlier)
		u.Post(rig.OnStream+"/messages", "b")
		u.Post(rig.OnStream+"/messages", "c")
		page := reads(u, "", "abc")
		r.Stop(0)
		r.Configs[0].Dir = earlier
		r.Start(0)
		u = r.Keyless(0)
		want := httpmsg.Gap{Reason: "replaced", From: 1, End: 3, Cursor: page.Messages[0].Cursor}
		const later = "wxyz"
		for i := range len(later) { // the cursor lies beyond the end, at it, and before it
			for _, wait := range []string{"0s", "1m"} {
				target := rig.OnStream + "/history?from=" + page.Cursor + "&wait=" + wait
				if gap := u.Want(http.StatusGone, wire.HistoryGap, "GET", target, "").Gap; gap != want {
					t.Errorf("after %d new messages, the gap is %+v, want %+v", i, gap, want)
				}
			}
			u.Post(rig.OnStream+"/messages", later[i:i+1])
			reads(u, "from="+want.Cursor, later[:i+1])
		}
	})
}
