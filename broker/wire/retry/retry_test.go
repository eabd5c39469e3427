package retry

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"weida/broker/wire"
)

// A new code that advises a retry fails this test until it has a cause, or a reason for having none.
func TestTableAgreesWithTheAdviceOfEveryCode(t *testing.T) {
	withoutCause := slices.Concat(
		// They last until a consumer or an operator acts.
		[]wire.Code{wire.QueueFull, wire.DiskFull, wire.ReadOnly, wire.StoreFailed, wire.StoreRefused},
		// They concern one message, and the application decides.
		[]wire.Code{wire.InFlightExceeded, wire.NotReached, wire.PartlyStored, wire.BodyMismatch, wire.BodyBroken},
		// They come from the admin API and from HTTP.
		[]wire.Code{
			wire.BeingDeleted, wire.NotCommitted, wire.MutationIndeterminate, wire.ChangePending, wire.Unsafe,
			wire.NotLeader, wire.SlowRequest,
		},
	)
	for _, info := range wire.Codes {
		advised := info.Retry != wire.RetryFix && info.Retry != wire.RetryNever
		if want := advised && !slices.Contains(withoutCause, info.Code); Has(info.Code, ^Cause(0)) != want {
			t.Errorf("%v advises %q, and has the cause %b", info.Code, info.Retry, causes[info.Code])
		}
	}
}

func TestIs(t *testing.T) {
	wrapped := fmt.Errorf("open: %w", &wire.Error{Code: wire.LeaderChanged})
	if !Is(wrapped, LeaderMoved|NodeStops) || Is(wrapped, Redirected|Unserved) {
		t.Error("a wrapped error has the wrong cause")
	}
	for _, err := range []error{nil, (*wire.Error)(nil), errors.New("leader_changed")} {
		if Is(err, ^Cause(0)) {
			t.Errorf("%#v has a cause", err)
		}
	}
}
