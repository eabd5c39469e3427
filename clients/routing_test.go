//go:build system

package clients

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/driver"
	"weida/fuzz/testbed/tier"
)

func routed(key, body string) driver.Message { return driver.Message{Text: body, RoutingKey: key} }

// beginExchange creates the queue, and an exchange of the same name. A key that begins with "a." reaches the queue. One
// that ends with ".b" reaches the queue s.full, which it fills.
func (s *scene) beginExchange(spec control.QueueSpec) *driver.Client {
	c := s.begin(spec)
	s.create(s.t, s.full(), control.QueueSpec{Limits: control.QueueLimits{Messages: 1}})
	must(s.t, c.Publish(s.full(), text("filler"), patient).Err())
	s.createTopic(s.t, s.queue, control.Binding{Queue: s.queue, Key: "a.#"}, control.Binding{Queue: s.full(), Key: "#.b"})
	return c
}

func (s *scene) full() string { return s.queue + "/full" }

// makeRoom may be called from any goroutine.
func (s *scene) makeRoom() {
	if _, err := s.api.Purge(s.t.Context(), s.full(), false); err != nil {
		s.t.Error(err)
	}
}

// expectCopies compares the outcome in each queue, and the offset of each copy that is ok.
func (s *scene) expectCopies(r driver.Result, want string) {
	s.t.Helper()
	var got []string
	for _, c := range r.Copies {
		if c.Outcome == "ok" {
			c.Outcome = fmt.Sprint(c.Offset)
		}
		got = append(got, c.Outcome)
	}
	if strings.Join(got, " ") != want {
		s.t.Errorf("got %+v, want the copies %q", r, want)
	}
}

// passAsUnavailable passes on an answer in which a full queue seems to have no majority.
func (x *exchange) passAsUnavailable() {
	answer := x.forward()
	answer.Body = bytes.NewBuffer(bytes.ReplaceAll(answer.Body.Bytes(), []byte("E1011"), []byte("E2004")))
	x.reply(answer)
}

func (s *scene) exchangesAndPriorities() {
	c := s.beginExchange(control.QueueSpec{})
	r := c.PublishToExchange(s.queue, routed("a.b", "both"), patient)
	s.expect(r, "PartlyStored", s.full())
	s.expectCopies(r, "0 refused")
	s.makeRoom()
	again, all := routed("a.b", "both"), driver.Options{Want: "replicated:3:flushed", WithinMS: 60_000}
	again.Key = r.Key
	r = c.PublishToExchange(s.queue, again, all)
	if s.expectCopies(r, "0 1"); r.Err() != nil || r.Evidence != all.Want || r.Repeat {
		s.t.Errorf("got %+v", r)
	}
	if r = c.PublishToExchange(s.queue, again, patient); !r.Repeat {
		s.t.Errorf("got %+v", r)
	}
	s.expect(c.PublishToExchange(s.queue, routed("b", "x"), patient), "Refused", s.full())
	s.expect(c.PublishToExchange(s.queue, text("x"), patient), "Refused", "E1024")

	o := patient
	o.AllowUnroutable = true
	r = c.PublishBatchToExchange(s.queue, []driver.Message{
		{Text: "small", RoutingKey: "a.small", Priority: 2},
		text("unroutable"),
		{Bytes: randomBytes(1<<20 + 1), RoutingKey: "a.ü &+", Priority: 31},
	}, o)
	must(s.t, r.Err())
	if s.expectCopies(r.Results[2], "2"); r.Results[1].Evidence != "none" {
		s.t.Errorf("the unroutable message has %+v", r.Results[1])
	}
	s.publish(c, driver.Message{Text: "direct", Priority: 1})
	jobs, w := s.collect(c, driver.Options{})
	for _, want := range []string{"31 X a.ü &+", "2 X a.small", "1  ", "0 X a.b"} {
		j := next(s.t, jobs)
		if got := fmt.Sprint(j.Priority, " ", j.Exchange, " ", j.RoutingKey); got != strings.Replace(want, "X", s.queue, 1) {
			s.t.Errorf("got the job %q, want %q", got, want)
		}
	}
	s.stop(w)
	s.expectStored(4)
}

