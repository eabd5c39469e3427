package control

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestChangesOfHistory(t *testing.T) {
	const week = `{"history":{"age":"168h"}}`
	for _, c := range []struct{ before, after, refused, refusedWithLeave string }{
		{`{}`, week, "", ""},
		{week, `{"history":{"age":"169h"}}`, "", ""},
		{`{"stream":true,"history":{"bytes":9}}`, `{"stream":true}`, "", ""},
		{week, `{}`, "spec.history", ""},
		{week, `{"history":{"age":"1h"}}`, "spec.history", ""},
		{week, `{"history":{"age":"168h","bytes":9}}`, "spec.history", ""},
		{`{"stream":true}`, `{"stream":true,"history":{"bytes":9}}`, "spec.history", ""},
		{`{"stream":true}`, week, "spec.stream", "spec.stream"},
		{`{}`, `{"stream":true}`, "spec.stream", "spec.stream"},
		{`{"stream":true}`, `{"stream":true,"delivery":{"maxLength":1}}`, "spec.delivery", "spec.delivery"},
		{`{"stream":true}`, `{"stream":true,"limits":{"messages":1}}`, "spec.limits", "spec.limits"},
		{`{"stream":true}`, `{"stream":true,"limits":{"messageBytes":1}}`, "", ""},
		{`{}`, `{"history":{"bytes":9},"lifetime":{"autoDelete":true}}`, "spec.lifetime", "spec.lifetime"},
	} {
		for leave, want := range map[bool]string{false: c.refused, true: c.refusedWithLeave} {
			s := NewState()
			s.Apply(1, Command{Raise: &Raise{To: MaxClusterVersion}})
			refused := func(spec string) string {
				m := Mutation{Verb: Apply, Kind: KindQueue, Name: "q", At: 1, CutHistory: leave}
				if err := json.Unmarshal([]byte(spec), &m.Queue); err != nil {
					t.Fatal(err)
				}
				command, err := Decode(new(Command{Mutation: &m}).Append(nil))
				if err != nil {
					t.Fatal(err)
				}
				if err := s.Apply(s.Version()+1, command).Err; err != nil {
					return err.Field
				}
				return ""
			}
			if got := refused(c.before) + refused(c.after); got != want {
				t.Errorf("from %s to %s, with CutHistory %v: %q is refused, want %q", c.before, c.after, leave, got, want)
			}
		}
	}
}

func TestShortAgeNamesItsMinimum(t *testing.T) {
	s := NewState()
	s.Apply(1, Command{Raise: &Raise{To: MaxClusterVersion}})
	m := Mutation{Verb: Apply, Kind: KindQueue, Name: "q", At: 1, Queue: &QueueSpec{History: HistoryLimits{Age: 1}}}
	if err := s.Apply(2, Command{Mutation: &m}).Err; err == nil || !strings.Contains(err.Error(), "at least 1s") {
		t.Errorf("the error is %v", err)
	}
}

func TestSinkRefusesAStream(t *testing.T) {
	queues := queueTable{"s": {Spec: QueueSpec{Stream: true}}}
	for direction, want := range map[string]bool{"sink": true, "source": false} {
		if err := queues.admitSink("c", &ConnectorSpec{Direction: direction, Queue: "s"}); (err != nil) != want {
			t.Errorf("%s: %v", direction, err)
		}
	}
}
