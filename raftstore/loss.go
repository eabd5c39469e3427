package raftstore

import "weida/wal"

// LossTerms is by how much a group raises its term above that of its last entry when confirmed entries may have been
// lost. The jump between two entries is the record of the loss, so every replica sees it at the same place in the log.
const LossTerms Term = 100_000

// lossTermsMax is the least jump that records no loss. Only an operator's Recovery skips that many terms, and it
// reports its loss itself.
const lossTermsMax = 10 * LossTerms

// Mark names an entry. The alias saves a LossRecorder from importing wal.
type Mark = wal.Mark

// LossRecorder is implemented by machines that record data-loss events.
type LossRecorder interface {
	// Lost says that confirmed entries after the given one may have been lost in a power cut, and that their indexes are
	// used again. It is called directly before the Apply of the next entry, which has the given term. Like Apply, it is
	// called on every replica, and again when the entry is replayed. A Recovery may call it before its snapshot.
	Lost(after wal.Mark, term Term)
}

// noteTerm is called before an entry of term t is applied. It tells the machine if the entry records a loss.
func (g *groupBase) noteTerm(t Term) {
	if t < g.last.Term+LossTerms/2 || t >= g.last.Term+lossTermsMax {
		return
	}
	if m, ok := g.machine.(LossRecorder); ok {
		m.Lost(g.last, t)
	}
}
