package registry

import (
	"log/slog"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"weida/broker/control"
)

func TestCopyFollowsEveryChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := New(slog.New(slog.DiscardHandler))
		s := r.state
		s.Apply(1, control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
		for range 60 {
			name := rapid.StringMatching("[a-e]").Draw(t, "name")
			q, _ := s.Queue(name)
			spec := &control.QueueSpec{Limits: control.QueueLimits{Messages: s.Version()}}
			exchange := new(control.ExchangeSpec)
			s.Apply(s.Version()+1, rapid.SampledFrom([]control.Command{
				{Mutation: &control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: name, Queue: spec, At: 1}},
				{Mutation: &control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: name, At: 1}},
				{Remove: &control.Remove{Kind: control.KindQueue, UID: q.Metadata.UID}},
				{Mutation: &control.Mutation{
					Verb: control.Apply, Kind: control.KindExchange, Name: name, Exchange: exchange, At: 1,
				}},
				{Mutation: &control.Mutation{Verb: control.Delete, Kind: control.KindExchange, Name: name, At: 1}},
				{Bind: &control.Bind{Exchange: "a", Bindings: []control.Binding{{Queue: name}}}},
			}).Draw(t, "command"))
			if rapid.IntRange(0, 4).Draw(t, "copy") > 0 {
				continue
			}
			got, empty := r.Copy(), cmpopts.EquateEmpty()
			if d := cmp.Diff(s.AllQueues(), got.Queues, empty) + cmp.Diff(s.Exchanges(), got.Exchanges, empty); d != "" {
				t.Fatal(d)
			}
		}
	})
}
