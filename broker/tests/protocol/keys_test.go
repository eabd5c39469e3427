//go:build full

package protocol_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

const keyHeader = "Idempotency-Key"

// expectRefusedKey returns the detail of the refusal.
func expectRefusedKey(r *rig.Cluster, c *client.Client, queue string, m client.Message, code wire.Code) string {
	r.T.Helper()
	res, err := c.PublishMessage(r.Ctx, queue, m)
	if res.Outcome != client.Refused || res.Err == nil || res.Err.Code != code || res.Repeat {
		r.T.Fatalf("key %q: %+v, %v; want %v", m.IdempotencyKey, res, err, code)
	}
	return res.Err.Detail
}

// applySpec waits until the log of the queue q has the spec's policy.
func applySpec(r *rig.Cluster, spec control.QueueSpec) {
	r.T.Helper()
	r.MakeQueue("q", spec)
	r.Until("the policy is in force", func() bool { return r.Serving("q").Policy() == engine.PolicyOf(&spec) })
}

func isStoredAt(a rig.HTTPAnswer, t *testing.T, offset uint64, repeat bool) {
	t.Helper()
	if a.Offset == nil || *a.Offset != offset || a.Repeat != repeat {
		t.Fatalf("the answer is %s, want offset %d and repeat %v", a.Text, offset, repeat)
	}
}

func TestKeysOverHTTP(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		if list, err := r.Admin(0).Members(r.Ctx); err != nil || !slices.Contains(list.Features, "idempotency-keys") {
			t.Fatalf("the members: %+v, %v", list, err)
		}
		isStoredAt(u.Post(rig.OnQ, "one", keyHeader, "a"), t, 0, false)
		isStoredAt(u.Post(rig.OnQ, "one", keyHeader, "a"), t, 0, true)
		isStoredAt(u.Post(rig.OnQ+"?want=accepted&delay=1h", "one", keyHeader, "a"), t, 0, true)
		u.Want(http.StatusConflict, wire.KeyConflict, "POST", rig.OnQ, "two", keyHeader, "a").Says(t, `"outcome":"refused"`)
		u.Want(http.StatusConflict, wire.KeyConflict, "POST", rig.OnQ, "one", keyHeader, "a", "Weida-Header-K", "v")
		isStoredAt(u.Post(rig.OnQ, "one", keyHeader, strings.Repeat("~", 255)), t, 1, false)
		for _, key := range []string{"", "a b", "é", strings.Repeat("k", 256)} {
			u.Want(http.StatusBadRequest, wire.BadKey, "POST", rig.OnQ, "one", keyHeader, key)
			batch := fmt.Sprintf(`{"messages": [{"body": "x"}, {"body": "y", "idempotencyKey": %q}]}`, key)
			u.Want(http.StatusBadRequest, wire.BadKey, "POST", rig.OnQ+"/batch", batch).Says(t, "messages[1].idempotencyKey")
		}
		u.Want(http.StatusBadRequest, wire.BadKey, "POST", rig.OnQ, "one", keyHeader, "a", keyHeader, "b")
		u.Want(http.StatusBadRequest, wire.BadRequest, "POST", rig.OnQ+"/batch", `{"messages": [{"body": "x"}]}`, keyHeader,
			"c")

		results := u.Want(http.StatusFailedDependency, wire.OK, "POST", rig.OnQ+"/batch", `{"messages": [
		{"body": "one", "idempotencyKey": "a"}, {"body": "new", "idempotencyKey": "b"}, {"body": "plain"},
		{"body": "new", "idempotencyKey": "b"}, {"body": "other", "idempotencyKey": "b"}]}`).Results
		for i, offset := range []uint64{0, 2, 3, 2} {
			isStoredAt(rig.HTTPAnswer{PublishResult: results[i]}, t, offset, i%3 == 0)
		}
		if results[4].Code != "E1021" {
			t.Errorf("another body in the same batch: %+v", results[4])
		}

		// A key belongs to its client, whichever token that shows, and to its queue.
		for _, name := range []string{"ann", "bob"} {
			r.AddClient(name, control.ClientSpec{Role: "admin"}, name, name+"b")
		}
		isStoredAt(r.Bearer(0, rig.TokenOf("ann")).Post(rig.OnQ, "ann's", keyHeader, "a"), t, 4, false)
		isStoredAt(r.Bearer(0, rig.TokenOf("bob")).Post(rig.OnQ, "ann's", keyHeader, "a"), t, 5, false)
		isStoredAt(r.Bearer(0, rig.TokenOf("annb")).Post(rig.OnQ, "ann's", keyHeader, "a"), t, 4, true)
		r.MakeQueue("other", control.QueueSpec{})
		isStoredAt(u.Post("/v1/queues/other/messages", "two", keyHeader, "a"), t, 0, false)

		large := string(rig.RandomBody(segment.MediumMax + 1))
		isStoredAt(u.Post(rig.OnQ, large, keyHeader, "large"), t, 6, false)
		isStoredAt(u.Post(rig.OnQ, large, keyHeader, "large"), t, 6, true)
		isStoredAt(u.Post(rig.OnQ+"?producer=p&seq=1", "one", keyHeader, "a"), t, 0, true)
		isStoredAt(u.Post(rig.OnQ+"?producer=p&seq=2", "five", keyHeader, "e"), t, 7, false)
		isStoredAt(u.Post(rig.OnQ+"?producer=p&seq=2", "five", keyHeader, "e"), t, 7, true)
		if live := r.Live("q"); live.In != 8 || live.Keys != 7 || live.Repeats != 8 {
			t.Errorf("the queue has %+v", live)
		}
		for _, line := range []string{`weida_queue_repeats_total{queue="q"} 8`, `weida_queue_idempotency_keys{queue="q"} 7`} {
			if _, text := r.Request(0, "GET", "/metrics/queues", ""); !strings.Contains(text, line) {
				t.Errorf("the metrics lack %s", line)
			}
		}
	})
}

