package connector

import "testing"

func TestPartitionKeepsNoRejectedMessages(t *testing.T) {
	t.Parallel()
	s, p := new(importer), new(partition)
	for position := range uint64(100) {
		m := new(imported)
		if m.Position = position + 1; s.isRepeat(p, m) {
			t.Fatalf("position %d is taken for a repeat", m.Position)
		}
		m.outcome = rejected
	}
	if len(p.unsettled) > 1 {
		t.Errorf("%d messages are kept", len(p.unsettled))
	}
}
