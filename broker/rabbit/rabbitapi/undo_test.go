//go:build full

package rabbitapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

const retryPolicy = `PUT policies/%%2F/p {"pattern":"^retry$","definition":{"message-ttl":%d,` +
	`"dead-letter-exchange":"","dead-letter-routing-key":"jobs"}}`

func (a app) ready(queue string) int {
	q, err := a.ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	a.Check(err)
	return q.Messages
}

func TestRetriesReturnAfterAnUndonePolicy(t *testing.T) {
	for name, c := range map[string]struct {
		change  string
		between int // messages that are published meanwhile, and keep their time
	}{
		"deleted":                    {"DELETE policies/%2F/p", 0},
		"mistyped":                   {fmt.Sprintf(retryPolicy, 5_000_000), 0},
		"deleted, with messages":     {"DELETE policies/%2F/p", 2},
		"mistyped, with some others": {fmt.Sprintf(retryPolicy, 5_000_000), 2},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, func(r rig) {
				app := r.connect("root", "/")
				app.fill("jobs", 0, nil)
				r.do(fmt.Sprintf(retryPolicy, 5000))
				app.fill("retry", 3, nil)
				r.do(c.change)
				time.Sleep(time.Second)
				app.publish("retry", c.between)
				r.do(fmt.Sprintf(retryPolicy, 5000))
				time.Sleep(time.Second)
				app.publish("retry", 3)
				time.Sleep(10 * time.Second)
				if jobs, left := app.ready("jobs"), app.ready("retry"); jobs != 6 || left != c.between {
					r.T.Errorf("%d messages have returned and %d are left, want 6 and %d", jobs, left, c.between)
				}
			})
		})
	}
}

// A dead letter of a maximum length that would circle is dropped. Its copies for other queues are not.
func TestMaximumLengthBoundsTheDeadLetterQueueToo(t *testing.T) {
	for _, withArchive := range []bool{false, true} {
		t.Run(fmt.Sprint("archive=", withArchive), func(t *testing.T) {
			run(t, 1, func(r rig) {
				app := r.connect("root", "/")
				r.do(`PUT policies/%2F/p {"pattern":"^q","definition":{"max-length":10,"dead-letter-exchange":"dlx"}}`,
					`PUT exchanges/%2F/dlx {"type":"fanout"}`, `PUT queues/%2F/q.dead {"durable":true}`,
					"POST bindings/%2F/e/dlx/q/q.dead", `PUT queues/%2F/archive {"durable":true}`)
				want := map[string]uint64{"q": 10, "q.dead": 10, "archive": 0}
				if withArchive {
					r.do("POST bindings/%2F/e/dlx/q/archive")
					want["archive"] = 190 + 180
				}
				app.fill("q", 200, nil)
				time.Sleep(time.Minute)
				for name, messages := range want {
					if live := r.Live(name); live.Ready != messages || live.Dead != 0 {
						r.T.Errorf("%s has %d ready and %d dead messages, want %d and 0", name, live.Ready, live.Dead, messages)
					}
				}
			})
		})
	}
}

// settings are those of one queue: its own, and those of the policy for it.
type settings struct {
	own    control.DeliveryPolicy
	policy map[string]any // no policy is stored for an empty one
}

var undoTimes = []time.Duration{3 * time.Second, 20 * time.Second, time.Hour}

// randomSettings returns those of a queue that delays its messages, or of one that keeps them.
func randomSettings(random *rand.Rand, done string) settings {
	s := settings{policy: make(map[string]any)}
	if random.IntN(2) == 0 {
		s.own.DeadLetterQueue = done
	} else {
		s.policy["dead-letter-exchange"] = ""
		s.policy["dead-letter-routing-key"] = done
	}
	switch random.IntN(4) {
	case 0:
	case 1:
		s.own.TTL = control.Duration(undoTimes[random.IntN(2)])
	default:
		s.policy["message-ttl"] = undoTimes[random.IntN(2)].Milliseconds()
	}
	return s
}

// changed returns settings with one random difference.
func (s settings) changed(random *rand.Rand) settings {
	s.policy = maps.Clone(s.policy)
	ttl := undoTimes[random.IntN(len(undoTimes))]
	switch random.IntN(10) {
	case 0, 1:
		clear(s.policy)
	case 2, 3:
		s.policy["message-ttl"] = ttl.Milliseconds()
	case 4:
		delete(s.policy, "message-ttl")
	case 5:
		s.policy["max-length"] = 1 + random.IntN(5)
	case 6:
		s.own.TTL = control.Duration(ttl * time.Duration(random.IntN(2)))
	case 7:
		s.own.DeadLetterQueue = ""
	case 8:
		s.own.MaxAttempts = 1
		s.own.AckTimeout = control.Duration(ttl)
	default:
		s.own.SingleActiveConsumer = true
	}
	return s
}

