//go:build system

package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/driver"
)

const wrongToken = control.TokenPrefix + "NOT-THE-TOKEN"

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // it cannot fail
	return b
}

func (s *scene) bodiesAndHeaders() {
	const document = `{"name":"grüße","sizes":[1,2.5,null]}`
	plain := map[string]string{"Trace_ID": "4bf9 ü", "content-type": "image/png", "empty": ""}
	awkward := map[string]string{"lines": " one\r\ntwo "} // no header of HTTP can carry it
	binary := map[string][]byte{"raw": {0xff, 0xfe}}
	large := 1 << 20
	if long {
		large = 20 << 20
	}
	var spec control.QueueSpec
	spec.Delivery.AckTimeout = control.Duration(time.Hour) // a driver extends no lease while it encodes the large body
	c, messages := s.begin(spec), []driver.Message{
		{Text: "\ufeffgrüße 🙂", Headers: awkward, BinaryHeaders: binary},
		{Bytes: []byte{}},
		{Bytes: []byte{0, 0xff, 0x80}},
		{JSON: []byte(document)},
		{Bytes: randomBytes(large + 1), Headers: plain, BinaryHeaders: binary},
		{Bytes: randomBytes(1<<20 + 1), Headers: awkward},
	}
	jobs, w := s.collect(c, driver.Options{})
	for i, m := range messages {
		r, job := s.publish(c, m), next(s.t, jobs)
		body, headers := append(m.Bytes, m.Text...), make(map[string][]byte)
		for name, value := range m.Headers {
			headers[strings.ToLower(name)] = []byte(value)
		}
		for name, value := range m.BinaryHeaders {
			headers[name] = value
		}
		if m.JSON != nil {
			body, headers["content-type"] = m.JSON, []byte("application/json")
			var decoded struct{ Name string }
			if err := json.Unmarshal(job.JSON, &decoded); err != nil || decoded.Name != "grüße" {
				s.t.Errorf("the job's JSON is %s", job.JSON)
			}
		}
		if !bytes.Equal(job.Body, body) || !reflect.DeepEqual(job.Headers, headers) {
			s.t.Errorf("message %d arrived as %.50q with %q, want %.50q with %q", i, job.Body, job.Headers, body, headers)
		}
		if r.Offset != uint64(i) || job.Offset != r.Offset || job.Attempt != 1 {
			s.t.Errorf("message %d has the offsets %d and %d, and attempt %d", i, r.Offset, job.Offset, job.Attempt)
		}
	}
	s.stop(w)
}

func (s *scene) evidenceAndRefusals() {
	c := s.begin(control.QueueSpec{Limits: control.QueueLimits{Messages: 4, MessageBytes: 2 << 20}})
	all := driver.Options{Want: "replicated:3:flushed", WithinMS: 60_000}
	first := driver.Message{Text: "first", Key: "order-17", DelayMS: 3600_000, TTLMS: 7200_000}
	for _, repeat := range []bool{false, true} {
		r := c.Publish(s.queue, first, all)
		if r.Err() != nil || r.Evidence != all.Want || r.Offset != 0 || r.Key != first.Key || r.Repeat != repeat {
			s.t.Errorf("got %+v, want repeat %t", r, repeat)
		}
	}
	s.publish(c, driver.Message{Bytes: randomBytes(1<<20 + 1), DelayMS: first.DelayMS, TTLMS: first.TTLMS})
	for i, m := range s.peek()[:2] {
		if m.DelaySeconds < 3000 || m.DelaySeconds > 3601 || m.TTLSeconds < 6600 {
			s.t.Errorf("message %d has %+v", i, m)
		}
	}

	s.expect(c.Publish(s.queue, driver.Message{Text: "other", Key: first.Key}, patient), "Refused", "different body")
	s.expect(c.Publish(s.queue, text("x"), driver.Options{Want: "replicated:4"}), "Refused", "E1003")
	s.expect(c.Publish(s.queue, driver.Message{Bytes: make([]byte, 8<<20)}, patient), "Refused", "E1002")
	s.expect(c.Publish(s.queue, driver.Message{Text: "x", Headers: map[string]string{"a b": ""}}, patient),
		"Refused", "E1017")
	s.expect(c.Publish("no such?queue", text("x"), patient), "Refused", "E1001")
	s.publish(c, text("third"))
	if r := c.Publish(s.queue, text("fourth"), driver.Options{Want: "accepted"}); r.Err() != nil || r.Evidence == "" {
		s.t.Errorf("got %+v", r)
	}
	s.expectStored(4)
	s.expect(c.Publish(s.queue, text("fifth"), patient), "Refused", "E1011")
}

