package codec

import (
	"encoding/binary"
	"fmt"
	"io"

	"weida/internal/varint"
	"weida/segment"
)

// With HostOptions.Compare, a frame that speaks of the sender's log begins with that log's latest terms:
//
//	5         HistoryFrame
//	uvarint   the sender's commit index
//	uvarint   number of terms
//	per term: uvarints of its first index, the term, and its ID
//
// The frame of a message, a notice or a recovery follows. A snapshot has the same list without the commit index.

// HistoryFrame is the first byte of a frame that begins with a History.
const HistoryFrame byte = 5

// TermsMax limits the terms of a list.
const TermsMax = 4096

// TermStart is the first known entry of a term in one log.
type TermStart struct {
	Index segment.Index
	Term  segment.Term
	// ID is the random number that the term's leader drew. It is 0 if the leader drew none.
	ID uint64
}

// History is the end of a log's list of terms, oldest first, and the log's commit index.
type History struct {
	Terms  []TermStart
	Commit segment.Index
}

// AppendHistory begins a frame with a history. The caller appends another frame.
func AppendHistory(dst []byte, h History) []byte {
	return appendTerms(binary.AppendUvarint(append(dst, HistoryFrame), uint64(h.Commit)), h.Terms)
}

// CutHistory separates a frame's history from the rest. A frame without one is returned as it is.
func CutHistory(b []byte) (h History, rest []byte, err error) {
	if len(b) == 0 || b[0] != HistoryFrame {
		return h, b, nil
	}
	r := varint.Reader{Rest: b[1:]}
	h.Commit = segment.Index(r.Uint())
	h.Terms, err = readTerms(func() (uint64, error) { return r.Uint(), r.Err })
	if err != nil {
		return History{}, nil, fmt.Errorf("%w: history: %w", ErrFrame, err)
	}
	return h, r.Rest, nil
}

func appendTerms(dst []byte, list []TermStart) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, t := range list {
		dst = varint.Append(dst, uint64(t.Index), uint64(t.Term), t.ID)
	}
	return dst
}

// readTerms reads a list that is not empty, and whose indexes and terms rise.
func readTerms(next func() (uint64, error)) (list []TermStart, err error) {
	n, err := next()
	if err != nil {
		return nil, err
	}
	if n == 0 || n > TermsMax {
		return nil, fmt.Errorf("a list of %d terms", n)
	}
	var last TermStart
	for range n {
		var v [3]uint64
		for i := range v {
			if v[i], err = next(); err != nil {
				return nil, err
			}
		}
		t := TermStart{Index: segment.Index(v[0]), Term: segment.Term(v[1]), ID: v[2]}
		if t.Index <= last.Index || t.Term <= last.Term {
			return nil, fmt.Errorf("term %d at entry %d follows term %d at entry %d", t.Term, t.Index, last.Term, last.Index)
		}
		list, last = append(list, t), t
	}
	return list, nil
}

// terms reads the list of a snapshot's head.
func (f *SnapshotReader) terms() error {
	var readErr error
	list, err := readTerms(func() (n uint64, _ error) {
		if n, readErr = f.uint(); readErr != nil {
			return 0, io.ErrUnexpectedEOF
		}
		return n, nil
	})
	if readErr != nil {
		return readErr
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	f.Head.Terms = list
	return nil
}