// set changes the part of a queue's settings that differs, and reports whether the broker has done so.
func (r rig) set(queue string, from, to settings, consent bool) bool {
	ctx, api := r.Ctx, r.Admin(0)
	if consent {
		ctx = adminclient.WithConsent(ctx)
	}
	var err error
	switch {
	case from.own != to.own:
		manifest := adminclient.NewManifest(control.KindQueue, queue, control.QueueSpec{Delivery: to.own})
		_, err = api.Apply(ctx, manifest, adminclient.ChangeOptions{})
	case maps.Equal(from.policy, to.policy):
	case len(to.policy) == 0:
		_, err = api.Delete(ctx, control.KindDefinition, queue, adminclient.DeleteOptions{})
	default:
		value := jsonOf(map[string]any{"pattern": "^" + queue + "$", "apply-to": "queues", "definition": to.policy})
		spec := control.DefinitionSpec{Type: "policy", VirtualHost: "/", Name: queue, Value: value}
		_, err = api.Apply(ctx, adminclient.NewManifest(control.KindDefinition, queue, spec), adminclient.ChangeOptions{})
	}
	harms := adminclient.HarmsOf(err)
	if harms == nil {
		r.Check(err)
	} else if !slices.ContainsFunc(harms, func(h status.Harm) bool { return h.Kind != "policy" }) {
		return r.set(queue, from, to, true) // that consent is only for later messages
	}
	time.Sleep(100 * time.Millisecond)
	return err == nil
}

func jsonOf(value map[string]any) string {
	text, _ := json.Marshal(value)
	return string(text)
}

// ends empties a queue and its dead-letter queue, and returns where each message was.
func (a app) ends(queue string) map[int]string {
	ends := make(map[int]string)
	for _, suffix := range []string{"", ".done"} {
		if dead := a.Live(queue + suffix).Dead; dead != 0 {
			a.T.Errorf("%d dead messages stay in %s%s", dead, queue, suffix)
		}
		for {
			d, ok, err := a.ch.Get(queue+suffix, true)
			if a.Check(err); !ok {
				break
			}
			n, _ := strconv.Atoi(string(d.Body))
			ends[n] += "queue" + suffix
		}
	}
	return ends
}

// Two queues get the same messages, and the settings of one are changed and set back. Each message that was published
// under the first settings ends in both alike, unless it was present during a change that needed consent.
func TestUndoneChangesCostNoMessage(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	for _, seed := range testseed.Range(t, 160) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, 1, func(r rig) { changeAndUndo(r, seed) })
		})
	}
}

func changeAndUndo(r rig, seed uint64) {
	app, random := r.connect("root", "/"), rand.New(rand.NewPCG(seed, 1))
	var first settings
	for _, queue := range []string{"steady", "changed"} {
		first = randomSettings(rand.New(rand.NewPCG(seed, 0)), queue+".done")
		r.applyManifest(control.KindQueue, queue+".done", control.QueueSpec{})
		r.applyManifest(control.KindQueue, queue, control.QueueSpec{Delivery: first.own})
		r.set(queue, settings{own: first.own}, first, true)
	}
	var compared []bool // by message
	flow := func(underFirst bool) {
		for range random.IntN(4) {
			m := amqp091.Publishing{Body: []byte(strconv.Itoa(len(compared))), Priority: uint8(random.IntN(2))}
			for _, queue := range []string{"steady", "changed"} {
				confirm, err := app.ch.PublishWithDeferredConfirm("", queue, true, false, m)
				if r.Check(err); !confirm.Wait() {
					r.T.Fatal("a publish was refused")
				}
			}
			compared = append(compared, underFirst)
			time.Sleep(time.Duration(random.IntN(3)) * time.Second)
		}
		time.Sleep(time.Duration(random.IntN(2)*random.IntN(30)) * time.Second)
	}
	for range 6 {
		flow(true)
		other := first.changed(random)
		r.T.Logf("after %d messages: from %+v to %+v", len(compared), first, other)
		if !r.set("changed", first, other, false) {
			if random.IntN(3) > 0 {
				continue
			}
			r.set("changed", first, other, true)
			clear(compared)
		}
		flow(false)
		if !r.set("changed", other, first, false) {
			r.set("changed", other, first, true) // it only gives the messages their first settings again
		}
	}
	flow(true)
	time.Sleep(time.Minute)
	want, got := app.ends("steady"), app.ends("changed")
	for n, compare := range compared {
		if compare && (got[n] != want[n] || want[n] == "") {
			r.T.Errorf("message %d is in %q, and without the changes in %q", n, got[n], want[n])
		}
	}
}

