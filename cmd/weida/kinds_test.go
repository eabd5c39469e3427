package main

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/manifest"
)

// exampleOf returns the mutation that creates a kind's example.
func exampleOf(t *testing.T, k kinds.Row) *control.Mutation {
	t.Helper()
	path := "testdata/kinds/" + k.Word() + ".yaml"
	all, err := manifest.Read([]string{path})
	if err != nil || len(all) != 1 || all[0].Kind != k.Kind || all[0].Name != "example" {
		t.Fatalf("%s has to hold one %s with the name example: %v", path, k.Kind, err)
	}
	m := &control.Mutation{Verb: control.Create, Kind: k.Kind, Name: "example", At: 1}
	if err := kinds.DecodeSpec(m, all[0].Spec); err != nil {
		t.Fatal(err)
	}
	return m
}

// The registry takes each kind, reports it to watches, and keeps it in a snapshot.
func TestEveryKindInTheRegistry(t *testing.T) {
	for _, k := range kinds.Applied {
		if err := new(control.Mutation).Validate(); !strings.Contains(err.Message, k.Name()) {
			t.Errorf("%q does not offer the kind %s", err.Message, k.Kind)
		}
		state, create := control.NewState(), control.Command{Mutation: exampleOf(t, k)}
		state.Apply(1, control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
		if err := state.Apply(2, create).Err; err != nil {
			t.Fatal(err)
		}
		changes, _ := state.Changes(1, 1)
		if len(changes) != 1 || reflect.ValueOf(kinds.InChange(&changes[0])).IsNil() {
			t.Errorf("a watch of %s gets %+v", k.Noun, changes)
		}
		restored, err := control.Restore(state.Snapshot())
		if err != nil {
			t.Fatal(err)
		}
		create.Mutation.Verb = control.Apply
		if res := restored.Apply(3, create); res.Err != nil || res.Changed {
			t.Errorf("a snapshot does not keep the %s: applying it again gives %+v", k.Kind, res)
		}
	}
}

// Each kind's example goes through apply, get, describe, export, backup, restore and delete.
func TestEveryKind(t *testing.T) {
	t.Parallel()
	s := newRestoreSite(t)
	examples, err := filepath.Abs("testdata/kinds")
	s.check(err)
	for _, k := range kinds.Applied {
		exampleOf(t, k)
		s.run(0, k.Word()+"/example created", "apply -f "+filepath.Join(examples, k.Word()+".yaml"))
	}
	checkExamples := func(where string) {
		t.Helper()
		for _, k := range kinds.Applied {
			s.run(0, "\nexample ", "get "+k.Plural()+where)
			s.run(0, k.Name()+" example", "describe "+k.Word()+"/example"+where)
			s.run(0, k.Word()+"/example unchanged", "apply -f "+filepath.Join(examples, k.Word()+".yaml")+where)
		}
	}
	checkExamples("")

	s.run(0, "", "backup --out backup")
	s.run(0, "", "restore backup"+onTarget)
	checkExamples(onTarget)

	for _, k := range slices.Backward(kinds.Applied) {
		s.run(0, k.Word()+"/example deleted", "delete --wait "+k.Word()+" example"+onTarget)
		s.run(exit.Refused, k.Name()+` "example"`, "get "+k.Word()+" example"+onTarget)
	}

	status, exported, notes := s.streams("export")
	if status != 0 {
		t.Fatalf("export ends with status %d: %s", status, notes)
	}
	s.run(0, "", "apply -f "+s.write("export.yaml", exported)+" --yes"+onTarget) // it has revoked secrets
	checkExamples(onTarget)
}