// The node judges a delay of years, and headers that are too large for the header of a request.
func (s *scene) longTimesAndLargeHeaders() {
	const day = 24 * 3600_000
	s.begin(control.QueueSpec{})
	c, p := s.through(func(x *exchange) {
		if x.request.Method == http.MethodPost {
			x.refuse(http.StatusBadRequest, "E1019")
		} else {
			x.pass()
		}
	})
	s.expect(c.Publish(s.queue, driver.Message{Text: "x", TTLMS: 3651 * day}, patient), "Argument", "3650 days")
	for _, m := range []driver.Message{
		{Text: "x", DelayMS: 3649 * day, TTLMS: 3650 * day},
		{Bytes: make([]byte, 2<<20), Headers: map[string]string{"stack": strings.Repeat("x", 100_000)}},
	} {
		s.expect(c.Publish(s.queue, m, patient), "Refused", "The test refuses")
	}
	if p.count("batch") != 2 {
		s.t.Errorf("%d of the 2 messages were sent in a batch", p.count("batch"))
	}
}

func (s *scene) badArguments() {
	for target, says := range map[string]string{
		s.t.TempDir():                       "https.json",
		"127.0.0.1:8443":                    "neither a URL nor a context folder",
		"amqp://127.0.0.1":                  "is not a URL",
		"https://127.0.0.1:99999":           "is not a URL",
		"https://" + s.token + "@127.0.0.1": "no user",
	} {
		_, r := s.driver.Open(target, driver.Options{})
		s.expect(r, "Error", says)
	}
	_, r := s.driver.Open(s.folder, driver.Options{Token: wrongToken + "\nsecond line"})
	s.expect(r, "Error", "visible ASCII")
	_, r = s.driver.Open(s.folder, driver.Options{CAFile: filepath.Join(s.folder, "token")})
	s.expect(r, "Error", "certificates in")

	c := s.open(driver.Options{}, s.folder)
	s.expect(c.Publish("", text("x"), patient), "Argument", "name of a queue")
	s.expect(c.Publish(s.queue, driver.Message{}, patient), "Argument", "a body is")
	s.expect(c.Publish(s.queue, driver.Message{Text: "x", Key: "a b"}, patient), "Argument", "visible ASCII")
	s.expect(c.Publish(s.queue, driver.Message{Text: "x", DelayMS: -1}, patient), "Argument", "delay")
	s.expect(c.Publish(s.queue, driver.Message{Text: "x", Priority: 256}, patient), "Argument", "from 0 to 255")
	s.expect(c.PublishBatch(s.queue, []driver.Message{routed("a", "x")}, patient), "Argument", "only a message to an")
	s.expect(c.PublishToExchange("..", text("x"), patient), "Argument", "name of an exchange")
	s.expect(c.PublishToExchange(s.queue, routed(strings.Repeat("ü", 128), "x"), patient), "Argument", "255 bytes")
	s.expect(c.PublishToExchange(s.queue, text("x"), patient), "Refused", "E1023")
	s.expect(next(s.t, c.Work(s.queue, driver.Options{Batch: 257}, nil).Result), "Argument", "batch")
	s.expect(next(s.t, c.Work(s.queue, driver.Options{Concurrency: -1}, nil).Result), "Argument", "concurrency")
	s.expect(next(s.t, c.Work(s.queue, driver.Options{}, nil).Result), "Refused", "E1001")
}

// A batch may exceed what one request takes. Only the messages that are not stored are sent again.
func (s *scene) batches() {
	const n = 1100
	s.begin(control.QueueSpec{Limits: control.QueueLimits{Messages: n + 1}})
	c, p := s.through(func(x *exchange) {
		if x.route == "batch" && x.number == 2 {
			x.loseAnswer()
		}
		x.pass()
	})
	var list []driver.Message
	for i := range n {
		list = append(list, text(fmt.Sprint(i)))
	}
	r := c.PublishBatch(s.queue, list, patient)
	if r.Err() != nil || len(r.Results) != n || p.count("batch") != 3 {
		s.t.Fatalf("%d results after %d requests: %v", len(r.Results), p.count("batch"), r.Err())
	}
	for i, r := range r.Results {
		if r.Offset != uint64(i) || r.Repeat != (i >= 1000) {
			s.t.Fatalf("message %d has %+v", i, r)
		}
	}
	must(s.t, c.PublishBatch(s.queue, nil, patient).Err())

	r = c.PublishBatch(s.queue, list[:2], patient)
	if s.expect(r, "BatchError", "1 of 2"); len(r.Results) != 2 || r.Results[0].Offset != n || r.Results[1].Key == "" {
		s.t.Fatalf("a batch that fills the queue has %+v", r)
	}
	s.expect(r.Results[1], "Refused", "E1011")
	s.expectStored(n + 1)
}

