package declare

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
)

// refusingScope returns a scope whose admin API answers with some codes in turn. The first request creates the queue q
// all the same. A client may have one temporary queue.
func refusingScope(t *testing.T, spec control.QueueSpec, codes ...wire.Code) *Scope {
	state := control.NewState()
	admin := func(w http.ResponseWriter, _ *http.Request) {
		if state.Version() == 0 {
			state.Apply(1, control.Command{Mutation: &control.Mutation{
				Verb: control.Apply, Kind: control.KindQueue, Name: "q", Queue: &spec, At: 1,
			}})
		}
		if len(codes) == 0 {
			t.Fatal("there is a further request")
		}
		w.WriteHeader(http.StatusConflict)
		fmt.Fprintf(w, `{"code":"E%d","message":"refused","detail":"refused"}`, uint32(codes[0]))
		codes = codes[1:]
	}
	return &Scope{Caller: func() access.Caller { return access.Caller{} }, Declarer: New(Options{
		Admin: http.HandlerFunc(admin), MayChange: true, TemporaryQueues: 1,
		Read: func(f func(*control.State)) { f(state) }, CatchUp: func(context.Context) bool { return true },
	})}
}

func TestQueueOfAnUndecidedAttemptCounts(t *testing.T) {
	for _, codes := range [][]wire.Code{
		{wire.MutationIndeterminate, wire.Conflict}, {wire.MutationIndeterminate, wire.NotCommitted}, {wire.Conflict},
	} {
		spec := control.QueueSpec{Replicas: 1}
		s := refusingScope(t, spec, codes...)
		_, err := s.CreateQueue(t.Context(), "q", spec, false, true)
		if errors.Is(err, ErrOvertaken) != (codes[len(codes)-1] == wire.Conflict) {
			t.Errorf("%v: got %v", codes, err)
		}
		if _, err = s.reserveTemporary(t.Context(), false); (err != nil) != (codes[0] == wire.MutationIndeterminate) {
			t.Errorf("%v: the next temporary queue gets %v", codes, err)
		}
	}
}

func TestLastRefusalTellsOfAnUndecidedAttempt(t *testing.T) {
	const undecided = wire.MutationIndeterminate
	for _, codes := range [][]wire.Code{
		{undecided, wire.NotCommitted}, {undecided, wire.NotAllowed}, {undecided, undecided, undecided}, {wire.NotCommitted},
	} {
		s := refusingScope(t, control.QueueSpec{}, codes...)
		_, err := s.admin().create(t.Context(), adminclient.NewManifest(control.KindQueue, "q", control.QueueSpec{}))
		if err == nil || strings.Count(err.Error(), "may have been made") != min(len(codes)-1, 1) {
			t.Errorf("%v: got %v", codes, err)
		}
	}
}
