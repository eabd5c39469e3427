package control

import (
	"reflect"
	"testing"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

func TestTypedBindingsNeedVersion9AndSurviveASnapshot(t *testing.T) {
	s := new(State)
	mustApply(t, s, Command{Raise: &Raise{To: feature.TypedBindings}})
	mustApply(t, s, Command{Mutation: &Mutation{
		Verb: Apply, Kind: KindExchange, Name: "x", Exchange: &ExchangeSpec{}, At: 1,
	}})
	want := []Binding{
		{Exchange: "x", Exact: true},
		{
			Exchange: "x", Headers: map[string]string{"a": "", "b": "Cg=="},
			Types: map[string]string{"a": "void", "b": "bytes"},
		},
	}
	for _, b := range want {
		bind := &Bind{Exchange: "x", Bindings: []Binding{b}}
		if bind.CheckVersion(feature.TypedBindings-1) == nil {
			t.Errorf("version 8 takes %+v", b)
		}
		mustApply(t, s, Command{Bind: bind})
	}
	back, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	var got []Binding
	uid, _ := RoutesOf(back).Exchange("x")
	for b := range RoutesOf(back).From(uid, routing.End{}, "") {
		one := BindingOf(b)
		one.CreatedBy = nil
		got = append(got, one)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the bindings are %+v", got)
	}
	for _, types := range []map[string]string{{"b": "string"}, {"a": "number"}, {"a": "void"}, {"a": "bytes"}} {
		b := Binding{Queue: "q", Headers: map[string]string{"a": "1"}, Types: types}
		if (&Bind{Exchange: "x", Bindings: []Binding{b}}).Validate() == nil {
			t.Errorf("the types %v are valid", types)
		}
	}
}