func (s *scene) lostAnswers() {
	s.begin(control.QueueSpec{})
	c, _ := s.through(func(x *exchange) {
		switch publish := x.route == "batch" || x.route == "messages"; {
		case publish && x.number == 1:
			x.loseAnswer()
		case publish && x.number <= 4: // the error pages of a proxy
			x.forward()
			http.Error(x, x.request.Header.Get("Authorization"), 500+x.number)
		default:
			x.pass()
		}
	})
	for i, m := range []driver.Message{text("small"), {Bytes: randomBytes(1<<20 + 1)}} {
		if r := s.publish(c, m); !r.Repeat || r.Offset != uint64(i) {
			s.t.Errorf("message %d has %+v", i, r)
		}
	}
	s.expectStored(2)
}

func (s *scene) refusalAfterLostAnswer() {
	direct := s.begin(control.QueueSpec{})
	c, _ := s.through(func(x *exchange) {
		switch {
		case x.route != "batch":
			x.pass()
		case x.number == 1:
			x.loseAnswer()
		default:
			x.refuse(http.StatusForbidden, "E1201")
		}
	})
	r := c.Publish(s.queue, text("once"), patient)
	s.expect(r, "Indeterminate", "E1201")
	if r := s.publish(direct, driver.Message{Text: "once", Key: r.Key}); !r.Repeat {
		s.t.Errorf("a later publish with the error's key has %+v", r)
	}
	s.expectStored(1)
}

// outliveKey loses the answer to a publish after forget has made the queue forget its key.
func (s *scene) outliveKey(forget func()) {
	c, p := s.through(func(x *exchange) {
		if x.route == "batch" {
			x.forward()
			forget()
			panic(http.ErrAbortHandler)
		}
		x.pass()
	})
	s.expect(c.Publish(s.queue, text("once"), patient), "Indeterminate", "remembers its key for only")
	if n := p.count("batch"); n != 1 {
		s.t.Errorf("the message was sent %d times", n)
	}
}

func (s *scene) keyWindow() {
	const window = 200 * time.Millisecond
	s.begin(control.QueueSpec{Deduplication: control.Deduplication{Window: control.Duration(window)}})
	s.outliveKey(func() { time.Sleep(window) })
	s.expectStored(1)
}

func (s *scene) numberOfKeys() {
	other := s.begin(control.QueueSpec{Deduplication: control.Deduplication{Keys: 2}})
	s.outliveKey(func() { other.PublishBatch(s.queue, []driver.Message{text("a"), text("b")}, patient) })
	s.expectStored(3)
}

func (s *scene) withoutKeys() {
	s.begin(control.QueueSpec{})
	c, p := s.through(func(x *exchange) {
		answer := x.forward()
		answer.Body = bytes.NewBufferString(strings.ReplaceAll(answer.Body.String(), `"features"`, `"other"`))
		x.reply(answer)
	})
	s.expect(c.Publish(s.queue, text("x"), driver.Options{TimeoutMS: 1}), "Refused", "too old for this package")
	if s.expectStored(0); p.count("batch") != 0 {
		s.t.Errorf("%d publishes were sent", p.count("batch"))
	}
}

func (s *scene) nodesDown() {
	s.begin(control.QueueSpec{})
	o, down := driver.Options{Token: s.token, CAFile: s.caFile}, downURL(s.t)
	s.publish(s.open(o, down+","+s.urls[1]+"/"), text("x"))
	s.expect(s.open(o, down).Publish(s.queue, text("x"), driver.Options{TimeoutMS: 100}), "Refused", down)

	// A client of URLs keeps to them, although it can see the members.
	c, _ := s.through(func(x *exchange) {
		if x.route == "batch" {
			x.refuse(http.StatusServiceUnavailable, "E2008")
		} else {
			x.pass()
		}
	})
	if r := c.Publish(s.queue, text("x"), driver.Options{TimeoutMS: 200}); r.Error == "" {
		s.t.Errorf("got %+v", r)
	}
	s.expectStored(1)
}

// folderOf writes a context folder that names one URL.
func (s *scene) folderOf(url, caFile string) string {
	folder := s.t.TempDir()
	write(s.t, filepath.Join(folder, "token"), s.token+"\n")
	write(s.t, filepath.Join(folder, "https.json"),
		fmt.Sprintf(`{"urls": [%q], "caFile": %q, "tokenFile": "token"}`, url, caFile))
	return folder
}

