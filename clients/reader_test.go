//go:build system

package clients

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/driver"
)

func (s *scene) read(c *driver.Client, o driver.Options) *driver.Reader {
	s.t.Helper()
	reader, r := c.Read(s.queue, o)
	must(s.t, r.Err())
	return reader
}

// expectRecords checks the next bodies. An empty one is the reader's end.
func (s *scene) expectRecords(reader *driver.Reader, bodies ...string) {
	s.t.Helper()
	for _, body := range bodies {
		if r := reader.Next(); r.Err() != nil || string(r.Body) != body || r.Ended != (body == "") {
			s.t.Fatalf("%s got %.20q and %v, want %.20q", s.form, r.Body, r.Err(), body)
		}
	}
}

func (s *scene) history() {
	c, large := s.begin(control.QueueSpec{Stream: true}), strings.Repeat("large", 60_000)
	empty := s.read(c, driver.Options{})
	s.publish(c, text("a"))
	s.publish(c, text(large))
	all, overtaken := s.read(c, driver.Options{From: "1h"}), s.read(c, driver.Options{})
	lossy, _ := s.through(func(x *exchange) {
		if x.route == "history" && x.number == 2 {
			x.loseAnswer()
		}
		x.pass()
	})
	following := s.read(lossy, driver.Options{From: "next", Follow: true})
	s.publish(c, text("b"))
	s.expectRecords(empty, "")
	s.expectRecords(all, "a", large, "")
	s.expectRecords(following, "b")
	following.Stop()
	s.expectRecords(following, "")

	s.weida(s.t, "purge", s.queue, "--history", "--before", "1", "--yes")
	s.expect(overtaken.Next(), "Gap", "the offsets 0 to 0 were cut")
	s.expectRecords(overtaken, large, "")

	s.expect(all.Store(), "Argument", "without a name")
	_, r := c.Read(s.queue, driver.Options{Reset: true})
	s.expect(r, "Argument", "reset needs a name")
	_, r = c.Read(s.queue, driver.Options{From: "yesterday"})
	s.expect(r, "Refused", "is not a place")
	s.expect(next(s.t, c.Work(s.queue, driver.Options{}, nil).Result), "Refused", "E1030")
}

// throughUnleased is through, but the proxy grants every lease on a name, as after one has passed to a rival unnoticed.
func (s *scene) throughUnleased(serve func(*exchange)) *driver.Client {
	c, _ := s.through(func(x *exchange) {
		if x.request.Method == http.MethodPost && strings.Contains(x.request.URL.EscapedPath(), "/readers/") {
			fmt.Fprint(x, `{"held": true, "seconds": 3600}`)
		} else {
			serve(x)
		}
	})
	return c
}

// The first reader has fetched all messages when an operator closes it. The readers have a process of their own,
// because the other scenarios can keep an event loop busy for longer than a lease lasts.
func (s *scene) leasedName() {
	s.driver = s.startDriver(s.t, s.form)
	c, named := s.begin(control.QueueSpec{Stream: true}), driver.Options{Name: "audit/é 1", Follow: true}
	must(s.t, c.PublishBatch(s.queue, []driver.Message{text("a"), text("b"), text("c")}, patient).Err())
	renewed := make(chan struct{})
	watched, _ := s.through(func(x *exchange) {
		x.pass()
		if x.route == "é 1" && x.number == 3 { // after the position's GET and the first POST
			close(renewed)
		}
	})
	first, second := s.read(watched, named), s.read(c, named)
	taken := make(chan driver.Result, 1)
	go func() { taken <- second.Next() }()
	next(s.t, renewed)
	s.expectRecords(first, "a")
	must(s.t, first.Store().Err())
	s.expectRecords(first, "b")
	s.weida(s.t, "close", "reader", s.queue, named.Name)
	if r := next(s.t, taken); string(r.Body) != "b" {
		s.t.Fatalf("the second reader got %q and %v", r.Body, r.Err())
	}
	s.expect(first.Store(), "Refused", "E3006")
	s.expect(first.Next(), "Refused", "E3006")

	named.Reset = true
	third := s.read(watched, named)
	must(s.t, second.Store().Err())
	must(s.t, c.Close().Err())
	s.expectRecords(third, "a")
}

// A program that leaves a reader and opens the name again does not wait for itself.
func (s *scene) leftName() {
	c, named := s.begin(control.QueueSpec{Stream: true}), driver.Options{Name: "audit"}
	must(s.t, c.PublishBatch(s.queue, []driver.Message{text("a"), text("b")}, patient).Err())
	left := s.read(c, named)
	s.expectRecords(left, "a")
	must(s.t, left.Store().Err())
	left.Leave()
	again := s.read(c, named)
	s.expectRecords(again, "b", "")
	must(s.t, again.Store().Err())
	s.expectRecords(left, "") // it drops b, which it has fetched
}

