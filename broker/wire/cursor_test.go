package wire_test

import (
	"testing"

	"weida/broker/wire"
)

func TestCursorText(t *testing.T) {
	if got, err := wire.ParseCursor("c9-17-6"); got != cursor || err != nil {
		t.Errorf("got %v, %v", got, err)
	}
	for _, s := range []string{"", "9-17-6", "c9-17", "c9-17-6-", "c9--6", "c9-017-6", "c9-4611686018427387904-6"} {
		if got, err := wire.ParseCursor(s); err == nil {
			t.Errorf("%q is read as %v", s, got)
		}
	}
}