func TestPolicyThatEndsAKeptBacklogNeedsConsent(t *testing.T) {
	run(t, 1, func(r rig) {
		app, none := r.connect("root", "/"), settings{}
		short := settings{policy: map[string]any{"message-ttl": 4000}}
		app.fill("q", 0, nil)
		r.set("q", none, short, true)
		app.publish("q", 3)
		r.set("q", short, none, true)
		time.Sleep(time.Minute)
		spec := control.DefinitionSpec{
			Type: "policy", VirtualHost: "/", Name: "q", Value: `{"pattern":"^q$","definition":{"message-ttl":4000}}`,
		}
		_, err := r.Admin(0).Apply(r.Ctx, adminclient.NewManifest(control.KindDefinition, "q", spec),
			adminclient.ChangeOptions{})
		if harms := fmt.Sprint(adminclient.HarmsOf(err)); !strings.Contains(harms, "will delete up to 3") {
			r.T.Errorf("the harms are %s", harms)
		}
	})
}

func TestDeletedPolicyLeavesNoMessageToAShorterDefault(t *testing.T) {
	run(t, 1, func(r rig) {
		const policy = `PUT policies/%2F/p {"pattern":"^q$","definition":{"message-ttl":3600000}}`
		r.applyDefaults("*", control.DeliveryPolicy{TTL: control.Duration(3 * time.Second)})
		r.do(policy)
		app := r.connect("root", "/")
		app.fill("q", 5, nil)
		time.Sleep(10 * time.Second)
		r.do("DELETE policies/%2F/p")
		time.Sleep(time.Second)
		app.publish("q", 2)
		time.Sleep(10 * time.Second)
		r.do(policy)
		if n := app.ready("q"); n != 5 {
			r.T.Errorf("%d messages are left, want the first 5", n)
		}
	})
}

func TestEndOfAPolicyLeavesNoMessageToABoundOfTheDefaults(t *testing.T) {
	const put, remove = `PUT policies/%2F/p {"pattern":"^q$","definition":`, "DELETE policies/%2F/p"
	length := control.DefaultValues{Delivery: control.DeliveryPolicy{MaxLength: 5}}
	for name, c := range map[string]struct {
		defaults   control.DefaultValues
		high, same string // keys of the policy
	}{
		"length":   {length, `"max-length":100`, `"max-length":5`},
		"overflow": {length, `"max-length":100,"overflow":"reject-publish"`, `"max-length":5`},
		"bytes": {
			control.DefaultValues{Delivery: control.DeliveryPolicy{MaxLengthBytes: 5}},
			`"max-length-bytes":100000`, `"max-length-bytes":5`,
		},
		"attempts": {
			control.DefaultValues{Delivery: control.DeliveryPolicy{MaxAttempts: 2}},
			`"delivery-limit":100`, `"delivery-limit":1`,
		},
		"history": {
			control.DefaultValues{History: control.HistoryLimits{Age: control.Duration(time.Hour)}},
			`"max-age":"7D"`, `"max-age":"1h"`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, func(r rig) {
				spec, kind := control.QueueDefaultsSpec{Match: "*", Queue: c.defaults}, "quorum"
				if name == "history" {
					spec, kind = control.QueueDefaultsSpec{Match: "*", Stream: c.defaults}, "stream"
				}
				r.applyManifest(control.KindQueueDefaults, "d", spec)
				app, high := r.connect("root", "/"), put+"{"+c.high+"}}"
				r.do(high, `PUT queues/%2F/q {"durable":true,"arguments":{"x-queue-type":"`+kind+`"}}`)
				r.do(remove, high) // the queue is empty
				app.publish("q", 20)
				if name == "attempts" {
					d, _, err := app.ch.Get("q", false)
					r.Check(err)
					r.Check(d.Reject(true))
				}
				time.Sleep(time.Second)
				r.unchanged(func() {
					for _, line := range []string{
						remove, put + `{"queue-leader-locator":"balanced"}}`, strings.Replace(high, "^q$", "^other$", 1),
						`PUT policies/%2F/above {"pattern":"q","priority":9,"definition":{"queue-leader-locator":"balanced"}}`,
					} {
						r.ask("root", line).has(400, "its defaults", "which ask for consent")
					}
				})
				r.do(put+"{"+c.same+"}}", remove)
			})
		})
	}
}

// RabbitMQ drops these messages too.
func TestEndOfAPolicyLeavesMessagesToALowerPolicy(t *testing.T) {
	run(t, 1, func(r rig) {
		r.applyDefaults("*", control.DeliveryPolicy{MaxLength: 5})
		r.do(`PUT policies/%2F/low {"pattern":"q","definition":{"max-length":10}}`,
			`PUT policies/%2F/high {"pattern":"q","priority":1,"definition":{"max-length":100}}`)
		app := r.connect("root", "/")
		app.fill("q", 20, nil)
		r.do("DELETE policies/%2F/high")
		if n := app.ready("q"); n != 10 {
			r.T.Errorf("%d messages are left, want 10", n)
		}
	})
}