func (s *scene) messageGroups() {
	c := s.begin(control.QueueSpec{Delivery: control.DeliveryPolicy{GroupConcurrency: 1}})
	const group = "ü &+"
	s.publish(c, driver.Message{Text: "small", Group: group})
	s.publish(c, driver.Message{Bytes: randomBytes(1<<20 + 1), Group: group})
	must(s.t, c.PublishBatch(s.queue, []driver.Message{{Text: "in a batch", Group: group}}, patient).Err())
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Blocked == 2 })
	jobs, w := s.collect(c, driver.Options{})
	for offset := range uint64(3) {
		if j := next(s.t, jobs); j.Offset != offset || j.Group != group {
			s.t.Errorf("got the job %d of the group %q, want %d", j.Offset, j.Group, offset)
		}
	}
	s.stop(w)
	s.create(s.t, s.queue+"-plain", control.QueueSpec{})
	s.expect(c.Publish(s.queue+"-plain", driver.Message{Text: "x", Group: group}, patient), "Refused", "E1028")
}

// The retries add the copy that an unavailable queue has refused, although one of them has no answer.
func (s *scene) missingCopies() {
	s.beginExchange(control.QueueSpec{})
	c, _ := s.through(func(x *exchange) {
		if x.route == "batch" && x.number == 2 {
			s.makeRoom()
			x.loseAnswer()
		}
		x.passAsUnavailable()
	})
	r := c.PublishToExchange(s.queue, routed("a.b", "once"), patient)
	must(s.t, r.Err())
	s.expectCopies(r, "0 1")
	s.expectStored(1)
}

func (s *scene) copiesInDoubt() {
	const window = 200 * time.Millisecond
	s.beginExchange(control.QueueSpec{Deduplication: control.Deduplication{Window: control.Duration(window)}})
	// A queue that refuses a copy after a lost answer may have it.
	c, _ := s.through(func(x *exchange) {
		if x.route == "batch" && x.number == 1 {
			x.loseAnswer()
		}
		x.pass()
	})
	r := c.PublishToExchange(s.queue, routed("b", "x"), patient)
	s.expect(r, "Indeterminate", s.full())
	s.expectCopies(r, "indeterminate")

	// A retry would store a second copy in the queue that has forgotten the key.
	c, _ = s.through(func(x *exchange) {
		if x.route == "key-window" {
			time.Sleep(window)
		}
		x.passAsUnavailable()
	})
	r = c.PublishToExchange(s.queue, routed("a.b", "once"), patient)
	s.expect(r, "PartlyStored", "remembers its key for only")
	s.expectCopies(r, "0 refused")
	s.expectStored(1)
}

// The later requests of a batch do not wait for a queue that only the first one needs.
func (s *scene) batchPastWaitingCopy() {
	s.beginExchange(control.QueueSpec{})
	var passed atomic.Bool
	c, _ := s.through(func(x *exchange) {
		if bytes.Contains(x.body, []byte("a.last")) && !passed.Swap(true) {
			s.makeRoom()
		}
		x.passAsUnavailable()
	})
	// A large message has a request of its own.
	large := driver.Message{Bytes: make([]byte, 1<<20+1), RoutingKey: "a"}
	list := []driver.Message{routed("a.b", "first"), large, routed("a.last", "x")}
	r := c.PublishBatchToExchange(s.queue, list, patient)
	must(s.t, r.Err())
	s.expectCopies(r.Results[0], "0 1")
	s.expectStored(3)
}

// The only node of one queue is down during a publish. The retries complete the publish when the node has returned.
func TestExchangeAcrossAnOutage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := startCluster(t, 3)
	c.create(t, "replicated", control.QueueSpec{})
	await(t, func() error {
		spec := control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{"n3"}}}
		_, err := c.api.ApplyQueue(t.Context(), "alone", spec)
		return errors.Join(err, testbed.QueueReady(t.Context(), c.api, "alone"))
	})
	c.createTopic(t, "x", control.Binding{Queue: "replicated", Key: "#"}, control.Binding{Queue: "alone", Key: "#"})
	must(t, c.nodes[2].Kill())
	results := make(chan driver.Result, len(driver.Forms))
	retrying := make(chan bool, len(driver.Forms))
	for _, form := range driver.Forms {
		s := &scene{cluster: c, t: t, driver: driver.Start(t, form)}
		client, _ := s.through(func(x *exchange) {
			if x.route == "key-window" && x.number == 1 {
				retrying <- true
			}
			x.pass()
		})
		go func() { results <- client.PublishToExchange("x", text("once"), patient) }()
	}
	for range driver.Forms {
		next(t, retrying)
	}
	must(t, c.nodes[2].Start())
	for range driver.Forms {
		if r := next(t, results); r.Err() != nil || len(r.Copies) != 2 || r.Evidence != "stored:flushed" {
			t.Errorf("got %+v", r)
		}
	}
	for _, queue := range []string{"replicated", "alone"} {
		if live := c.awaitLive(t, queue, func(l status.Live) bool { return l.In >= 3 }); live.In != 3 {
			t.Errorf("%s has stored %d messages", queue, live.In)
		}
	}
}
