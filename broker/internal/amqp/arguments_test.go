package amqp

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
)

func intField(name string, n int64) frame.Field { return frame.Field{Name: name, Value: frame.Int(n)} }

func textField(name, s string) frame.Field { return frame.Field{Name: name, Value: frame.String(s)} }

func durableRequest(arguments ...frame.Field) (*queueRequest, error) {
	return newQueueRequest(&frame.QueueDeclare{Durable: true, Arguments: arguments}, "shop/")
}

func wantChannelError(t *testing.T, err error, code frame.Code, part string) {
	t.Helper()
	e, ok := errors.AsType[*frame.Error](err)
	if !ok || e.Code != code || e.Connection || !strings.Contains(e.Reason, part) ||
		len(e.Error()) > frame.MaxShortString {
		t.Errorf("got %v, want the channel exception %v with %q in a short string", err, code, part)
	}
}

func TestArgumentsAreMapped(t *testing.T) {
	type spec = control.QueueSpec
	type policy = control.DeliveryPolicy
	reject, second := textField("x-overflow", "reject-publish"), control.Duration(time.Second)
	for _, c := range []struct {
		arguments frame.Table
		want      spec
	}{
		{frame.Table{intField("x-message-ttl", 1000)}, spec{Delivery: policy{TTL: second}}},
		{frame.Table{{Name: "x-message-ttl", Value: frame.Int32(0)}}, spec{Delivery: policy{TTL: second / 1000}}},
		{frame.Table{intField("x-consumer-timeout", 1000)}, spec{Delivery: policy{AckTimeout: second}}},
		{frame.Table{intField("x-expires", 1000)}, spec{Lifetime: control.Lifetime{Expires: second}}},
		{frame.Table{intField("x-delivery-limit", 0)}, spec{Delivery: policy{MaxAttempts: 1}}},
		{frame.Table{intField("x-delivery-limit", -1)}, spec{}},
		{frame.Table{intField("x-max-length", 7), reject}, spec{Limits: control.QueueLimits{Messages: 7}}},
		{frame.Table{reject, intField("x-max-length-bytes", 999)}, spec{Limits: control.QueueLimits{Bytes: 999}}},
		{frame.Table{intField("x-max-length", 0)}, spec{Delivery: policy{MaxLength: 1}}},
		{frame.Table{intField("x-max-length-bytes", 9)}, spec{Delivery: policy{MaxLengthBytes: 9}}},
		{frame.Table{textField("color", "red"), textField("x-queue-master-locator", "client-local")}, spec{}},
		{frame.Table{intField("x-quorum-initial-group-size", 5)}, spec{Replicas: 5}},
		{frame.Table{textField("x-queue-type", "quorum"), intField("x-max-priority", 255)}, spec{}},
		{
			frame.Table{{Name: "x-single-active-consumer", Value: frame.Bool(true)}},
			spec{Delivery: policy{SingleActiveConsumer: true}},
		},
		{
			frame.Table{textField(argDeadLetterKey, "dead"), textField(argDeadLetterExchange, "")},
			spec{Delivery: policy{DeadLetterQueue: "shop/dead"}},
		},
		{frame.Table{textField(argDeadLetterExchange, "")}, spec{Delivery: policy{DeadLetterExchange: "shop/amq.default"}}},
		{frame.Table{intField("x-quorum-initial-group-size", 2)}, spec{Replicas: 3}},
		{frame.Table{textField(argDeadLetterExchange, "x")}, spec{Delivery: policy{DeadLetterExchange: "shop/x"}}},
		{
			frame.Table{textField(argDeadLetterExchange, "x"), textField(argDeadLetterKey, "")},
			spec{Delivery: policy{DeadLetterExchange: "shop/x", DeadLetterEmptyKey: true}},
		},
		{
			frame.Table{textField(argDeadLetterExchange, "x"), textField(argDeadLetterKey, "k")},
			spec{Delivery: policy{DeadLetterExchange: "shop/x", DeadLetterRoutingKey: "k"}},
		},
	} {
		c.want.Durability = control.Flushed
		r, err := durableRequest(c.arguments...)
		if err != nil || !reflect.DeepEqual(r.spec, c.want) {
			t.Fatalf("%v gives %+v, %v; want %+v", c.arguments, r, err, c.want)
		}
		if err := r.compare(&control.Queue{Spec: c.want.WithDefaults()}); err != nil {
			t.Errorf("%v differs from its own queue: %v", c.arguments, err)
		}
	}
}

func TestArgumentsAreRefused(t *testing.T) {
	reject := textField("x-overflow", "reject-publish")
	for part, arguments := range map[string]frame.Table{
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
		"it needs x-dead-letter-exchange": {textField(argDeadLetterKey, "k")},
		"is 3: it must be a string":       {textField(argDeadLetterExchange, "x"), intField(argDeadLetterKey, 3)},
		"balances the leaders":            {textField("x-queue-master-locator", "nearest")},
	} {
		_, err := durableRequest(arguments...)
		wantChannelError(t, err, frame.PreconditionFailed, part)
	}
}

func TestOnlyStatedArgumentsAreCompared(t *testing.T) {
	q := &control.Queue{Metadata: control.Metadata{Name: strings.Repeat("n", 300)}, Spec: control.QueueSpec{
		Replicas: 5, Durability: control.Flushed, Limits: control.QueueLimits{Messages: 9},
		Delivery: control.DeliveryPolicy{TTL: control.Duration(time.Second), MaxAttempts: 3, DeadLetterQueue: "shop/dead"},
	}}
	for part, arguments := range map[string]frame.Table{
		"":                                  {intField("x-delivery-limit", 2), intField("x-quorum-initial-group-size", 3)},
		"it is 1s, and the declare says 2s": {intField("x-message-ttl", 2000)},
		"it is none":                        {intField("x-expires", 2000)},
		"it is 2, and the declare says 3":   {intField("x-delivery-limit", 3)},
		"'x-dead-letter-exchange'":          {textField(argDeadLetterExchange, "x")},
		"'x-dead-letter-routing-key'":       {textField(argDeadLetterExchange, ""), textField(argDeadLetterKey, "other")},
	} {
		r, err := durableRequest(arguments...)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.compare(q); part != "" {
			wantChannelError(t, err, frame.PreconditionFailed, part)
		} else if err != nil {
			t.Error(err)
		}
	}
}