// A node joins after the client has first asked for the members. The client uses it when its own node fails.
func (s *scene) addedNode() {
	s.begin(control.QueueSpec{})
	added := s.proxy(s.t, 1, (*exchange).pass)
	first := s.proxy(s.t, 0, func(x *exchange) {
		switch {
		case x.route == "members" && x.number == 1:
			fmt.Fprint(x, `{"members": [{"name": "n1"}], "features": ["idempotency-keys"]}`)
		case x.route == "members":
			fmt.Fprintf(x, `{"members": [{"name": "n1"}, {"name": "n2", "https": %q}]}`, added.url)
		case x.route == "batch" && x.number%2 == 1:
			x.refuse(http.StatusServiceUnavailable, "E2003")
		default:
			x.pass()
		}
	})
	c := s.open(driver.Options{}, s.folderOf(first.url, first.options.CAFile))
	await(s.t, func() error {
		if r := s.publish(c, text("x")); r.Key == "" || added.count("batch") == 0 {
			time.Sleep(200 * time.Millisecond) // the client asks at most once a second
			return fmt.Errorf("the added node has no publish with a key; the last one has %+v", r)
		}
		return nil
	})
}

// One node is silent from the start, and one falls silent. Without a probe, its request would wait for 120 s.
func (s *scene) silentNodes() {
	s.begin(control.QueueSpec{})
	var silent atomic.Bool
	failing, working := s.proxy(s.t, 0, func(x *exchange) {
		if x.route == "batch" || silent.Load() {
			silent.Store(true)
			<-x.request.Context().Done()
			return
		}
		x.pass()
	}), s.proxy(s.t, 1, (*exchange).pass)
	c := s.open(working.options, silentURL(s.t), failing.url, working.url)
	for range 5 {
		must(s.t, c.Publish(s.queue, text("x"), driver.Options{TimeoutMS: 100_000}).Err())
	}
	s.expectStored(5)
}

func (s *scene) credentials() {
	s.begin(control.QueueSpec{})
	p, forever := s.proxy(s.t, 0, (*exchange).pass), driver.Options{TimeoutMS: 3600_000}
	for says, c := range map[string]*driver.Client{
		"does not accept the token": s.open(driver.Options{Token: wrongToken}, s.folder),
		"is not trusted":            s.open(driver.Options{CAFile: p.options.CAFile}, s.folder),
		"the certificate of":        s.open(p.options, downURL(s.t), strings.Replace(p.url, "127.0.0.1", "localhost", 1)),
	} {
		s.expect(c.Publish(s.queue, text("x"), forever), "Refused", says)
		s.expect(next(s.t, c.Work(s.queue, driver.Options{}, nil).Result), "Refused", says)
	}
	s.publish(s.open(p.options, s.urls[0], p.url), text("one node has another certificate"))
	s.expectStored(1)
}

// nodeIsKilled kills the only node that a folder names. The clients have learned of the others.
func nodeIsKilled(t *testing.T, c *cluster, drivers map[driver.Form]*driver.Driver) {
	const queue = "killed"
	c.create(t, queue, control.QueueSpec{Placement: control.PlacementSpec{PreferredLeader: "n1"}})
	clients := make(map[*scene]*driver.Client)
	for form, d := range drivers {
		s := &scene{cluster: c, t: t, form: form, driver: d, queue: queue}
		clients[s] = s.open(driver.Options{}, s.folderOf(c.urls[2], c.caFile))
		s.publish(clients[s], text("before"))
	}
	must(t, c.nodes[2].Kill())
	keys := make(map[*scene]string)
	for s, client := range clients {
		r := client.Publish(queue, text("after"), driver.Options{Want: "replicated:3:flushed", WithinMS: 50})
		s.expect(r, "BelowRequest", "E1014")
		if r.Evidence != "replicated:2:flushed" || int(r.Offset) < len(drivers) || r.Key == "" {
			t.Errorf("%s got %+v", s.form, r)
		}
		keys[s] = r.Key
	}
	must(t, c.nodes[2].Start())
	for s, client := range clients {
		all := driver.Options{Want: "replicated:3:flushed", WithinMS: 60_000}
		if r := client.Publish(queue, driver.Message{Text: "after", Key: keys[s]}, all); r.Err() != nil || !r.Repeat {
			t.Errorf("%s repeats its key, and gets %+v", s.form, r)
		}
	}
	c.awaitLive(t, queue, func(l status.Live) bool { return l.In == uint64(2*len(drivers)) })
}
