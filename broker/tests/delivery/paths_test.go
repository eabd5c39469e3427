//go:build full

package delivery_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// applyQueue applies a spec as a user, and waits until it is in effect.
func applyQueue(u *rig.HTTPUser, status int, name, spec string) {
	u.R.T.Helper()
	u.Do(status, "PUT", "/v1/queues/"+name, `{"spec":`+spec+`}`)
	u.R.Until("the spec is in effect", func() bool {
		q := u.R.Queue(name)
		return q.Metadata.UID != 0 && q.Status.ObservedGeneration == q.Metadata.Generation
	})
}

// killMessage publishes a message that is dead at once.
func killMessage(u *rig.HTTPUser, queue, body string) {
	u.R.T.Helper()
	u.Post("/v1/queues/"+queue+"/messages?ttl=1ms", body)
}

func awaitDeadLettered(r *rig.HTTP, queue string, n uint64) {
	r.T.Helper()
	r.AwaitLive(queue, fmt.Sprint(n, " dead letters"), func(l status.Live) bool { return l.DeadLettered == n })
}

const originHeader = "Weida-Header-" + wire.HeaderOriginQueue

// A redrive follows the origin that a node or an admin wrote, and no other.
func TestRedriveDistrustsAClientsOrigin(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("salaries", rig.DyingTo("q", control.QueueSpec{}))
		killMessage(r.Keyless(0), "salaries", "dead")
		awaitDeadLettered(r, "salaries", 1)
		r.AddClient("app", control.ClientSpec{Publish: []string{"q"}}, "a")
		r.AddClient("ops", control.ClientSpec{Role: control.AdminRole}, "b")
		app, ops := r.Bearer(0, rig.TokenOf("a")), r.Bearer(0, rig.TokenOf("b"))
		app.Post(rig.OnQ, "client", originHeader, "salaries")
		ops.Post(rig.OnQ, "admin", originHeader, "salaries")
		r.AddClient("ops", control.ClientSpec{Publish: []string{"q"}}, "b") // its pooled producer stays open
		ops.Post(rig.OnQ, "demoted", originHeader, "salaries")
		r.Restart(0)
		r.AwaitLive("salaries", "a leader", func(status.Live) bool { return true })

		answer := r.Keyless(0).Do(http.StatusOK, "POST", "/v1/queues/q/redrive", "")
		r.WantBodies("salaries", "dead admin")
		r.WantBodies("q", "client demoted")
		if !strings.Contains(answer, "untrusted-origin") {
			t.Error(answer)
		}
		r.Keyless(0).Do(http.StatusOK, "POST", "/v1/queues/q/redrive?to=salaries", "")
		r.WantBodies("q", "")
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
			r := rig.NewHTTP(t, 1)
			r.AddClient("app", control.ClientSpec{Publish: both, Consume: own, Admin: own}, "a")
			app := r.Bearer(0, rig.TokenOf("a"))
			const policy = `{"delivery":{"deadLetterQueue":"q"}}`
			app.Do(http.StatusForbidden, "POST", "/v1/queues?setBy=", `{"metadata":{"name":"own"},"spec":`+policy+`}`)
			applyQueue(app, http.StatusCreated, "own", policy)
			killMessage(app, "own", "allowed")
			awaitDeadLettered(r, "own", 1)

			r.SetClient("app", "app", spec)
			r.Restart(0)
			r.AwaitLive("own", "a leader", func(status.Live) bool { return true })
			killMessage(r.Keyless(0), "own", "late")
			r.AwaitLive("own", "it waits or is moved", func(l status.Live) bool {
				return strings.Contains(l.DeadLetterTrouble, "client app, which "+trouble) || l.DeadLettered == 2
			})
			r.WantBodies("q", "allowed")

			applyQueue(r.Keyless(0), http.StatusOK, "own", policy)
			awaitDeadLettered(r, "own", 2)
		})
	}
}

