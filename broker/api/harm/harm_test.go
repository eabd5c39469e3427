package harm

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/routing"
)

func (c *testCluster) facts() Facts {
	return Facts{
		State: c.state, Live: func(*control.Queue) *status.Live { return c.live },
		Sees: func(end routing.End) bool { return end.Name != "secret" },
	}
}

// wantHarms checks that a verdict has exactly one harm for each text, in order.
func wantHarms(t *testing.T, v Verdict, texts ...string) {
	t.Helper()
	if len(v.Harms) != len(texts) {
		t.Fatalf("the harms are %q, want %q", v.Harms, texts)
	}
	for i, text := range texts {
		if !strings.Contains(v.Harms[i].Text, text) {
			t.Errorf("harm %d is %q, want %q", i, v.Harms[i].Text, text)
		}
	}
}

func TestLimitsHarmOnlyTheMessagesThatTheyReach(t *testing.T) {
	busy := &status.Live{Ready: 50, Unsettled: 10, Bytes: 600, OldestAgeSeconds: 60}
	failing, empty := &status.Live{Ready: 60, Released: 1}, new(status.Live)
	for _, x := range []struct {
		before, after string
		live          *status.Live
		want          []string
	}{
		{``, `"ttl":"1s"`, busy, []string{"will delete up to 60 messages"}},
		{``, `"ttl":"1h","deadLetterQueue":"d"`, busy, []string{"may dead-letter up to 60 messages"}},
		{`"ttl":"1h"`, `"ttlZero":true`, busy, []string{"ttl of 0 may delete"}},
		{``, `"ttl":"1s"`, nil, []string{"gives no count"}},
		{``, `"ttl":"1s"`, empty, nil},
		{`"ttl":"1s"`, `"ttl":"1h"`, busy, nil},
		{``, `"maxLength":5`, busy, []string{"will delete 45 messages"}},
		{``, `"maxLengthZero":true`, busy, []string{"will delete 50 messages"}},
		{``, `"maxLength":59`, busy, []string{"may delete up to 1 message when"}},
		{``, `"maxLength":60`, busy, nil},
		{``, `"maxLength":5,"rejectPublish":true`, busy, nil},
		{`"maxLength":5,"rejectPublish":true`, `"maxLength":5`, busy, []string{"will delete 45", "without rejectPublish"}},
		{`"maxLength":5,"rejectPublish":true`, `"maxLength":5`, empty, []string{"without rejectPublish"}},
		{``, `"maxLengthBytes":599`, busy, []string{"maxLengthBytes of 599 may delete"}},
		{``, `"maxLengthBytes":600`, busy, nil},
		{`"maxAttempts":9`, `"maxAttempts":2`, failing, []string{"maxAttempts of 2 may delete"}},
		{``, `"maxAttempts":2`, busy, nil},
		{`"deadLetterQueue":"d"`, ``, busy, []string{"dead-letter route may delete"}},
		{`"deadLetterQueue":"d"`, ``, empty, []string{"dead-letter route will delete each later"}},
	} {
		t.Run(x.before+" to "+x.after, func(t *testing.T) {
			c := newTestCluster(t)
			c.live = x.live
			c.apply(control.KindQueue, "q", delivery(x.before))
			wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", delivery(x.after))), x.want...)
		})
	}
}

func TestPolicyIsJudgedByItsEffects(t *testing.T) {
	policy := func(definition string) string {
		value := strconv.Quote(`{"pattern":"^q","definition":{` + definition + `}}`)
		return `{"type":"policy","virtualHost":"/","name":"p","value":` + value + `}`
	}
	c := newTestCluster(t)
	c.apply(control.KindQueue, "q", `{}`)
	c.apply(control.KindQueue, "other", `{}`)
	c.apply(control.KindExchange, "q", `{}`)
	wantHarms(t, c.judge(c.mutation(control.KindDefinition, "p", policy(`"max-length":5`))), "queue/q: a maxLength of 5",
		"queue/q: its later messages get the maxLength 5")
	c.apply(control.KindDefinition, "p", policy(`"dead-letter-exchange":"x","alternate-exchange":"x"`))
	wantHarms(t, Judge(Change{Mutation: &control.Mutation{Verb: control.Delete, Kind: control.KindDefinition, Name: "p"}},
		c.facts()), "queue/q: the end of its dead-letter route", "exchange/q: without alternateExchange")
}

