package client

import (
	"testing"

	"weida/broker/wire"
)

// The queue confirms sequence 1 as flushed and sequence 2 with other evidence, and then lacks some of them.
func TestLostToPowerCut(t *testing.T) {
	t.Parallel()
	flushed, written := wire.Replicated(3, wire.Flushed), wire.Replicated(3, wire.Written)
	for _, c := range []struct {
		name                string
		before, second, now wire.Evidence
		next                uint64
		want                bool
	}{
		{"written throughout", written, written, written, 2, true},
		{"written only between two streams", flushed, written, flushed, 2, true},
		{"a flushed message is gone", written, written, written, 1, false},
		{"never written", wire.Stored(wire.Flushed), wire.Stored(wire.Written), wire.Stored(wire.Flushed), 2, false},
	} {
		var confirmed confirmations
		confirmed.note(1, flushed)
		confirmed.note(2, c.second)
		if got := confirmed.lostToPowerCut(c.next, c.before, c.now); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
