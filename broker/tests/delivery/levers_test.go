//go:build full

package delivery_test

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/admin"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func publishTo(r rig.Levers, queue string, list ...client.Message) {
	for _, m := range list {
		_, err := r.Conn.PublishMessage(r.Ctx, queue, m)
		r.Check(err)
	}
}

func receive(r rig.Levers, queue string, wait time.Duration) (list []*client.Delivery) {
	return slices.Collect(r.Each(r.Conn.Receive(r.Ctx, queue, client.ReceiveOptions{Wait: wait})))
}

// bodiesIn returns the bodies of a queue's messages, separated by spaces.
func bodiesIn(r rig.Levers, queue string) string {
	var list []string
	for d := range r.Each(r.Conn.Peek(r.Ctx, queue, client.PeekOptions{})) {
		list = append(list, string(r.Body(d)))
	}
	return strings.Join(list, " ")
}

func wantRefusal(r rig.Levers, err error, code wire.Code, part string) {
	r.T.Helper()
	if !adminclient.HasCode(err, code) || !strings.Contains(err.Error(), part) {
		r.T.Errorf("got %v, want %v with %q", err, code, part)
	}
}

func textMessage(body string) client.Message { return client.Message{Bytes: []byte(body)} }

func TestPauseOutlastsLeadersAndSpecs(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 3)
		spec := control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: "n1"}}
		r.MakeQueue("q", spec)
		r.MakeQueue("owned", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{"n3"}}})
		_, err := r.API.Pause(r.Ctx, "q", time.Minute)
		r.Check(err)
		began := time.Now()
		publishTo(r, "q", textMessage("a"))
		spec.Delivery.MaxAttempts = 5
		r.MakeQueue("q", spec)
		r.Stop(0)
		if got := receive(r, "q", 20*time.Second); len(got) > 0 || r.Live("q").Pause == nil {
			t.Fatalf("the paused queue delivers %v", got)
		}
		if got := receive(r, "q", 2*time.Minute); len(got) != 1 || time.Since(began) < time.Minute {
			t.Fatalf("%d messages came after %v", len(got), time.Since(began))
		}
		r.Stop(1)
		if _, err := r.API.Pause(r.Ctx, "owned", 0); err != nil || r.Live("owned").Pause == nil {
			t.Errorf("a pause without a control majority gave %v", err)
		}
	})
}

func TestPauseStopsTheDrainDeadline(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 3)
		for _, name := range []string{"resumed", "forced"} {
			r.MakeQueue(name, control.QueueSpec{Replicas: 3, DrainDeadline: control.Duration(10 * time.Second)})
			publishTo(r, name, textMessage("a"), textMessage("b"))
			_, err := r.API.Pause(r.Ctx, name, 0)
			r.Check(err)
			r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: name})
		}
		time.Sleep(15 * time.Second)
		r.Restart(0)
		r.Restart(1)
		time.Sleep(30 * time.Second)
		now := new(control.Duration)
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "forced", Drain: now})
		r.AwaitGone("forced")
		_, err := r.API.Resume(r.Ctx, "resumed")
		r.Check(err)
		time.Sleep(8 * time.Second)
		if got := bodiesIn(r, "resumed"); got != "a b" {
			t.Errorf("the queue has %q before its deadline", got)
		}
		r.AwaitGone("resumed")
	})
}

func TestCloseReturnsMessagesWithoutAnAttempt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxAttempts: 1}})
		publishTo(r, "q", textMessage("a"))
		closeHolder := func() {
			b, err := r.API.Backlog(r.Ctx, "q")
			r.Check(err)
			closed, err := r.API.CloseConsumer(r.Ctx, "q", status.CloseConsumerRequest{Holder: b.Holders[0].From}, false)
			if r.Check(err); closed.Returned != 1 {
				t.Errorf("the close gave %+v", closed)
			}
		}
		for d, err := range r.Consumer(r.Conn, "q", client.ConsumerOptions{Subscription: "s"}).Deliveries(r.Ctx) {
			if d != nil {
				closeHolder()
				continue
			}
			wantRefusal(r, err, wire.Unsubscribed, "An operator has closed")
			if t.Failed() {
				return
			}
		}
		late := receive(r, "q", time.Second)[0]
		closeHolder()
		again := receive(r, "q", time.Second)[0]
		if err := late.Reject(r.Ctx); err == nil || again.Attempt != 1 || !again.Redelivered() {
			t.Errorf("the late reject gave %v, and the next delivery is %+v", err, again)
		}
		if r.Check(again.Accept(r.Ctx)); late.Accept(r.Ctx) == nil {
			t.Error("the late accept was confirmed")
		}
		_, err := r.API.CloseConsumer(r.Ctx, "q", status.CloseConsumerRequest{Holder: "s"}, false)
		wantRefusal(r, err, wire.NoSuchResource, `no consumer "s"`)
	})
}

