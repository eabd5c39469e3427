package broker_test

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

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/engine"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/tier"
	"weida/internal/testbed/virtual"
	"weida/segment"
)

const keyHeader = "Idempotency-Key"

func keyed(key string, body []byte) client.Message {
	return client.Message{IdempotencyKey: key, Bytes: body}
}

// expectKeyed publishes a message, and checks its offset and whether it is a repeat.
func (r *clusterRig) expectKeyed(c *client.Client, queue string, m client.Message, offset uint64, repeat bool) {
	r.T.Helper()
	res, err := c.PublishMessage(r.Ctx, queue, m)
	if err != nil || !res.Committed || res.Offset != offset || res.Repeat != repeat {
		r.T.Fatalf("key %q: %+v, %v; want offset %d and repeat %v", m.IdempotencyKey, res, err, offset, repeat)
	}
}

// expectRefusedKey returns the detail of the refusal.
func (r *clusterRig) expectRefusedKey(c *client.Client, queue string, m client.Message, code wire.Code) string {
	r.T.Helper()
	res, err := c.PublishMessage(r.Ctx, queue, m)
	if res.Outcome != client.Refused || res.Err == nil || res.Err.Code != code || res.Repeat {
		r.T.Fatalf("key %q: %+v, %v; want %v", m.IdempotencyKey, res, err, code)
	}
	return res.Err.Detail
}

// applySpec waits until the log of the queue q has the spec's policy.
func (r *clusterRig) applySpec(spec control.QueueSpec) {
	r.T.Helper()
	r.MakeQueue("q", spec)
	r.Until("the policy is in force", func() bool { return r.serving("q").Policy() == engine.PolicyOf(&spec) })
}

func (a httpAnswer) isStoredAt(t *testing.T, offset uint64, repeat bool) {
	t.Helper()
	if a.Offset == nil || *a.Offset != offset || a.Repeat != repeat {
		t.Fatalf("the answer is %s, want offset %d and repeat %v", a.text, offset, repeat)
	}
}

func TestKeysOverHTTP(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u := r.keyless(0)
		if list, err := r.Admin(0).Members(r.Ctx); err != nil || !slices.Contains(list.Features, "idempotency-keys") {
			t.Fatalf("the members: %+v, %v", list, err)
		}
		u.post(onQ, "one", keyHeader, "a").isStoredAt(t, 0, false)
		u.post(onQ, "one", keyHeader, "a").isStoredAt(t, 0, true)
		u.post(onQ+"?want=accepted&delay=1h", "one", keyHeader, "a").isStoredAt(t, 0, true)
		u.want(http.StatusConflict, wire.KeyConflict, "POST", onQ, "two", keyHeader, "a").says(t, `"outcome":"refused"`)
		u.want(http.StatusConflict, wire.KeyConflict, "POST", onQ, "one", keyHeader, "a", "Weida-Header-K", "v")
		u.post(onQ, "one", keyHeader, strings.Repeat("~", 255)).isStoredAt(t, 1, false)
		for _, key := range []string{"", "a b", "é", strings.Repeat("k", 256)} {
			u.want(http.StatusBadRequest, wire.BadKey, "POST", onQ, "one", keyHeader, key)
			batch := fmt.Sprintf(`{"messages": [{"body": "x"}, {"body": "y", "idempotencyKey": %q}]}`, key)
			u.want(http.StatusBadRequest, wire.BadKey, "POST", onQ+"/batch", batch).says(t, "messages[1].idempotencyKey")
		}
		u.want(http.StatusBadRequest, wire.BadKey, "POST", onQ, "one", keyHeader, "a", keyHeader, "b")
		u.want(http.StatusBadRequest, wire.BadRequest, "POST", onQ+"/batch", `{"messages": [{"body": "x"}]}`, keyHeader, "c")

		results := u.want(http.StatusFailedDependency, wire.OK, "POST", onQ+"/batch", `{"messages": [
		{"body": "one", "idempotencyKey": "a"}, {"body": "new", "idempotencyKey": "b"}, {"body": "plain"},
		{"body": "new", "idempotencyKey": "b"}, {"body": "other", "idempotencyKey": "b"}]}`).Results
		for i, offset := range []uint64{0, 2, 3, 2} {
			httpAnswer{PublishResult: results[i]}.isStoredAt(t, offset, i%3 == 0)
		}
		if results[4].Code != "E1021" {
			t.Errorf("another body in the same batch: %+v", results[4])
		}

		// A key belongs to its client, whichever token that shows, and to its queue.
		for _, name := range []string{"ann", "bob"} {
			r.addClient(name, control.ClientSpec{Role: "admin"}, name, name+"b")
		}
		r.bearer(0, tokenOf("ann")).post(onQ, "ann's", keyHeader, "a").isStoredAt(t, 4, false)
		r.bearer(0, tokenOf("bob")).post(onQ, "ann's", keyHeader, "a").isStoredAt(t, 5, false)
		r.bearer(0, tokenOf("annb")).post(onQ, "ann's", keyHeader, "a").isStoredAt(t, 4, true)
		r.MakeQueue("other", control.QueueSpec{})
		u.post("/v1/queues/other/messages", "two", keyHeader, "a").isStoredAt(t, 0, false)

		large := string(randomBody(segment.MediumMax + 1))
		u.post(onQ, large, keyHeader, "large").isStoredAt(t, 6, false)
		u.post(onQ, large, keyHeader, "large").isStoredAt(t, 6, true)
		u.post(onQ+"?producer=p&seq=1", "one", keyHeader, "a").isStoredAt(t, 0, true)
		u.post(onQ+"?producer=p&seq=2", "five", keyHeader, "e").isStoredAt(t, 7, false)
		u.post(onQ+"?producer=p&seq=2", "five", keyHeader, "e").isStoredAt(t, 7, true)
		if live := r.Live("q"); live.In != 8 || live.Keys != 7 || live.Repeats != 8 {
			t.Errorf("the queue has %+v", live)
		}
		for _, line := range []string{`weida_queue_repeats_total{queue="q"} 8`, `weida_queue_idempotency_keys{queue="q"} 7`} {
			if _, text := r.request(0, "GET", "/metrics/queues", ""); !strings.Contains(text, line) {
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
		r := newCluster(t, 1)
		r.awaitNewestVersion()
		bodies := append(bodyForEachPath(t, wire.S2), nil, jsonBody(wire.InlineMax), jsonBody(wire.InlineMax+1))
		for round, codec := range []control.Compression{"s2", "none", "zstd"} {
			r.MakeQueue("q", compressing(codec, control.QueueSpec{}))
			r.Until("the codec is in force", func() bool { return r.serving("q").Codec() == codecs[codec] })
			c, offset := r.Client(), uint64(0)
			for _, body := range bodies {
				for _, headers := range []wire.Headers{nil, {{Key: "k", Value: "v"}}} {
					m := keyed(fmt.Sprint(offset), body)
					m.Headers = headers
					r.expectKeyed(c, "q", m, offset, round > 0)
					if m.Bytes = append(bytes.Clone(body), 0); round == 1 {
						r.expectRefusedKey(c, "q", m, wire.KeyConflict)
					}
					offset++
				}
			}
		}
		r.expectConsumed(r.Client(), "q", bodies)
	})
}

func TestKeysOutliveTheirMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 1, inprocess.AdminRole)
		spec := control.QueueSpec{Limits: control.QueueLimits{Messages: 1}}
		r.applySpec(spec)
		c, first, second := r.Client(), keyed("first", []byte("one")), keyed("second", []byte("two"))
		r.expectKeyed(c, "q", first, 0, false)
		r.expectKeyed(c, "q", first, 0, true) // although the queue is full
		if detail := r.expectRefusedKey(c, "q", second, wire.QueueFull); !strings.Contains(detail, "1 messages of 1") {
			t.Errorf("the refusal does not name the limit: %s", detail)
		}
		r.consume(c, "q", 1)
		r.Until("the message has left", func() bool { return r.Live("q").Present() == 0 })
		r.expectKeyed(c, "q", first, 0, true)
		second.Bytes = []byte("the refusal has left no key")
		r.expectKeyed(c, "q", second, 1, false)
		_, err := c.Purge(r.Ctx, "q")
		r.Check(err)
		r.Restart(0)
		c = r.Client()
		r.expectKeyed(c, "q", first, 0, true)
		r.expectKeyed(c, "q", second, 1, true)

		spec = control.QueueSpec{Deduplication: control.Deduplication{Keys: 1}}
		r.applySpec(spec)
		if live := r.Live("q"); live.Keys != 1 || live.KeyWindowSeconds == 0 {
			t.Errorf("the number has not shortened the window: %+v", live)
		}
		r.expectKeyed(c, "q", second, 1, true)
		r.expectKeyed(c, "q", first, 2, false)
		spec.Deduplication.Window = control.Duration(time.Millisecond)
		r.applySpec(spec)
		r.Until("the key has expired", func() bool { return r.Live("q").Keys == 0 })
		r.expectKeyed(c, "q", first, 3, false)
	})
}

// A dead letter and a redriven message carry no key, so neither is taken for a repeat.
func TestKeysAndDeadLetters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCluster(t, 1, inprocess.AdminRole, inprocess.AdminPort)
		r.MakeQueue("dead", control.QueueSpec{})
		r.applySpec(control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "dead"}})
		c, m := r.Client(), keyed("k", []byte("one"))
		r.expectKeyed(c, "dead", m, 0, false)
		_, err := c.Purge(r.Ctx, "dead")
		r.Check(err)
		m.TTL = time.Millisecond
		r.expectKeyed(c, "q", m, 0, false)
		r.Until("the message is a dead letter", func() bool { return r.Live("q").DeadLettered == 1 })
		r.expectKeyed(c, "q", m, 0, true)
		r.Until("the redrive is done", func() bool {
			res, err := r.Admin(0).Redrive(r.Ctx, "dead", adminclient.RedriveOptions{})
			r.Check(err)
			return res.Done
		})
		r.expectKeyed(c, "q", m, 0, true)
		if live := r.Live("q"); live.In != 2 || live.Ready != 1 {
			t.Errorf("the queue has %+v", live)
		}
	})
}

func TestKeysInACluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := newMaintained(t, 3, broker.SmallSegments)
		const keys = 20
		var wg sync.WaitGroup
		answers := make([][keys]httpAnswer, len(m.Nodes))
		for node := range m.Nodes {
			u := m.keyless(node)
			u.headers = append(u.headers, keyHeader, "")
			wg.Go(func() {
				for i := range keys {
					u.headers[len(u.headers)-1] = fmt.Sprint(i)
					answers[node][i], _ = u.insist(onQ, "body") // an error leaves no offset
				}
			})
		}
		wg.Wait()
		for i := range uint64(keys) {
			firsts := 0
			for node := range answers {
				a := answers[node][i]
				if a.isStoredAt(t, i, a.Repeat); !a.Repeat {
					firsts++
				}
			}
			if firsts > 1 {
				t.Errorf("key %d was new %d times", i, firsts)
			}
		}

		// A repeat has the evidence of now, whether that is more or less than the first copy had.
		c, all := m.Client(), keyed("k", nil)
		m.expectKeyed(c, "q", all, keys, false)
		all.Want, all.Within = wire.Replicated(3, wire.Flushed), time.Minute
		m.expectKeyed(c, "q", all, keys, true)
		stopped := m.leader()
		m.Stop(stopped)
		all.Within = time.Millisecond
		res, _ := c.PublishMessage(m.Ctx, "q", all)
		if res.Outcome != client.BelowRequest || !res.Repeat || res.Offset != keys || res.Evidence.Replicas != 2 {
			t.Errorf("with a node down: %+v", res)
		}
		m.Start(stopped)
		m.StopAll()
		m.StartAll()
		m.expectKeyed(m.Client(), "q", keyed("k", nil), keys, true)
	})
}

// Without a producer id, each message with a key is confirmed and stored once while leaders move and stop.
func TestKeyedMessagesAreResent(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := newMaintained(t, 3)
		c, stop := m.Client(), make(chan struct{})
		p := m.Producer(c, "q", client.ProducerOptions{Want: flushed, Window: 16})
		bodies := [][]byte{[]byte("small"), randomBody(wire.InlineMax + 1)}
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
					message := messageOf(bodies[min(*n%16/15, 1)], nil)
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
		m.transfer()
		m.Restart(m.leader())
		m.transfer()
		close(stop)
		wg.Wait()
		m.Check(p.Close(m.Ctx))
		if in, want := m.counts().In, sent[0]+sent[1]+sent[2]; in != want {
			t.Errorf("%d messages were sent, and %d stored", want, in)
		}
	})
}

// A sequence that its key answers counts as used, so its producer can reconnect.
func TestRepeatedKeyOfAProducerWithAnID(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		m := newMaintained(t, 1)
		c := m.Client()
		m.expectKeyed(c, "q", keyed("k", nil), 0, false)
		p := m.Producer(c, "q", client.ProducerOptions{ID: "p", Want: flushed})
		if res := m.Publish(p, keyed("k", nil)); !res.Repeat || res.Offset != 0 {
			t.Errorf("the repeat: %+v", res)
		}
		m.Restart(0)
		if res := m.Publish(p, keyed("new", nil)); res.Repeat || res.Offset != 1 || res.Seq != 2 {
			t.Errorf("after the restart: %+v", res)
		}
	})
}

func TestKeysNeedTheirClusterVersion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1, atVersion(control.WrittenVersion))
		spec := control.QueueSpec{Deduplication: control.Deduplication{Keys: 5}}
		res, _ := r.Mutate(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "q", Queue: &spec})
		if res.Err == nil || !strings.Contains(res.Err.Message, "spec.deduplication needs cluster version 7") {
			t.Errorf("the spec: %v", res.Err)
		}
		if list, err := r.Admin(0).Members(r.Ctx); err != nil || len(list.Features) > 0 {
			t.Errorf("the members: %+v, %v", list, err)
		}
		r.keyless(0).want(http.StatusConflict, wire.NeedsUpgrade, "POST", onQ, "x", keyHeader, "k").says(t, "idempotency key")
		r.expectRefusedKey(r.Client(), "q", keyed("k", nil), wire.NeedsUpgrade)
		l := (&rig{Cluster: r.Cluster}).ask(&wire.OpenProducer{Queue: "q", Want: flushed}).admitted()
		l.publishFrame(wire.Publish{Seq: 1, Key: "k"}, nil)
		l.refused(1, wire.NeedsUpgrade)
	})
}

func TestInvalidKeys(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.MakeQueue("demo", control.QueueSpec{})
		_, err := r.Client().PublishMessage(r.Ctx, "demo", keyed(strings.Repeat("k", 100_000), nil))
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.BadKey {
			t.Errorf("a long key: %v", err)
		}
		l := r.ask(&wire.OpenProducer{Queue: "demo", Want: flushed}).admitted()
		l.publishFrame(wire.Publish{Seq: 1, Key: "a\nb"}, nil)
		l.refused(1, wire.BadKey)
	})
}