func TestPolicyNamesTheEmptyQueuesThatItLimits(t *testing.T) {
	policy := func(definition string) string {
		value := strconv.Quote(`{"pattern":".*","definition":{` + definition + `}}`)
		return `{"type":"policy","virtualHost":"/","name":"p","value":` + value + `}`
	}
	retries := func(of string, first, longest int) string {
		return fmt.Sprintf(`"delayed-retry-type":%q,"delayed-retry-min":%d,"delayed-retry-max":%d`, of, first, longest)
	}
	for _, x := range [][3]string{ // the definitions before and after, and the harm
		{`"ha-mode":"all"`, `"message-ttl":5`, "the ttl 5ms"},
		{`"ha-mode":"all"`, `"max-length-bytes":5,"overflow":"reject-publish"`, "the maxLengthBytes 5"},
		{`"ha-mode":"all"`, `"expires":1000`, "the lifetime.expires 1s"},
		{`"max-length":5`, `"max-length":5,"overflow":"reject-publish"`, "a refusal"},
		{`"delivery-limit":5`, `"delivery-limit":1`, "the maxAttempts 2"},
		{`"dead-letter-exchange":"x"`, `"dead-letter-exchange":"y"`, `the dead-letter route "y"`},
		{`"message-ttl":5`, `"dead-letter-exchange":"x"`, `the dead-letter route "x"`},
		{`"ha-mode":"all"`, retries("all", 1000, 1000), "a retry delay of up to 1s"},
		{retries("failed", 1000, 5000), retries("failed", 2000, 5000), "a retry delay of up to 5s"},
		{retries("failed", 1000, 5000), retries("failed", 1000, 6000), "a retry delay of up to 6s"},
		{retries("failed", 1000, 5000), retries("all", 1000, 5000), "a retry delay of up to 5s"},
		{retries("all", 1000, 5000), retries("failed", 500, 4000)},
		{`"message-ttl":5`, `"message-ttl":6`},
		{`"message-ttl":5,"dead-letter-exchange":"x"`, `"dead-letter-exchange":"x"`},
	} {
		c := newTestCluster(t)
		c.live = new(status.Live)
		c.apply(control.KindQueue, "q", `{}`)
		c.apply(control.KindDefinition, "p", policy(x[0]))
		if v := c.judge(c.mutation(control.KindDefinition, "p", policy(x[1]))); x[2] == "" {
			wantHarms(t, v)
		} else {
			wantHarms(t, v, "queue/q: its later messages get "+x[2])
		}
	}
}

func TestQueueTakesItsBindingsUnlessOthersRelyOnThem(t *testing.T) {
	c := newTestCluster(t)
	c.live = new(status.Live)
	c.apply(control.KindQueue, "q", `{}`)
	c.apply(control.KindExchange, "x", `{}`)
	c.bind("x", "", control.Binding{Queue: "q"})
	wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", "")))
	wantHarms(t, c.judge(c.mutation(control.KindExchange, "x", "")), "exchange/x -> queue/q")
	c.apply(control.KindQueue, "source", delivery(`"deadLetterExchange":"x"`))
	wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", "")), "exchange/x -> queue/q")
}

func TestDeletionFollowsRoutes(t *testing.T) {
	c := newTestCluster(t)
	c.live = new(status.Live)
	c.apply(control.KindQueue, "q", `{}`)
	wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", "")))

	c.apply(control.KindQueue, "source", delivery(`"deadLetterQueue":"q"`))
	c.apply(control.KindQueue, "secret", delivery(`"deadLetterQueue":"q"`))
	c.apply(control.KindExchange, "auto", `{"autoDelete":true}`)
	c.apply(control.KindExchange, "front", `{}`)
	c.bind("auto", "", control.Binding{Queue: "q"})
	c.bind("front", "", control.Binding{Exchange: "auto"})
	wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", "")), "queue/source loses its dead-letter queue",
		"1 queue or exchange that you may not see", "exchange/front -> exchange/auto")

	unbind := func(exchange string, b control.Binding) Verdict {
		return Judge(Change{Unbind: &control.Bind{Exchange: exchange, Bindings: []control.Binding{b}}}, c.facts())
	}
	wantHarms(t, unbind("front", control.Binding{Exchange: "auto"}))
	wantHarms(t, unbind("auto", control.Binding{Queue: "q"}), "exchange/front -> exchange/auto")
}

func TestFirstLifetimeIsJudgedAsADeletion(t *testing.T) {
	const expires, autoDelete = `{"lifetime":{"expires":"1h"}}`, `{"lifetime":{"autoDelete":true}}`
	c := newTestCluster(t)
	c.live = new(status.Live)
	c.apply(control.KindQueue, "q", `{}`)
	wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", expires)))
	c.apply(control.KindQueue, "source", delivery(`"deadLetterQueue":"q"`))
	c.apply(control.KindExchange, "x", `{}`)
	c.bind("x", "", control.Binding{Queue: "q"})
	for _, spec := range []string{expires, autoDelete} {
		wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", spec)),
			"once it is unused, it is deleted: queue/source loses its dead-letter queue")
	}
	c.apply(control.KindQueue, "q", expires)
	wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", `{"lifetime":{"autoDelete":true,"expires":"1m"}}`)))
}

