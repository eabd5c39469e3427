package transport

import (
	"errors"
	"testing"

	"github.com/quic-go/quic-go"
)

func TestExplain(t *testing.T) {
	local := &quic.ApplicationError{ErrorCode: 4001, ErrorMessage: "the node is down"}
	if err := Explain(local); err.Error() != "the node is down" || !errors.Is(err, local) {
		t.Errorf("a local close is explained as %q", err)
	}
	for _, err := range []error{&quic.ApplicationError{Remote: true, ErrorMessage: "x"}, new(quic.ApplicationError)} {
		if got := Explain(err); got.Error() != err.Error() {
			t.Errorf("%q is explained as %q", err, got)
		}
	}
}
