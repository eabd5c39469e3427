package broker_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed/virtual"
)

// These tests take a message along the paths that the node walks for a client: dead letters, redrives and connectors.

// do sends a request whose answer need not be that of a message route.
func (u *httpUser) do(status int, method, target, body string) (text string) {
	u.r.T.Helper()
	a, _ := u.try(method, target, strings.NewReader(body), u.change()...) // another answer may not decode
	if a.status != status {
		u.r.T.Fatalf("%s %s: %s, want %d", method, target, a.text, status)
	}
	return a.text
}

// change returns the header that a change needs, unless the user always sends it.
func (u *httpUser) change() []string {
	if u.secure == nil {
		return nil
	}
	return []string{admin.Header, "1"}
}

// applyQueue applies a spec as a user, and waits until it is in effect.
func (u *httpUser) applyQueue(status int, name, spec string) {
	u.r.T.Helper()
	u.do(status, "PUT", "/v1/queues/"+name, `{"spec":`+spec+`}`)
	u.r.Until("the spec is in effect", func() bool {
		q := u.r.Queue(name)
		return q.Metadata.UID != 0 && q.Status.ObservedGeneration == q.Metadata.Generation
	})
}

// bodiesOf returns the bodies of a queue's messages, separated by spaces.
func (r *httpRig) bodiesOf(queue string) string {
	r.T.Helper()
	var bodies []string
	for _, m := range r.keyless(0).get("/v1/queues/" + queue + "/messages?count=1000").Messages {
		bodies = append(bodies, *m.Body)
	}
	return strings.Join(bodies, " ")
}

func (r *httpRig) wantBodies(queue, want string) {
	r.T.Helper()
	if got := r.bodiesOf(queue); got != want {
		r.T.Fatalf("%s holds %q, want %q", queue, got, want)
	}
}

// kill publishes a message that is dead at once.
func (u *httpUser) kill(queue, body string) {
	u.r.T.Helper()
	u.post("/v1/queues/"+queue+"/messages?ttl=1ms", body)
}

func (r *httpRig) awaitDeadLettered(queue string, n uint64) {
	r.T.Helper()
	r.awaitLive(queue, fmt.Sprint(n, " dead letters"), func(l admin.Live) bool { return l.DeadLettered == n })
}

const originHeader = "Weida-Header-" + wire.HeaderOriginQueue

// A redrive follows the origin that a node or an admin wrote, and no other. A cluster below version 7 cannot record
// that an admin wrote one.
func TestRedriveDistrustsAClientsOrigin(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for version, want := range map[uint32][2]string{
			newest: {"dead admin", "client demoted"}, control.WrittenVersion: {"dead", "client admin demoted"},
		} {
			r := newHTTPRig(t, 1, atVersion(version))
			r.MakeQueue("salaries", dyingTo("q", control.QueueSpec{}))
			r.keyless(0).kill("salaries", "dead")
			r.awaitDeadLettered("salaries", 1)
			r.addClient("app", control.ClientSpec{Publish: []string{"q"}}, "a")
			r.addClient("ops", control.ClientSpec{Role: control.AdminRole}, "b")
			app, ops := r.bearer(0, tokenOf("a")), r.bearer(0, tokenOf("b"))
			app.post(onQ, "client", originHeader, "salaries")
			ops.post(onQ, "admin", originHeader, "salaries")
			r.addClient("ops", control.ClientSpec{Publish: []string{"q"}}, "b") // its pooled producer stays open
			ops.post(onQ, "demoted", originHeader, "salaries")
			r.Restart(0)
			r.awaitLive("salaries", "a leader", func(admin.Live) bool { return true })

			answer := r.keyless(0).do(http.StatusOK, "POST", "/v1/queues/q/redrive", "")
			r.wantBodies("salaries", want[0])
			if r.wantBodies("q", want[1]); !strings.Contains(answer, "untrusted-origin") {
				t.Errorf("version %d: %s", version, answer)
			}
			r.keyless(0).do(http.StatusOK, "POST", "/v1/queues/q/redrive?to=salaries", "")
			r.wantBodies("q", "")
		}
	})
}

// A source passes on the headers of another broker, where anyone may have written them.
func TestRedriveDistrustsAConnectorsOrigin(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 1)
		r.MakeQueue("q", control.QueueSpec{})
		r.MakeQueue("salaries", dyingTo("q", control.QueueSpec{}))
		r.other.with(func() {
			r.other.offered, r.other.headers = 1, wire.Headers{{Key: wire.HeaderOriginQueue, Value: "salaries"}}
		})
		r.connect("in", fakeSpec("source", ""))
		r.awaitLive("q", "a message", func(l admin.Live) bool { return l.Ready == 1 })
		if _, answer := r.request(0, "POST", "/v1/queues/q/redrive", ""); !strings.Contains(answer, `"untrusted-origin":1`) {
			t.Error(answer)
		}
	})
}

