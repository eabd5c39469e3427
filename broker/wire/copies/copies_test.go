package copies

import (
	"testing"

	"weida/broker/wire"
)

// Queues store these names, so a retry across an upgrade needs the same ones.
func TestDerivedNamesNeverChange(t *testing.T) {
	const want = "d4cf5602351e211affe8e551cf41690c9fa49fa8"
	if id := ProducerID(7, [32]byte{1}, "p"); id != producerPrefix+want || !IsProducerID(id) || len(id) > wire.IDMax {
		t.Errorf("the producer id is %q", id)
	}
	if key := Key(7, [32]byte{1}, "p"); key != want {
		t.Errorf("the key is %q", key)
	}
	if Key(8, [32]byte{1}, "p") == want || Key(7, [32]byte{2}, "p") == want || Key(7, [32]byte{1}, "q") == want {
		t.Error("another exchange, client or key gives the same key")
	}
}

func TestCombine(t *testing.T) {
	var (
		flushed       = wire.Copy{Answer: wire.TypeEvidence, Evidence: wire.Stored(wire.Flushed)}
		replicated    = wire.Copy{Answer: wire.TypeEvidence, Evidence: wire.Replicated(3, wire.Written)}
		accepted      = wire.Copy{Answer: wire.TypeEvidence, Evidence: wire.Accepted()}
		below         = wire.Copy{Answer: wire.TypeBelow, Evidence: wire.Replicated(2, wire.Flushed)}
		refused       = wire.Copy{Answer: wire.TypeRefused}
		indeterminate = wire.Copy{Answer: wire.TypeIndeterminate}
	)
	for i, c := range []struct {
		copies   []wire.Copy
		outcome  Outcome
		evidence wire.Evidence
	}{
		{[]wire.Copy{replicated}, OK, replicated.Evidence},
		{[]wire.Copy{flushed, replicated}, OK, wire.Stored(wire.Written)},
		{[]wire.Copy{flushed, accepted}, OK, wire.Accepted()},
		{[]wire.Copy{below, replicated}, BelowRequest, wire.Replicated(2, wire.Written)},
		{[]wire.Copy{refused, refused}, Refused, wire.Evidence{}},
		{[]wire.Copy{refused, below}, Partial, wire.Evidence{}},
		{[]wire.Copy{flushed, refused, indeterminate}, Indeterminate, wire.Evidence{}},
	} {
		if outcome, evidence := Combine(c.copies); outcome != c.outcome || evidence != c.evidence {
			t.Errorf("case %d: %s with %v, want %s with %v", i, outcome, evidence, c.outcome, c.evidence)
		}
	}
}