func TestDeletedLoginsStayDeleted(t *testing.T) {
	const issuer = `{"url":"https://id.example","audience":"a","rules":[{"claims":{"sub":"s"},"client":"people"}]}`
	c := newTestCluster(t)
	c.apply(control.KindClient, "people", `{}`)
	c.apply(control.KindClient, "people", "")
	wantHarms(t, c.judge(c.mutation(control.KindClient, "people", `{}`)))
	c.apply(control.KindIssuer, "sso", issuer)
	wantHarms(t, c.judge(c.mutation(control.KindClient, "people", `{}`)), "through an issuer")
	c.apply(control.KindIssuer, "sso", "")
	wantHarms(t, c.judge(c.mutation(control.KindIssuer, "sso", issuer)), "its tokens would work again")
	c.apply(control.KindIssuer, "sso", issuer)
	wantHarms(t, c.judge(c.mutation(control.KindIssuer, "sso", issuer)))
}

func TestTransfersAndReturns(t *testing.T) {
	into := func(spec control.QueueSpec) Verdict {
		return Judge(Change{Transfer: &Transfer{Target: &control.Queue{Spec: spec}, Source: control.Flushed}}, Facts{})
	}
	deletes, keeps := control.DeliveryPolicy{MaxAttempts: 3}, control.DeliveryPolicy{MaxAttempts: 3, DeadLetterQueue: "d"}
	wantHarms(t, into(control.QueueSpec{Delivery: deletes}), "maxAttempts")
	wantHarms(t, into(control.QueueSpec{Delivery: keeps}))
	wantHarms(t, into(control.QueueSpec{Durability: control.Written}), "power cut")
	weaker := &Transfer{Target: &control.Queue{Spec: control.QueueSpec{Replicas: 1}}, Replicas: 3}
	wantHarms(t, Judge(Change{Transfer: weaker}, Facts{}), "from 3 to 1")
	back := func(r Return) Verdict { return Judge(Change{Return: &r}, Facts{}) }
	wantHarms(t, back(Return{Policy: deletes, Count: 2, UsesAttempt: true}), "up to 2 messages")
	wantHarms(t, back(Return{Policy: deletes, Count: 2}))
	wantHarms(t, back(Return{Policy: keeps, Count: 2, UsesAttempt: true}))
}

func TestAllowDropsCoversOnlyALackOfRoom(t *testing.T) {
	into := func(p control.DeliveryPolicy) Verdict {
		target := &control.Queue{Spec: control.QueueSpec{Delivery: p}}
		return Judge(Change{Transfer: &Transfer{Target: target, AllowDrops: true}}, Facts{})
	}
	wantHarms(t, into(control.DeliveryPolicy{TTLZero: true}), "has a ttl")
	wantHarms(t, into(control.DeliveryPolicy{TTLZero: true, DeadLetterQueue: "d"}))
	wantHarms(t, into(control.DeliveryPolicy{MaxLength: 1}))
}

func TestLimitsHarmMessagesThatWaitElsewhere(t *testing.T) {
	for name, route := range map[string]string{
		"queue": `"deadLetterQueue":"d"`, "exchange": `"deadLetterExchange":"front"`,
		"default exchange": `"deadLetterExchange":"amq.default","deadLetterRoutingKey":"d"`,
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			c.live = &status.Live{Dead: 15}
			limit := func(fields string) Verdict { return c.judge(c.mutation(control.KindQueue, "d", delivery(fields))) }
			c.apply(control.KindQueue, "source", delivery(route))
			if name != "exchange" {
				wantHarms(t, limit(`"maxLength":5`), "up to 15 messages")
			}
			c.apply(control.KindQueue, "d", `{}`)
			c.apply(control.KindExchange, "front", `{"alternateExchange":"back"}`)
			c.apply(control.KindExchange, "back", `{}`)
			c.bind("back", "", control.Binding{Queue: "d"})
			wantHarms(t, limit(`"maxLength":5`), "up to 15 messages")
			wantHarms(t, limit(`"maxLength":30`))
			wantHarms(t, limit(`"maxLength":5,"rejectPublish":true`))
		})
	}
}

func TestDelayedMessagesNeedTheirRoute(t *testing.T) {
	c := newTestCluster(t)
	c.live = &status.Live{Delayed: 20}
	c.apply(control.KindExchange, "later", `{"delayed":true}`)
	c.apply(control.KindQueue, routing.DelayQueue("later"), `{"delays":true,"delivery":{"deadLetterExchange":"later"}}`)
	c.apply(control.KindQueue, "q", `{}`)
	c.bind("later", "", control.Binding{Queue: "q", Key: "a"}, control.Binding{Queue: "q", Key: "b"})
	wantHarms(t, c.judge(c.mutation(control.KindQueue, "q", delivery(`"maxLength":25`))), "up to 20 messages")
	unbind := &control.Bind{Exchange: "later", Bindings: []control.Binding{{Queue: "q", Key: "a"}}}
	wantHarms(t, Judge(Change{Unbind: unbind}, c.facts()), "it has 20 messages")
	unbind.Bindings = append(unbind.Bindings, control.Binding{Queue: "q", Key: "b"})
	wantHarms(t, Judge(Change{Unbind: unbind}, c.facts()), "it has 20 messages")
	c.apply(control.KindExchange, "later", `{"delayed":true,"alternateExchange":"rest"}`)
	wantHarms(t, Judge(Change{Unbind: unbind}, c.facts()))
}
