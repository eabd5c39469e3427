package queue

import (
	"slices"
	"strings"

	"weida/internal/varint"
)

// ReadersMax limits the named readers of a queue.
const ReadersMax = 1024

// NamedReader is a position in history that is stored under a name. It delays no cut.
type NamedReader struct {
	Name string // 1 to SubscriptionMax bytes
	Position
	Holder uint64 // the token of the last ReaderClaim or ReaderReset; 0 after a change by anybody else
}

// ReaderAction is what a ChangeReader does. Logs store the numbers.
type ReaderAction uint8

// The actions. A repeat of one has the result of the first.
const (
	ReaderClaim   ReaderAction = iota + 1 // sets the holder; only a new name gets the position
	ReaderReset                           // sets the holder and the position
	ReaderAdvance                         // sets the position if the name has that holder
	ReaderCreate                          // sets the position if the name is new
	ReaderReplace                         // sets the position if the stored offset is ReaderChange.Previous
	ReaderDelete
)

// ReaderChange describes a ChangeReader.
type ReaderChange struct {
	Action ReaderAction
	NamedReader
	Previous uint64
}

// readerTable has the named readers in order of name.
type readerTable struct {
	list   []NamedReader
	shared bool // with a view or a caller
}

func (t *readerTable) freeze() readerTable {
	t.shared = true
	return *t
}

func (t *readerTable) find(name string) (int, bool) {
	return slices.BinarySearchFunc(t.list, name, func(r NamedReader, name string) int {
		return strings.Compare(r.Name, name)
	})
}

// Readers returns the named readers in order of name. The caller must not change the list.
func (s *State) Readers() []NamedReader { return s.readers.freeze().list }

// Reader returns the reader with a name.
func (s *State) Reader(name string) (r NamedReader, ok bool) {
	i, ok := s.readers.find(name)
	if ok {
		r = s.readers.list[i]
	}
	return r, ok
}

// allows reports whether the condition of the change holds. old is zero for a new name.
func (c *ReaderChange) allows(old *NamedReader) bool {
	switch known := old.Name != ""; c.Action {
	case ReaderAdvance:
		return known && old.Holder == c.Holder
	case ReaderCreate:
		return !known || old.Position == c.Position
	case ReaderReplace:
		return known && (old.Offset == c.Previous || old.Position == c.Position)
	default:
		return true
	}
}

// change applies a ChangeReader.
func (t *readerTable) change(c *ReaderChange) Effect {
	if t.shared {
		*t = readerTable{list: slices.Clone(t.list)}
	}
	var old NamedReader
	i, known := t.find(c.Name)
	if known {
		old = t.list[i]
	}
	e := Effect{Kind: ReaderChanged, Offset: c.Offset, Term: c.Epoch}
	switch {
	case !c.allows(&old):
		return Effect{Kind: Refused, Reason: Fenced, Offset: old.Offset, Term: old.Epoch}
	case c.Action == ReaderDelete:
		if known {
			t.list = slices.Delete(t.list, i, i+1)
		}
	case !known && len(t.list) == ReadersMax:
		return Effect{Kind: Refused, Reason: Full}
	case !known:
		t.list = slices.Insert(t.list, i, c.NamedReader)
	case c.Action == ReaderClaim:
		e.Offset, e.Term, e.Seen = old.Offset, old.Epoch, old.Holder == c.Holder
		t.list[i].Holder = c.Holder
	default:
		t.list[i] = c.NamedReader
	}
	return e
}

func (r *NamedReader) append(dst []byte) []byte {
	return varint.Append(appendText(dst, r.Name), r.Offset, r.Epoch, r.Holder)
}

func decodeReader(d *decoder) NamedReader {
	r := NamedReader{d.text(), Position{d.Uint(), d.Uint()}, d.Uint()}
	if r.Name == "" {
		d.Fail("a reader without a name")
	}
	return r
}

func (t *readerTable) write(add addValue) {
	for i := range t.list {
		if !add(t.list[i].append(nil)) {
			return
		}
	}
}

func (r *Restorer) namedReader(d *decoder) string {
	t, reader := &r.s.readers, decodeReader(d)
	if i, _ := t.find(reader.Name); i < len(t.list) || i == ReadersMax {
		return "they are out of order or too many"
	}
	t.list = append(t.list, reader)
	return ""
}