// A repeat is recognized at every size, although the queue's codec has changed since the first copy.
func TestKeysOfEverySizeAndCodec(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
		r.AwaitNewestVersion()
		bodies := append(rig.BodyForEachPath(t, wire.S2), nil, rig.JSONBody(wire.InlineMax), rig.JSONBody(wire.InlineMax+1))
		for round, codec := range []control.Compression{"s2", "none", "zstd"} {
			r.MakeQueue("q", rig.Compressing(codec, control.QueueSpec{}))
			r.Until("the codec is in force", func() bool { return r.Serving("q").Codec() == rig.Codecs[codec] })
			c, offset := r.Client(), uint64(0)
			for _, body := range bodies {
				for _, headers := range []wire.Headers{nil, {{Key: "k", Value: "v"}}} {
					m := rig.Keyed(fmt.Sprint(offset), body)
					m.Headers = headers
					r.ExpectKeyed(c, "q", m, offset, round > 0)
					if m.Bytes = append(bytes.Clone(body), 0); round == 1 {
						expectRefusedKey(r, c, "q", m, wire.KeyConflict)
					}
					offset++
				}
			}
		}
		expectConsumed(r, r.Client(), "q", bodies)
	})
}

func TestKeysOutliveTheirMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.AdminRole)
		spec := control.QueueSpec{Limits: control.QueueLimits{Messages: 1}}
		applySpec(r, spec)
		c, first, second := r.Client(), rig.Keyed("first", []byte("one")), rig.Keyed("second", []byte("two"))
		r.ExpectKeyed(c, "q", first, 0, false)
		r.ExpectKeyed(c, "q", first, 0, true) // although the queue is full
		if detail := expectRefusedKey(r, c, "q", second, wire.QueueFull); !strings.Contains(detail, "1 messages of 1") {
			t.Errorf("the refusal does not name the limit: %s", detail)
		}
		r.Consume(c, "q", 1)
		r.Until("the message has left", func() bool { return r.Live("q").Present() == 0 })
		r.ExpectKeyed(c, "q", first, 0, true)
		second.Bytes = []byte("the refusal has left no key")
		r.ExpectKeyed(c, "q", second, 1, false)
		_, err := c.Purge(r.Ctx, "q")
		r.Check(err)
		r.Restart(0)
		c = r.Client()
		r.ExpectKeyed(c, "q", first, 0, true)
		r.ExpectKeyed(c, "q", second, 1, true)

		spec = control.QueueSpec{Deduplication: control.Deduplication{Keys: 1}}
		applySpec(r, spec)
		if live := r.Live("q"); live.Keys != 1 || live.KeyWindowSeconds == 0 {
			t.Errorf("the number has not shortened the window: %+v", live)
		}
		r.ExpectKeyed(c, "q", second, 1, true)
		r.ExpectKeyed(c, "q", first, 2, false)
		spec.Deduplication.Window = control.Duration(time.Millisecond)
		applySpec(r, spec)
		r.Until("the key has expired", func() bool { return r.Live("q").Keys == 0 })
		r.ExpectKeyed(c, "q", first, 3, false)
	})
}

// A dead letter and a redriven message carry no key, so neither is taken for a repeat.
func TestKeysAndDeadLetters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.AdminRole, inprocess.AdminPort)
		r.MakeQueue("dead", control.QueueSpec{})
		applySpec(r, control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "dead"}})
		c, m := r.Client(), rig.Keyed("k", []byte("one"))
		r.ExpectKeyed(c, "dead", m, 0, false)
		_, err := c.Purge(r.Ctx, "dead")
		r.Check(err)
		m.TTL = time.Millisecond
		r.ExpectKeyed(c, "q", m, 0, false)
		r.Until("the message is a dead letter", func() bool { return r.Live("q").DeadLettered == 1 })
		r.ExpectKeyed(c, "q", m, 0, true)
		r.Until("the redrive is done", func() bool {
			res, err := r.Admin(0).Redrive(r.Ctx, "dead", adminclient.RedriveOptions{})
			r.Check(err)
			return res.Done
		})
		r.ExpectKeyed(c, "q", m, 0, true)
		if live := r.Live("q"); live.In != 2 || live.Ready != 1 {
			t.Errorf("the queue has %+v", live)
		}
	})
}

func TestKeysInACluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3, rig.SmallSegments)
		const keys = 20
		var wg sync.WaitGroup
		answers := make([][keys]rig.HTTPAnswer, len(m.Nodes))
		for node := range m.Nodes {
			u := m.Keyless(node)
			u.Headers = append(u.Headers, keyHeader, "")
			wg.Go(func() {
				for i := range keys {
					u.Headers[len(u.Headers)-1] = fmt.Sprint(i)
					answers[node][i], _ = u.Insist(rig.OnQ, "body") // an error leaves no offset
				}
			})
		}
		wg.Wait()
		for i := range uint64(keys) {
			firsts := 0
			for node := range answers {
				a := answers[node][i]
				isStoredAt(a, t, i, a.Repeat)
				if !a.Repeat {
					firsts++
				}
			}
			if firsts > 1 {
				t.Errorf("key %d was new %d times", i, firsts)
			}
		}

		// A repeat has the evidence of now, whether that is more or less than the first copy had.
		c, all := m.Client(), rig.Keyed("k", nil)
		m.ExpectKeyed(c, "q", all, keys, false)
		all.Want, all.Within = wire.Replicated(3, wire.Flushed), time.Minute
		m.ExpectKeyed(c, "q", all, keys, true)
		stopped := m.Leader()
		m.Stop(stopped)
		all.Within = time.Millisecond
		res, _ := c.PublishMessage(m.Ctx, "q", all)
		if res.Outcome != client.BelowRequest || !res.Repeat || res.Offset != keys || res.Evidence.Replicas != 2 {
			t.Errorf("with a node down: %+v", res)
		}
		m.Start(stopped)
		m.StopAll()
		m.StartAll()
		m.ExpectKeyed(m.Client(), "q", rig.Keyed("k", nil), keys, true)
	})
}

// Without a producer id, each message with a key is confirmed and stored once while leaders move and stop.
func TestKeyedMessagesAreResent(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 3)
		c, stop := m.Client(), make(chan struct{})
		p := m.Producer(c, "q", client.ProducerOptions{Want: rig.Flushed, Window: 16})
		bodies := [][]byte{[]byte("small"), rig.RandomBody(wire.InlineMax + 1)}
		var wg sync.WaitGroup
		var sent [3]uint64
		expectOK := func(res client.Result) {
			if res.Outcome != client.OK {
				t.Errorf("%+v", res)
			}
		}
		for who := range sent {
			wg.Go(func() {
				for n := &sent[who]; !t.Failed(); *n++ {
					select {
					case <-stop:
						return
					case <-time.After(tier.Size(t, 30*time.Millisecond, time.Millisecond)):
					}
					message := rig.MessageOf(bodies[min(*n%16/15, 1)], nil)
					message.IdempotencyKey = fmt.Sprint(who, "/", *n)
					if who > 0 {
						res, _ := c.PublishMessage(m.Ctx, "q", message)
						expectOK(res)
					} else if err := p.Send(m.Ctx, message, expectOK); err != nil {
						t.Error(err)
					}
				}
			})
		}
		m.Transfer()
		m.Restart(m.Leader())
		m.Transfer()
		close(stop)
		wg.Wait()
		m.Check(p.Close(m.Ctx))
		if in, want := m.Counts().In, sent[0]+sent[1]+sent[2]; in != want {
			t.Errorf("%d messages were sent, and %d stored", want, in)
		}
	})
}

// A sequence that its key answers counts as used, so its producer can reconnect.
func TestRepeatedKeyOfAProducerWithAnID(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := rig.NewMaintained(t, 1)
		c := m.Client()
		m.ExpectKeyed(c, "q", rig.Keyed("k", nil), 0, false)
		p := m.Producer(c, "q", client.ProducerOptions{ID: "p", Want: rig.Flushed})
		if res := m.Publish(p, rig.Keyed("k", nil)); !res.Repeat || res.Offset != 0 {
			t.Errorf("the repeat: %+v", res)
		}
		m.Restart(0)
		if res := m.Publish(p, rig.Keyed("new", nil)); res.Repeat || res.Offset != 1 || res.Seq != 2 {
			t.Errorf("after the restart: %+v", res)
		}
	})
}

func TestInvalidKeys(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", control.QueueSpec{})
		_, err := r.Client().PublishMessage(r.Ctx, "demo", rig.Keyed(strings.Repeat("k", 100_000), nil))
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.BadKey {
			t.Errorf("a long key: %v", err)
		}
		l := r.Ask(&wire.OpenProducer{Queue: "demo", Want: rig.Flushed}).Admitted()
		publishFrame(l, wire.Publish{Seq: 1, Key: "a\nb"}, nil)
		l.Refused(1, wire.BadKey)
	})
}