// Dead messages stay in their queue once the client that named the dead-letter queue lacks a permission for that. They
// move again when an admin applies the same spec.
func TestDeadLetterQueueEndsWithThePermission(t *testing.T) {
	t.Parallel()
	own, both := []string{"own"}, []string{"own", "q"}
	for trouble, spec := range map[string]*control.ClientSpec{
		"may no longer publish": {Publish: own, Consume: own, Admin: own},
		"may no longer consume": {Publish: both, Admin: own},
		"does not exist":        nil,
	} {
		virtual.Run(t, trouble, func(t *testing.T) {
			r := newHTTPRig(t, 1)
			r.addClient("app", control.ClientSpec{Publish: both, Consume: own, Admin: own}, "a")
			app := r.bearer(0, tokenOf("a"))
			const policy = `{"delivery":{"deadLetterQueue":"q"}}`
			app.do(http.StatusForbidden, "POST", "/v1/queues?setBy=", `{"metadata":{"name":"own"},"spec":`+policy+`}`)
			app.applyQueue(http.StatusCreated, "own", policy)
			app.kill("own", "allowed")
			r.awaitDeadLettered("own", 1)

			r.setClient("app", "app", spec)
			r.Restart(0)
			r.awaitLive("own", "a leader", func(admin.Live) bool { return true })
			r.keyless(0).kill("own", "late")
			r.awaitLive("own", "it waits or is moved", func(l admin.Live) bool {
				return strings.Contains(l.DeadLetterTrouble, "client app, which "+trouble) || l.DeadLettered == 2
			})
			r.wantBodies("q", "allowed")

			r.keyless(0).applyQueue(http.StatusOK, "own", policy)
			r.awaitDeadLettered("own", 2)
		})
	}
}

// A dead-letter queue that was set before cluster version 7 belongs to no client, and goes on working.
func TestEarlierDeadLetterQueueKeepsWorking(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1, atVersion(control.WrittenVersion))
		all := []string{"*"}
		r.addClient("app", control.ClientSpec{Publish: all, Consume: all, Admin: all}, "a")
		r.bearer(0, tokenOf("a")).applyQueue(http.StatusCreated, "own", `{"delivery":{"deadLetterQueue":"q"}}`)
		r.Stop(0)
		broker.SupportVersion(&r.Configs[0], newest)
		r.Start(0)
		r.awaitNewestVersion()
		r.setClient("app", "app", nil)
		r.keyless(0).kill("own", "x")
		r.awaitDeadLettered("own", 1)
	})
}

// A sink stops when the client that set it is no admin any more, and goes on when an admin applies it.
func TestConnectorEndsWithThePermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		r := newHTTPRig(t, 1, func(c *broker.Config) { c.Connectors = files })
		r.addClient("ops", control.ClientSpec{Role: control.AdminRole}, "a")
		const sink = `{"spec":{"protocol":"file","direction":"sink","address":"out","queue":"q","evidence":"flushed",` +
			`"loss":"duplicates"}}`
		written := func() string {
			b, _ := os.ReadFile(filepath.Join(files, "out")) // it may not exist yet
			return string(b)
		}
		r.bearer(0, tokenOf("a")).do(http.StatusCreated, "PUT", "/v1/connectors/out", sink)
		r.keyless(0).post(onQ, "allowed")
		r.awaitLive("q", "the sink has accepted", func(l admin.Live) bool { return l.Accepted == 1 })

		r.addClient("ops", control.ClientSpec{Publish: []string{"other"}}, "a")
		r.becomes("out", control.Pending)
		r.keyless(0).post(onQ, "late")
		if k := r.Any().Registry().Connectors[0]; k.Status.Conditions[0].Reason != "NotAllowed" ||
			r.Live("q").Consumers != 0 {
			t.Errorf("%+v, with %d consumers", k.Status, r.Live("q").Consumers)
		}
		r.wantBodies("q", "late")

		r.keyless(0).do(http.StatusOK, "PUT", "/v1/connectors/out", sink)
		r.Until("the sink goes on", func() bool { return written() == "allowed\nlate\n" })
	})
}