func (s *scene) newStream() {
	spec := control.QueueSpec{Stream: true}
	c := s.begin(spec)
	s.publish(c, text("old"))
	reader := s.read(c, driver.Options{Name: "audit", Follow: true})
	s.expectRecords(reader, "old")
	must(s.t, reader.Store().Err())
	s.weida(s.t, "delete", "queue", s.queue, "--yes", "--wait")
	s.create(s.t, s.queue, spec)
	s.publish(c, text("new"))
	s.expect(reader.Next(), "Gap", "the offsets 0 to 0 were replaced")
	s.expectRecords(reader, "new")
	must(s.t, reader.Store().Err())
}

// Without leases, only the comparison of positions keeps two readers apart.
func (s *scene) namedReaders() {
	s.begin(control.QueueSpec{Stream: true})
	c, named := s.throughUnleased((*exchange).pass), driver.Options{Name: "audit/é 1", From: "next"}
	s.publish(c, text("before"))
	s.expectRecords(s.read(c, named), "") // the name keeps this start
	must(s.t, c.PublishBatch(s.queue, []driver.Message{text("a"), text("b"), text("c")}, patient).Err())

	// A position whose answer was lost is not taken for that of another reader.
	var lost atomic.Bool
	lossy := s.throughUnleased(func(x *exchange) {
		if x.request.Method == http.MethodPut && !lost.Swap(true) {
			time.Sleep(2 * time.Millisecond) // beyond the timeout
			x.loseAnswer()
		}
		x.pass()
	})
	var first *driver.Reader
	await(s.t, func() error {
		var r driver.Result
		first, r = lossy.Read(s.queue, driver.Options{Name: named.Name, Follow: true, TimeoutMS: 1})
		return r.Err()
	})
	rival := s.read(c, named)
	s.expectRecords(first, "a")
	s.expect(first.Store(), "Indeterminate", "")
	s.expectRecords(first, "b")
	await(s.t, func() error { return first.Store().Err() })

	s.expectRecords(rival, "a")
	s.expect(rival.Store(), "Refused", "E3009")
	s.expectRecords(s.read(c, named), "c", "")
	s.read(c, driver.Options{Name: named.Name, Reset: true})
	s.expectRecords(s.read(c, named), "before")
}

func (s *scene) sharedReader() {
	c := s.begin(control.QueueSpec{Stream: true})
	reader, results := s.read(c, driver.Options{Follow: true}), make(chan driver.Result, 3)
	for range cap(results) {
		go func() { results <- reader.Next() }()
	}
	var got []string
	want := []string{"a", "b", "c"}
	for _, body := range want {
		s.publish(c, text(body))
		got = append(got, string(next(s.t, results).Body))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("got %q, want %q", got, want)
	}
}

// The test takes the position back by hand, which a lease would prevent. The proxy reports the data-loss event.
func (s *scene) lostPosition() {
	s.begin(control.QueueSpec{Stream: true})
	c, named := s.throughUnleased((*exchange).pass), driver.Options{Name: "audit"}
	must(s.t, c.PublishBatch(s.queue, []driver.Message{text("a"), text("b")}, patient).Err())
	var term atomic.Int64
	proxied := s.throughUnleased(func(x *exchange) {
		switch ofQueue := strings.HasSuffix(x.request.URL.Path, s.queue); {
		case ofQueue && x.number == 1:
			http.Error(x, `{"live": null}`, http.StatusOK)
		case ofQueue && term.Load() > 0:
			http.Error(x, fmt.Sprintf(`{"live": {"dataLoss": {"events": [{"term": %d}]}}}`, term.Load()), http.StatusOK)
		default:
			x.pass()
		}
	})
	reader := s.read(proxied, named)
	s.expectRecords(reader, "a")
	must(s.t, reader.Store().Err())
	for _, takeBack := range []func(){
		func() { s.read(c, driver.Options{Name: named.Name, Reset: true}) },
		func() { s.weida(s.t, "delete", "reader", s.queue, named.Name, "--yes") },
	} {
		takeBack()
		s.expect(reader.Store(), "Refused", "E3009")
		term.Add(1)
		must(s.t, reader.Store().Err())
		s.expectRecords(s.read(c, named), "b")
	}
}

// The readers use the node that leads the queue.
func readersOutlastTheLeader(t *testing.T, c *cluster, drivers map[driver.Form]*driver.Driver) {
	const queue = "followed"
	c.create(t, queue, control.QueueSpec{Stream: true, Placement: control.PlacementSpec{PreferredLeader: "n1"}})
	c.awaitLive(t, queue, func(l status.Live) bool { return l.Leader == "n1" })
	readers := make(map[*scene]*driver.Reader)
	var s *scene
	for form, d := range drivers {
		s = &scene{cluster: c, t: t, form: form, driver: d, queue: queue}
		client := s.open(driver.Options{Token: c.token, CAFile: c.caFile}, c.urls...)
		readers[s] = s.read(client, driver.Options{From: "next", Follow: true, Name: string(form)})
	}
	publisher := s.open(driver.Options{}, c.folder)
	s.publish(publisher, text("before"))
	must(t, c.nodes[0].Kill())
	s.publish(publisher, text("after"))
	for s, reader := range readers {
		s.expectRecords(reader, "before", "after")
		must(t, reader.Store().Err())
	}
}
