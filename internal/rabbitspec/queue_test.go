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
	return Argument{name, Integer, fmt.Sprint(n), fmt.Sprint(n)}
}

func textField(name, s string) Argument { return Argument{name, String, s, strconv.Quote(s)} }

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
		{Arguments{intField("x-message-ttl", 0)}, spec{Delivery: policy{TTL: second / 1000}}},
		{Arguments{intField("x-consumer-timeout", 1000)}, spec{Delivery: policy{AckTimeout: second}}},
		{Arguments{intField("x-expires", 1000)}, spec{Lifetime: control.Lifetime{Expires: second}}},
		{Arguments{intField("x-delivery-limit", 0)}, spec{Delivery: policy{MaxAttempts: 1}}},
		{Arguments{intField("x-delivery-limit", -1)}, spec{}},
		{Arguments{intField("x-max-length", 7), reject}, spec{Limits: control.QueueLimits{Messages: 7}}},
		{Arguments{reject, intField("x-max-length-bytes", 999)}, spec{Limits: control.QueueLimits{Bytes: 999}}},
		{Arguments{intField("x-max-length", 0)}, spec{Delivery: policy{MaxLength: 1}}},
		{Arguments{intField("x-max-length-bytes", 9)}, spec{Delivery: policy{MaxLengthBytes: 9}}},
		{Arguments{textField("color", "red"), textField("x-queue-master-locator", "client-local")}, spec{
			IgnoredArguments: "color=red, x-queue-master-locator=client-local",
		}},
		{Arguments{intField("x-quorum-initial-group-size", 5)}, spec{Replicas: 5}},
		{Arguments{textField("x-queue-type", "quorum"), intField("x-max-priority", 255)}, spec{
			IgnoredArguments: "x-max-priority=255",
		}},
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
		"there are no streams":            {textField("x-max-age", "1D")},
		"only classic or quorum":          {textField("x-queue-type", "stream")},
		"is no dead letter":               {textField("x-overflow", "reject-publish-dlx")},
		"x-max-length is 0":               {intField("x-max-length", 0), reject},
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

func TestPrefixOfVirtualHosts(t *testing.T) {
	for vhost, want := range map[string]string{"": "", "/": "", "//": "", "shop": "shop/", "/shop/eu": "shop/eu/"} {
		if got, err := PrefixOf(vhost); got != want || err != nil {
			t.Errorf("%q: got %q, %v, want %q", vhost, got, err, want)
		}
	}
}
