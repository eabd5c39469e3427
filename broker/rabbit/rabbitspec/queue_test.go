package rabbitspec

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
)

func intField(name string, n int64) Argument {
	return Argument{Name: name, Kind: Integer, Text: fmt.Sprint(n), Shown: fmt.Sprint(n)}
}

func textField(name, s string) Argument {
	return Argument{Name: name, Kind: String, Text: s, Shown: strconv.Quote(s)}
}

// wantError also checks that the error fits the reply text of an AMQP exception.
func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) || len("PRECONDITION_FAILED - "+err.Error()) > 255 {
		t.Errorf("got %v, want %q in a short string", err, part)
	}
}

func TestArgumentsAreMapped(t *testing.T) {
	type spec = control.QueueSpec
	type policy = control.DeliveryPolicy
	reject, second := textField("x-overflow", "reject-publish"), control.Duration(time.Second)
	for _, c := range []struct {
		arguments Arguments
		want      spec
	}{
		{Arguments{intField("x-message-ttl", 1000)}, spec{Delivery: policy{TTL: second}}},
		{Arguments{intField("x-message-ttl", 0)}, spec{Delivery: policy{TTLZero: true}}},
		{Arguments{intField("x-consumer-timeout", 1000)}, spec{Delivery: policy{AckTimeout: second}}},
		{Arguments{intField("x-expires", 1000)}, spec{Lifetime: control.Lifetime{Expires: second}}},
		{Arguments{intField("x-delivery-limit", 0)}, spec{Delivery: policy{MaxAttempts: 1}}},
		{Arguments{intField("x-delivery-limit", -1)}, spec{}},
		{Arguments{intField("x-max-length", 7), reject}, spec{Delivery: policy{MaxLength: 7, RejectPublish: true}}},
		{Arguments{intField("x-max-length", 7), reject, intField(GroupConcurrency, 1)}, spec{
			Limits: control.QueueLimits{Messages: 7}, Delivery: policy{GroupConcurrency: 1},
		}},
		{Arguments{textField(Overflow, RejectPublishDLX)}, spec{Delivery: policy{RejectPublishDLX: true}}},
		{Arguments{textField("x-dead-letter-strategy", "at-least-once")}, spec{Delivery: policy{KeepUnroutable: true}}},
		{Arguments{intField("x-max-priority", 0)}, spec{PriorityLevels: 2}},
		{Arguments{textField("x-queue-type", "quorum")}, spec{}},
		{Arguments{reject, intField("x-max-length-bytes", 0)}, spec{
			Delivery: policy{MaxLengthBytesZero: true, RejectPublish: true},
		}},
		{Arguments{intField("x-max-length", 0)}, spec{Delivery: policy{MaxLengthZero: true}}},
		{Arguments{intField("x-max-length-bytes", 9)}, spec{Delivery: policy{MaxLengthBytes: 9}}},
		{Arguments{textField("color", "red"), textField("x-queue-master-locator", "client-local")}, spec{
			IgnoredArguments: "color=red, x-queue-master-locator=client-local",
		}},
		{Arguments{intField("x-quorum-initial-group-size", 5)}, spec{Replicas: 5}},
		{Arguments{textField("x-queue-type", "quorum"), intField("x-max-priority", 255)}, spec{PriorityLevels: 256}},
		{
			Arguments{{Name: "x-single-active-consumer", Kind: Boolean, Text: "true"}},
			spec{Delivery: policy{SingleActiveConsumer: true}},
		},
		{
			Arguments{textField(DeadLetterKey, "dead"), textField(DeadLetterExchange, "")},
			spec{Delivery: policy{DeadLetterQueue: "shop/dead"}},
		},
		{Arguments{textField(DeadLetterExchange, "")}, spec{Delivery: policy{DeadLetterExchange: "shop/amq.default"}}},
		{Arguments{intField("x-quorum-initial-group-size", 2)}, spec{Replicas: 3}},
		{Arguments{textField(DeadLetterExchange, "x")}, spec{Delivery: policy{DeadLetterExchange: "shop/x"}}},
		{
			Arguments{textField(DeadLetterExchange, "x"), textField(DeadLetterKey, "")},
			spec{Delivery: policy{DeadLetterExchange: "shop/x", DeadLetterEmptyKey: true}},
		},
		{
			Arguments{textField(DeadLetterExchange, "x"), textField(DeadLetterKey, "k")},
			spec{Delivery: policy{DeadLetterExchange: "shop/x", DeadLetterRoutingKey: "k"}},
		},
	} {
		c.want.Durability = control.Flushed
		c.want.OmitDeliveryCount = c.arguments[0].Name != DeliveryLimit && c.arguments[0].Text != "quorum"
		if c.want.PriorityLevels == 0 && c.arguments[0].Text != "quorum" {
			c.want.PriorityLevels = 1
		}
		if c.want.Delivery.KeepsDeadLetters() {
			c.want.VirtualHost = "shop"
		}
		q := Queue{Durable: true, Arguments: c.arguments}
		got, err := q.Spec("shop/")
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Fatalf("%v gives %+v, %v; want %+v", c.arguments, got, err, c.want)
		}
		if err := q.Compare("q", new(c.want.WithDefaults()), &got); err != nil {
			t.Errorf("%v differs from its own queue: %v", c.arguments, err)
		}
	}
}

