package rabbitspec

import (
	"reflect"
	"testing"
	"time"

	"weida/broker/control"
)

func streamWith(arguments ...Argument) Queue {
	return Queue{Durable: true, Arguments: append(arguments, textField(QueueType, Stream))}
}

func TestStreamArgumentsAreMapped(t *testing.T) {
	const day = 24 * time.Hour
	for text, age := range map[string]time.Duration{
		"1Y": 365 * day, "2M": 60 * day, "7D": 168 * time.Hour, "3h": 3 * time.Hour, "2m": 2 * time.Minute,
		"1s": time.Second, "11Y": 0, "99999999999Y": 0,
	} {
		q := streamWith(textField(maxAge, text), intField("x-max-length-bytes", 9), intField("x-initial-cluster-size", 99),
			intField("x-stream-filter-size-bytes", 32))
		want := control.QueueSpec{
			Replicas: control.ReplicasMax, Durability: control.Flushed, IgnoredArguments: "x-stream-filter-size-bytes=32",
			Stream: true, History: control.HistoryLimits{Age: control.Duration(age), Bytes: 9},
		}
		got, err := q.Spec("")
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s gives %+v, %v", text, got, err)
		}
		got.Durability = control.Written
		if err := q.Compare("q", &got, &want); err != nil {
			t.Errorf("%s differs from a written stream: %v", text, err)
		}
	}
}

func TestStreamArgumentsAreRefused(t *testing.T) {
	typed := streamWith().Arguments
	for part, list := range map[string][]Queue{
		control.AgeForm: {
			streamWith(textField(maxAge, "")), streamWith(textField(maxAge, "0s")), streamWith(textField(maxAge, "1h30m")),
			streamWith(textField(maxAge, "-1s")), streamWith(intField(maxAge, 5)),
		},
		"the queue is a stream": {streamWith(intField("x-message-ttl", 1)), streamWith(textField(DeadLetterExchange, "x"))},
		"from 1 to":             {streamWith(intField("x-max-length-bytes", 0))},
		"must be durable": {
			{Arguments: typed},
			{Arguments: typed, Durable: true, Exclusive: true},
			{Arguments: typed, Durable: true, AutoDelete: true},
		},
	} {
		for _, q := range list {
			_, err := q.Spec("")
			wantError(t, err, part)
		}
	}
}
