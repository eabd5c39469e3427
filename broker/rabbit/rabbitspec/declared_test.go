package rabbitspec_test

import (
	"maps"
	"testing"

	"weida/broker/rabbit/rabbitspec"
)

func TestAppendQueueUndoesSpec(t *testing.T) {
	type arguments = map[string]string
	for _, declared := range []arguments{
		{"x-queue-type": "classic", "x-max-priority": "5", "x-message-ttl": "0", "x-max-length": "0"},
		{"x-queue-type": "classic", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"},
		{"x-queue-type": "classic", "x-dead-letter-exchange": "", "x-expires": "60000", "x-overflow": "reject-publish-dlx"},
		{"x-queue-type": "classic", "x-dead-letter-exchange": "dlx", "x-dead-letter-routing-key": ""},
		{"x-queue-type": "quorum", "x-delivery-limit": "0", "x-consumer-timeout": "5000", "x-max-length-bytes": "900"},
		{"x-queue-type": "quorum", "x-dead-letter-exchange": "dlx", "x-dead-letter-strategy": "at-least-once"},
		{"x-queue-type": "quorum", "x-weida-group-concurrency": "2", "x-weida-group-messages": "10"},
		{"x-queue-type": "stream", "x-max-age": "7D", "x-max-length-bytes": "1000000"},
		{"x-queue-type": "stream", "x-max-age": "90s"},
	} {
		declare := rabbitspec.Queue{Durable: true}
		for name, text := range declared {
			kind := rabbitspec.String
			if text != "" && text[len(text)-1] <= '9' {
				kind = rabbitspec.Integer
			}
			declare.Arguments = append(declare.Arguments, rabbitspec.Argument{Name: name, Kind: kind, Text: text})
		}
		spec, err := declare.Spec("shop/")
		if err != nil {
			t.Fatal(err)
		}
		got := arguments{}
		for _, a := range rabbitspec.Arguments(nil).AppendQueue(&spec, "shop/") {
			if stated, _ := declare.Arguments.Get(a.Name); stated.Kind == a.Kind {
				got[a.Name] = a.Text
			} else {
				t.Errorf("%v: got %+v", declared, a)
			}
		}
		if !maps.Equal(got, declared) {
			t.Errorf("got %v, want %v", got, declared)
		}
	}
}