func TestClosedConsumerYieldsNothingThatItFetchedAhead(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 1)
		r.MakeQueue("q", control.QueueSpec{})
		publishTo(r, "q", textMessage("a"), textMessage("b"), textMessage("c"))
		for d, err := range r.Consumer(r.Conn, "q", client.ConsumerOptions{Subscription: "s"}).Deliveries(r.Ctx) {
			if d == nil {
				wantRefusal(r, err, wire.Unsubscribed, "An operator has closed")
				return
			} else if d.Offset != 0 {
				t.Fatalf("the consumer yielded offset %d after its close", d.Offset)
			}
			r.Until("it holds all", func() bool { return r.Live("q").Unsettled == 3 })
			_, err = r.API.CloseConsumer(r.Ctx, "q", status.CloseConsumerRequest{Holder: "s"}, false)
			r.Check(err)
			time.Sleep(time.Second)
		}
		t.Error("the consumer ended without an error")
	})
}

func TestSearch(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 1, inprocess.Seedless)
		r.MakeQueue("q", control.QueueSpec{Compression: "zstd", Delivery: control.DeliveryPolicy{GroupConcurrency: 1}})
		tenant := wire.Headers{{Key: "tenant", Value: "a=b"}}
		long := append(bytes.Repeat([]byte("x"), 600<<10), "order 4711"...)
		publishTo(r, "q", textMessage("order 4711"), client.Message{Bytes: []byte("order 12"), Group: "g", Headers: tenant},
			client.Message{Bytes: long, Headers: tenant}, client.Message{Bytes: []byte("4711"), Group: "g", Delay: time.Hour})
		for _, c := range []struct {
			query status.SearchQuery
			want  string
		}{
			{status.SearchQuery{Contains: []byte("4711")}, "[0 2 3] 4 0 true"},
			{status.SearchQuery{Contains: []byte("4711"), Count: 1, From: 1}, "[2] 3 0 false"},
			{status.SearchQuery{Group: []byte("g"), End: 3}, "[1] 3 0 true"},
			{status.SearchQuery{Headers: [][]byte{[]byte("Tenant=a=b"), []byte("weida-group=g")}}, "[1] 4 0 true"},
			{status.SearchQuery{Matches: `order \d{4}$`}, "[0 2] 4 0 true"},
			{status.SearchQuery{Matches: `y{400}|order`}, "[0 1] 4 1 true"},
		} {
			found, err := r.API.Search(r.Ctx, "q", c.query)
			if r.Check(err); fmt.Sprint(found.Offsets, found.Next, found.Partial, found.Done) != c.want {
				t.Errorf("%+v gave %+v, want %s", c.query, found, c.want)
			}
		}
		for pattern, why := range map[string]string{"a(": "does not compile: missing closing )", "a{999}": "costs too much"} {
			_, err := r.API.Search(r.Ctx, "q", status.SearchQuery{Matches: pattern})
			wantRefusal(r, err, wire.BadRequest, why)
		}
	})
}

