package definitions

import (
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
)

const streamFile = `{"vhosts":[{"name":"/","metadata":{"default_queue_type":"stream"}}],
	"queues":[{"vhost":"/","name":"log","durable":true,
		"arguments":{"x-max-age":"1h","x-max-length-bytes":1000,"x-initial-cluster-size":5}}],
	"policies":[
		{"vhost":"/","name":"ttl","pattern":"","apply-to":"all","priority":9,"definition":{"message-ttl":1}},
		{"vhost":"/","name":"keep","pattern":"","apply-to":"streams","definition":{"max-age":"2h","max-length-bytes":9000}}],
	"parameters":[{"vhost":"/","component":"operator_policy","name":"cap",
		"value":{"pattern":"","apply-to":"queues","definition":{"max-length-bytes":5000}}}]}`

func TestPolicyOfAStreamWinsOverItsArguments(t *testing.T) {
	for keep, want := range map[bool]control.HistoryLimits{
		false: {Age: control.Duration(2 * time.Hour), Bytes: 5000}, true: {Age: control.Duration(time.Hour), Bytes: 1000},
	} {
		r := convert(t, streamFile, Options{KeepArguments: keep})
		have := &r.Queues[0].Spec
		if text := yamlOf(t, r); applied(t, r)[0].History != want || !strings.Contains(text, "stream: true") {
			t.Errorf("with keep %t:\n%s", keep, text)
		}
		wantNotes(t, r, "x-initial-cluster-size is 5", "they begin empty")
		declare := rabbitspec.Queue{Durable: true, Arguments: rabbitspec.Arguments{
			{Name: "x-max-age", Kind: rabbitspec.String, Text: "1h"},
			{Name: "x-max-length-bytes", Kind: rabbitspec.Integer, Text: "1000"},
		}}.For(have)
		declared, err := declare.Spec("")
		if err == nil {
			err = declare.Compare("log", have, &declared)
		}
		if err != nil {
			t.Errorf("with keep %t, the application's declare gets: %v", keep, err)
		}
	}
}

func TestInvalidAgeIsAnError(t *testing.T) {
	_, err := Convert([]byte(strings.Replace(streamFile, "2h", "2 days", 1)), Options{Replicas: 1})
	if err == nil || !strings.Contains(err.Error(), control.AgeForm) {
		t.Errorf("got %v", err)
	}
}
