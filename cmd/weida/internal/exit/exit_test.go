package exit

import (
	"errors"
	"fmt"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/wire"
)

// TestStatus: each kind of error has the exit status that the reference names.
func TestStatus(t *testing.T) {
	for _, c := range []struct {
		err  error
		want int
	}{
		{errors.New("a slip"), Usage},
		{&client.LostError{Addr: "a", Err: errors.New("gone")}, Unreachable},
		{&client.ProtocolError{Cause: "x"}, Unreachable},
		{&wire.Error{Code: wire.UnknownQueue}, Refused},
		{&wire.Error{Code: wire.MutationIndeterminate}, Indeterminate},
		{&adminclient.Error{Code: wire.Conflict}, Refused},
		{&adminclient.Error{Code: wire.MutationIndeterminate}, Indeterminate},
		{fmt.Errorf("not sent: %w", &client.LostError{Addr: "a", Err: errors.New("gone")}), Unreachable},
		{With(Indeterminate, &wire.Error{Code: wire.UnknownQueue}), Indeterminate},
	} {
		if got := Status(c.err); got != c.want {
			t.Errorf("%v has status %d, want %d", c.err, got, c.want)
		}
	}
}

// TestWorse checks the order of exit statuses: 4, 5, 3, then those for which nothing was sent.
func TestWorse(t *testing.T) {
	order := []int{0, Usage, Unreachable, Refused, Below, Indeterminate}
	for i, a := range order {
		for j, b := range order {
			if got := Worse(a, b); got != order[max(i, j)] {
				t.Errorf("worse(%d, %d) = %d", a, b, got)
			}
		}
	}
}
