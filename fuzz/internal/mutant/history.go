package mutant

// These bugs each break a rule of history.
var (
	// OtherBody gives a reader other bytes of the same length.
	OtherBody = Patch{
		Package: "weida/broker/queue/engine", File: "reader.go", Old: "r.describe(stored[:m.HeaderBytes])",
		New: "stored = slices.Clone(stored); slices.Reverse(stored); r.describe(nil)",
	}
	// SilentGap does not tell a reader that a cut has overtaken it.
	SilentGap = Patch{
		Package: "weida/broker/queue/engine", File: "reader.go", Old: "return r.skip(wire.GapCut, min(h.First, end)), nil",
		New: "r.next = h.First; return nil, nil",
	}
	// EarlyCut keeps less than the limit.
	EarlyCut = Patch{
		Package: "weida/broker/queue", File: "history_cut.go", Old: "h.bytes-b.bytes >= p.HistoryBytes",
		New: "h.bytes >= p.HistoryBytes",
	}
	// EarlyRead gives a reader messages that are not durable yet. Only a power cut shows that.
	EarlyRead = Patch{
		Package: "weida/broker/queue/engine", File: "history.go", Old: " && k.pending[n].index <= durable", New: "",
	}
)