// A redrive consists of requests, and each checks the permissions anew.
func TestRedriveEndsWithThePermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("jobs", rig.DyingTo("q", control.QueueSpec{}))
		killMessage(r.Keyless(0), "jobs", "a")
		killMessage(r.Keyless(0), "jobs", "b")
		awaitDeadLettered(r, "jobs", 2)
		q, jobs, app := []string{"q"}, []string{"jobs"}, r.Bearer(0, rig.TokenOf("a"))
		r.AddClient("app", control.ClientSpec{Admin: q, Consume: q, Publish: jobs}, "a")
		app.Do(http.StatusOK, "POST", "/v1/queues/q/redrive?count=1", "")
		const rest = "/v1/queues/q/redrive?start=1&end=2"
		r.AddClient("app", control.ClientSpec{Admin: q, Publish: jobs}, "a")
		app.Do(http.StatusForbidden, "POST", rest, "")
		r.AddClient("app", control.ClientSpec{Admin: q, Consume: q}, "a")
		app.Do(http.StatusForbidden, "POST", rest+"&to=jobs", "")
		app.Do(http.StatusOK, "POST", rest, "")
		r.WantBodies("jobs", "a")
	})
}

// Dead letters that are too large or damaged stay in their queue, which reports them. The later ones arrive.
func TestUnfitDeadLettersBlockNoOthers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		r.MakeQueue("jobs", rig.DyingTo("failed", control.QueueSpec{}))
		for _, body := range []string{
			strings.Repeat("x", 3<<20), "a", "<small damage>", strings.Repeat("y", 3<<19) + "<large damage>", "b",
		} {
			killMessage(u, "jobs", body)
		}
		r.AwaitLive("jobs", "all are dead", func(l status.Live) bool { return l.Dead == 5 })
		r.Restart(0)
		r.AwaitLive("jobs", "a leader", func(status.Live) bool { return true })
		r.Flip(0, "<small damage>")
		r.Flip(0, "<large damage>")
		r.MakeQueue("failed", control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 2 << 20}})
		awaitDeadLettered(r, "jobs", 2)
		killMessage(r.Keyless(0), "jobs", "c")
		r.AwaitLive("jobs", "three wait", func(l status.Live) bool {
			return l.DeadLettered == 3 && l.Dead == 3 && strings.Contains(l.DeadLetterTrouble, "offset 0 is too large")
		})
		r.WantBodies("failed", "a b c")
		r.MakeQueue("failed", control.QueueSpec{})
		r.AwaitLive("jobs", "two wait", func(l status.Live) bool {
			return l.DeadLettered == 4 && l.Dead == 2 && strings.Contains(l.DeadLetterTrouble, "offset 2 cannot be read")
		})
	})
}

// A message that a redrive moves keeps its headers and its own time to live. A dead letter has none of its own.
func TestRedriveKeepsTheTimeToLive(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		r.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{
			DeadLetterQueue: "q", TTL: control.Duration(time.Hour),
		}})
		r.MakeQueue("other", control.QueueSpec{})
		killMessage(u, "jobs", "dead")
		awaitDeadLettered(r, "jobs", 1)
		u.Post("/v1/queues/jobs/messages?ttl=24h", "own", "Weida-Header-k", "v")
		u.Post("/v1/queues/jobs/messages", "the queue's")
		u.Do(http.StatusOK, "POST", "/v1/queues/jobs/redrive?to=other", "")
		u.Do(http.StatusOK, "POST", "/v1/queues/q/redrive?to=other", "")
		got := u.Get("/v1/queues/other/messages").Messages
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
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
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
			u.Post("/v1/queues/"+to+"/messages", "first")
			for range 2 {
				u.Post("/v1/queues/"+from+"/messages", "moved", originHeader, to)
			}
			u.Do(c.status, "POST", "/v1/queues/"+from+"/redrive?dryRun=1&to="+to, "")
			u.Do(c.status, "POST", "/v1/queues/"+from+"/redrive?to="+to, "")
		}
	})
}