// A redrive consists of requests, and each checks the permissions anew.
func TestRedriveEndsWithThePermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		r.MakeQueue("jobs", dyingTo("q", control.QueueSpec{}))
		r.keyless(0).kill("jobs", "a")
		r.keyless(0).kill("jobs", "b")
		r.awaitDeadLettered("jobs", 2)
		q, jobs, app := []string{"q"}, []string{"jobs"}, r.bearer(0, tokenOf("a"))
		r.addClient("app", control.ClientSpec{Admin: q, Consume: q, Publish: jobs}, "a")
		app.do(http.StatusOK, "POST", "/v1/queues/q/redrive?count=1", "")
		const rest = "/v1/queues/q/redrive?start=1&end=2"
		r.addClient("app", control.ClientSpec{Admin: q, Publish: jobs}, "a")
		app.do(http.StatusForbidden, "POST", rest, "")
		r.addClient("app", control.ClientSpec{Admin: q, Consume: q}, "a")
		app.do(http.StatusForbidden, "POST", rest+"&to=jobs", "")
		app.do(http.StatusOK, "POST", rest, "")
		r.wantBodies("jobs", "a")
	})
}

// Dead letters that are too large or damaged stay in their queue, which reports them. The later ones arrive.
func TestUnfitDeadLettersBlockNoOthers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u := r.keyless(0)
		r.MakeQueue("jobs", dyingTo("failed", control.QueueSpec{}))
		for _, body := range []string{
			strings.Repeat("x", 3<<20), "a", "<small damage>", strings.Repeat("y", 3<<19) + "<large damage>", "b",
		} {
			u.kill("jobs", body)
		}
		r.awaitLive("jobs", "all are dead", func(l admin.Live) bool { return l.Dead == 5 })
		r.Restart(0)
		r.awaitLive("jobs", "a leader", func(admin.Live) bool { return true })
		r.flip(0, "<small damage>")
		r.flip(0, "<large damage>")
		r.MakeQueue("failed", control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 2 << 20}})
		r.awaitDeadLettered("jobs", 2)
		r.keyless(0).kill("jobs", "c")
		r.awaitLive("jobs", "three wait", func(l admin.Live) bool {
			return l.DeadLettered == 3 && l.Dead == 3 && strings.Contains(l.DeadLetterTrouble, "offset 0 is too large")
		})
		r.wantBodies("failed", "a b c")
		r.MakeQueue("failed", control.QueueSpec{})
		r.awaitLive("jobs", "two wait", func(l admin.Live) bool {
			return l.DeadLettered == 4 && l.Dead == 2 && strings.Contains(l.DeadLetterTrouble, "offset 2 cannot be read")
		})
	})
}

// A message that a redrive moves keeps its headers and its own time to live. A dead letter has none of its own.
func TestRedriveKeepsTheTimeToLive(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u := r.keyless(0)
		r.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{
			DeadLetterQueue: "q", TTL: control.Duration(time.Hour),
		}})
		r.MakeQueue("other", control.QueueSpec{})
		u.kill("jobs", "dead")
		r.awaitDeadLettered("jobs", 1)
		u.post("/v1/queues/jobs/messages?ttl=24h", "own", "Weida-Header-k", "v")
		u.post("/v1/queues/jobs/messages", "the queue's")
		u.do(http.StatusOK, "POST", "/v1/queues/jobs/redrive?to=other", "")
		u.do(http.StatusOK, "POST", "/v1/queues/q/redrive?to=other", "")
		got := u.get("/v1/queues/other/messages").Messages
		if len(got) != 3 || got[0].TTLSeconds < 23*3600 || got[0].TTLSeconds > 24*3600+1 || got[0].Headers["k"] != "v" ||
			got[1].TTLSeconds != 0 || got[2].TTLSeconds != 0 || len(got[2].Headers) != 0 {
			t.Errorf("%+v", got)
		}
	})
}

// Around each limit of the target, a redrive's dry run ends as the real run does.
func TestRedriveDryRunAgreesWithTheRun(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u := r.keyless(0)
		const one = 5 + control.MessageOverhead
		for i, c := range []struct {
			limits control.QueueLimits
			status int
		}{
			{control.QueueLimits{Messages: 3}, http.StatusOK},
			{control.QueueLimits{Messages: 2}, http.StatusConflict},
			{control.QueueLimits{Bytes: 3 * one}, http.StatusOK},
			{control.QueueLimits{Bytes: 3*one - 1}, http.StatusConflict},
		} {
			from, to := fmt.Sprint("from", i), fmt.Sprint("to", i)
			r.MakeQueue(from, control.QueueSpec{})
			r.MakeQueue(to, control.QueueSpec{Limits: c.limits})
			u.post("/v1/queues/"+to+"/messages", "first")
			for range 2 {
				u.post("/v1/queues/"+from+"/messages", "moved", originHeader, to)
			}
			u.do(c.status, "POST", "/v1/queues/"+from+"/redrive?dryRun=1&to="+to, "")
			u.do(c.status, "POST", "/v1/queues/"+from+"/redrive?to="+to, "")
		}
	})
}