func TestRemoveAndMove(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 3)
		grouped := control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{GroupConcurrency: 1}}
		r.MakeQueue("q", grouped)
		r.MakeQueue("parked", grouped)
		r.MakeQueue("weak", control.QueueSpec{Replicas: 1})
		r.MakeQueue("small", control.QueueSpec{Replicas: 3, Limits: control.QueueLimits{Messages: 1}})
		brief := control.DeliveryPolicy{TTL: control.Duration(time.Second)}
		r.MakeQueue("brief", control.QueueSpec{Replicas: 3, Delivery: brief})
		for name, p := range map[string]control.DeliveryPolicy{
			"short": {MaxLength: 1}, "light": {MaxLengthBytes: 3}, "instant": {TTLZero: true},
		} {
			r.MakeQueue(name, control.QueueSpec{Replicas: 3, Delivery: p})
		}
		for _, body := range strings.Fields("a0 b1 a2 a3 b4") {
			publishTo(r, "q", client.Message{Bytes: []byte(body), Group: body[:1]})
		}
		forged := wire.Headers{{Key: "own", Value: "1"}, {Key: wire.HeaderOriginQueue, Value: "weak"}}
		publishTo(r, "q", client.Message{Bytes: []byte("later"), Delay: time.Hour, Priority: 3, Headers: forged})
		held := receive(r, "q", time.Second)[0]
		take := func(to string, x status.Selection, dry bool) (*status.SelectionResponse, error) {
			return r.API.TakeSelection(adminclient.WithConsent(r.Ctx), "q", to, x, dry)
		}
		for _, c := range []struct {
			to   string
			x    status.Selection
			code wire.Code
			why  string
		}{
			{"", status.Selection{Offsets: []uint64{2, 0}}, wire.MessageUnavailable, "offset 0 has been held"},
			{"parked", status.Selection{Offsets: []uint64{2, 9}}, wire.MessageUnavailable, "offset 9 is not in the queue"},
			{"", status.Selection{Offsets: []uint64{2}, UID: 1}, wire.MessageUnavailable, "created again"},
			{"weak", status.Selection{Offsets: []uint64{2}}, wire.Unsafe, "weaker evidence"},
			{"small", status.Selection{Offsets: []uint64{2, 3}}, wire.QueueFull, `"small"`},
			{"short", status.Selection{Offsets: []uint64{2, 3}}, wire.QueueFull, `"short"`},
			{"light", status.Selection{Offsets: []uint64{2, 3}}, wire.QueueFull, `"light"`},
			{"instant", status.Selection{Offsets: []uint64{2}}, wire.OutOfRange, "a ttl of 0"},
			{"brief", status.Selection{Offsets: []uint64{2, 5}}, wire.OutOfRange, "offset 5 would expire"},
			{"none", status.Selection{Offsets: []uint64{2}}, wire.NoSuchResource, "none"},
		} {
			for _, dry := range []bool{true, false} {
				_, err := take(c.to, c.x, dry)
				wantRefusal(r, err, c.code, c.why)
			}
		}
		notes := []string{
			"the target has a ttl: messages that wait there for 1s are deleted",
			"the target has no groupConcurrency: consumers can get several messages of one group at once",
		}
		if done, err := take("brief", status.Selection{Offsets: []uint64{2}}, true); err != nil ||
			!slices.Equal(done.Notes, notes) {
			t.Errorf("the dry run gave %+v, %v", done, err)
		}
		if got := bodiesIn(r, "q") + bodiesIn(r, "small") + bodiesIn(r, "brief"); got != "a0 b1 a2 a3 b4 later" {
			t.Fatalf("after the refusals, the queues have %q", got)
		}
		for _, dry := range []bool{true, false} {
			x := status.Selection{Offsets: []uint64{5, 3, 0, 2, 9}, SkipGone: true, SkipHeld: true}
			if done, err := take("parked", x, dry); err != nil || done.Count != 3 || done.Gone != 1 || done.Held != 1 {
				t.Fatalf("the move gave %+v, %v", done, err)
			}
		}
		_, err := take("", status.Selection{Offsets: []uint64{4}}, false)
		r.Check(err)
		r.Check(held.Accept(r.Ctx))
		if got := bodiesIn(r, "q") + " | " + bodiesIn(r, "parked"); got != "b1 | a2 a3 later" {
			t.Errorf("the queues have %q", got)
		}
		for d := range r.Each(r.Conn.Peek(r.Ctx, "parked", client.PeekOptions{From: 2, States: true})) {
			if d.State.Delay < 59*time.Minute || d.Priority() != 3 || d.Headers.Get("own") != "1" ||
				d.Headers.Get(wire.HeaderOriginQueue) != "" {
				t.Errorf("the moved message has %+v and %v", d.State, d.Headers)
			}
		}
		if l := r.Live("parked"); l.Blocked != 1 {
			t.Errorf("the target has %+v", l)
		}
	})
}

func TestRedriveDeletesNothingInAShortQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 1)
		r.MakeQueue("dead", control.QueueSpec{})
		r.MakeQueue("short", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 2}})
		publishTo(r, "short", textMessage("own"))
		publishTo(r, "dead", textMessage("a"), textMessage("b"))
		for _, dry := range []bool{true, false} {
			_, err := r.API.Redrive(adminclient.WithConsent(r.Ctx), "dead",
				adminclient.RedriveOptions{To: "short", DryRun: dry})
			wantRefusal(r, err, wire.QueueFull, `"short"`)
		}
		if got := bodiesIn(r, "dead") + " | " + bodiesIn(r, "short"); got != "b | own a" {
			t.Errorf("the queues have %q", got)
		}
	})
}

func TestMoveNeedsEachPermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("parked", control.QueueSpec{})
		q, parked := []string{"q"}, []string{"parked"}
		for name, c := range map[string]struct {
			spec  control.ClientSpec
			lacks string
		}{
			"a": {control.ClientSpec{Consume: q, Publish: parked}, "admin"},
			"b": {control.ClientSpec{Admin: q, Publish: parked}, "consume"},
			"c": {control.ClientSpec{Admin: q, Consume: q}, "publish"},
		} {
			r.AddClient(name, c.spec, name)
			r.Bearer(0, rig.TokenOf(name)).Want(http.StatusForbidden, wire.NotAllowed, "POST", "/v1/queues/q/move?to=parked",
				`{"offsets":[0]}`, admin.Header, "1").Says(t, "the permission "+c.lacks)
		}
	})
}