func TestArgumentsAreRefused(t *testing.T) {
	reject := textField("x-overflow", "reject-publish")
	for part, arguments := range map[string]Arguments{
		"the queue is no stream":          {textField("x-max-age", "1D")},
		"only classic or quorum":          {textField("x-queue-type", "mqtt")},
		"drops or refuses":                {textField("x-overflow", "block")},
		"x-max-length is -1":              {intField("x-max-length", -1), reject},
		"x-message-ttl is -1":             {intField("x-message-ttl", -1)},
		"from 0 to 31536000000":           {intField("x-message-ttl", math.MaxInt64)},
		"must be an integer":              {textField("x-expires", strings.Repeat("9", 999))},
		"x-expires is 0":                  {intField("x-expires", 0)},
		"given twice":                     {intField("x-expires", 1), intField("x-expires", 2)},
		"must be a boolean":               {intField("x-single-active-consumer", 1)},
		"it needs x-dead-letter-exchange": {textField(DeadLetterKey, "k")},
		"is 3: it must be a string":       {textField(DeadLetterExchange, "x"), intField(DeadLetterKey, 3)},
		"balances the leaders":            {textField("x-queue-master-locator", "nearest")},
	} {
		_, err := Queue{Arguments: arguments}.Spec("")
		wantError(t, err, part)
	}
}

func TestOnlyStatedArgumentsAreCompared(t *testing.T) {
	have := &control.QueueSpec{
		Replicas: 5, Durability: control.Flushed, Limits: control.QueueLimits{Messages: 9},
		Delivery: control.DeliveryPolicy{TTL: control.Duration(time.Second), MaxAttempts: 3, DeadLetterQueue: "shop/dead"},
	}
	for part, arguments := range map[string]Arguments{
		"":                                  {intField("x-delivery-limit", 2), intField("x-quorum-initial-group-size", 3)},
		"it is 1s, and the declare says 2s": {intField("x-message-ttl", 2000)},
		"it is none":                        {intField("x-expires", 2000)},
		"it is 2, and the declare says 3":   {intField("x-delivery-limit", 3)},
		"'x-dead-letter-exchange'":          {textField(DeadLetterExchange, "x")},
		"'x-dead-letter-routing-key'":       {textField(DeadLetterExchange, ""), textField(DeadLetterKey, "other")},
	} {
		q := Queue{Durable: true, Arguments: arguments}
		want, err := q.Spec("shop/")
		if err != nil {
			t.Fatal(err)
		}
		if err := q.Compare(strings.Repeat("n", 300), have, &want); part != "" {
			wantError(t, err, part)
		} else if err != nil {
			t.Error(err)
		}
	}
}

func TestQueuesOfVersion8MatchTheirDeclares(t *testing.T) {
	reject := textField(Overflow, RejectPublish)
	spec := func(q Queue) *control.QueueSpec {
		s, err := q.Spec("shop/")
		if err != nil {
			t.Fatal(err)
		}
		return &s
	}
	for _, arguments := range []Arguments{
		{reject},
		{reject, intField("x-max-length", 7), intField("x-max-length-bytes", 999), textField(DeadLetterExchange, "x")},
		{intField("x-max-length", 0), intField("x-max-length-bytes", 0), intField("x-message-ttl", 0)},
		{intField("x-max-priority", 3), textField("x-dead-letter-strategy", "at-least-once")},
	} {
		q, old := Queue{Arguments: arguments}, spec(Queue{Arguments: arguments, Version8: true})
		if err := (&control.Mutation{Queue: old}).CheckVersion(8); err != nil {
			t.Errorf("%v: %v", arguments, err)
		}
		if err := q.Compare("q", old, spec(q)); err != nil {
			t.Errorf("%v: %v", arguments, err)
		}
	}
	overflows := []string{dropHead, RejectPublish, RejectPublishDLX}
	with := func(overflow string, version8 bool) Queue {
		return Queue{Arguments: Arguments{intField("x-max-length", 7), textField(Overflow, overflow)}, Version8: version8}
	}
	for _, have := range []Queue{
		with(dropHead, false), with(RejectPublish, false), with(RejectPublishDLX, false), with(RejectPublish, true),
	} {
		for _, overflow := range overflows {
			q := with(overflow, false)
			if err := q.Compare("q", spec(have), spec(q)); (err == nil) != (overflow == have.Arguments[1].Text) {
				t.Errorf("%s for the queue of %+v: %v", overflow, have, err)
			}
		}
	}
}

func TestAcceptedArgumentsMatch(t *testing.T) {
	have := &control.QueueSpec{Durability: control.Written, Delivery: control.DeliveryPolicy{MaxLength: 5}}
	Accept(have, intField("x-expires", 9))
	Accept(have, intField("x-max-length", 100))
	for length, matches := range map[int64]bool{5: true, 100: true, 10: false, 1000: false} {
		q := Queue{Arguments: Arguments{intField("x-max-length", length)}}
		want, _ := q.Spec("")
		if err := q.Compare("q", have, &want); (err == nil) != matches {
			t.Errorf("the length %d: %v", length, err)
		}
	}
}

func TestPrefixOfVirtualHosts(t *testing.T) {
	for vhost, want := range map[string]string{"": "", "/": "", "//": "", "shop": "shop/", "/shop/eu": "shop/eu/"} {
		if got, err := PrefixOf(vhost); got != want || err != nil {
			t.Errorf("%q: got %q, %v, want %q", vhost, got, err, want)
		}
	}
}
