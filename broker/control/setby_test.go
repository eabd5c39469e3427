package control

import (
	"bytes"
	"strings"
	"testing"

	"weida/broker/wire/routing"
)

// Each step is a mutation, and says who has set the resource afterwards and what that client lacks.
func TestSetBy(t *testing.T) {
	t.Parallel()
	client := func(name string, spec ClientSpec) Mutation {
		spec.Fingerprint = name
		return Mutation{Verb: Apply, Kind: KindClient, Name: name, Client: &spec}
	}
	queue := func(by, target string, attempts uint64) Mutation {
		spec := &QueueSpec{Delivery: DeliveryPolicy{DeadLetterQueue: target, MaxAttempts: attempts}}
		return Mutation{Verb: Apply, Kind: KindQueue, Name: "x", Queue: spec, By: by}
	}
	connector := func(by, address string) Mutation {
		return Mutation{Verb: Apply, Kind: KindConnector, Name: "x", By: by, Connector: &ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: address, Queue: "q", Evidence: "flushed", Loss: "duplicates",
		}}
	}
	type step struct {
		m             Mutation
		changed       bool
		setBy, denial string
	}
	all, admin := []string{"*"}, ClientSpec{Role: AdminRole}
	for kind, steps := range map[Kind][]step{
		KindQueue: {
			{queue("", "d", 0), true, "", ""},
			{queue("a", "d", 1), true, "", ""}, // as after an upgrade
			{queue("a", "e", 1), true, "a", ""},
			{queue("b", "e", 1), false, "a", ""},
			{queue("b", "e", 2), true, "a", ""},
			{client("a", ClientSpec{Publish: []string{"d"}, Consume: all}), true, "a", "no longer publish"},
			{client("a", ClientSpec{Publish: []string{"e*"}}), true, "a", "no longer consume"},
			{client("a", ClientSpec{Publish: all, Consume: []string{"x"}}), true, "a", ""},
			{Mutation{Verb: Delete, Kind: KindClient, Name: "a"}, true, "a", "does not exist"},
			{queue("b", "e", 2), true, "b", ""},
			{queue("b", "", 2), true, "", ""},
		},
		KindConnector: {
			{connector("a", "out"), true, "a", ""},
			{connector("b", "out"), false, "a", ""},
			{connector("b", "other"), true, "b", ""},
			{client("b", ClientSpec{Publish: all, Consume: all, Admin: all}), true, "b", "no longer has the role admin"},
			{connector("", "other"), true, "", ""},
		},
	} {
		s := &State{clusterVersion: MaintenanceVersion}
		apply := func(m Mutation) Result {
			m.At = 1
			c, err := Decode(Command{Mutation: &m}.Append(nil))
			if err != nil {
				t.Fatal(err)
			}
			return s.Apply(s.Version()+1, c)
		}
		apply(client("a", admin))
		apply(client("b", admin))
		for i, step := range steps {
			res := apply(step.m)
			restored, err := Restore(s.Snapshot())
			if err != nil || res.Err != nil || res.Changed != step.changed {
				t.Fatalf("%s, step %d: %+v, %v", kind, i, res, err)
			}
			s = restored
			o := s.find(kind, "x")
			if got := s.denial(o); o.status.SetBy != step.setBy || !strings.Contains(got, step.denial) ||
				got != "" && step.denial == "" {
				t.Errorf("%s, step %d: set by %q, denial %q", kind, i, o.status.SetBy, got)
			}
		}
		if res := apply(queue("no name", "d", 0)); res.Err == nil {
			t.Error("an invalid name was taken")
		}
	}
}

// Below MaintenanceVersion, the state stays one that older nodes can read.
func TestSetByNeedsClusterVersion(t *testing.T) {
	t.Parallel()
	var snapshots [2][]byte
	for i, by := range []string{"", "a"} {
		s := &State{clusterVersion: WrittenVersion}
		spec := &QueueSpec{Delivery: DeliveryPolicy{DeadLetterQueue: "d"}}
		s.Apply(1, Command{Mutation: &Mutation{Verb: Apply, Kind: KindQueue, Name: "q", Queue: spec, At: 1, By: by}})
		snapshots[i] = s.Snapshot()
	}
	if !bytes.Equal(snapshots[0], snapshots[1]) {
		t.Error("the snapshot has the client's name")
	}
}

func TestDefaultHostPattern(t *testing.T) {
	t.Parallel()
	patterns := []string{routing.DefaultHostPattern}
	for name, want := range map[string]bool{"jobs": true, "amq.gen-A": true, "shop/jobs": false, "amq.replies-A": false} {
		if Covers(patterns, name) != want {
			t.Errorf("it covers %q: %v", name, !want)
		}
	}
	for _, spec := range []ClientSpec{{Admin: patterns}, {Exchanges: ExchangePermissions{Publish: patterns}}} {
		m := Mutation{Verb: Apply, Kind: KindClient, Name: "app", Client: &spec}
		if err := ValidateClient("app", spec); err != nil || m.CheckVersion(8) == nil || m.CheckVersion(9) != nil {
			t.Errorf("%+v: %v; at version 8: %v; at version 9: %v", spec, err, m.CheckVersion(8), m.CheckVersion(9))
		}
	}
}
