package wire

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/quic-go/quic-go/quicvarint"
)

// Cursor is a reader's place in a queue's history. It shows if the queue, or the message before that place, has been
// replaced since.
type Cursor struct {
	UID    uint64 // of the queue; 0 fits any
	Offset uint64 // of the next message
	Epoch  uint64 // identifies the leader term of the message before; 0 fits any
}

// String returns the cursor as ParseCursor reads it.
func (c Cursor) String() string { return fmt.Sprintf("c%d-%d-%d", c.UID, c.Offset, c.Epoch) }

// ParseCursor reads the result of Cursor.String.
func ParseCursor(s string) (c Cursor, _ error) {
	rest := strings.TrimPrefix(s, "c")
	for _, field := range []*uint64{&c.UID, &c.Offset, &c.Epoch} {
		var number string
		number, rest, _ = strings.Cut(rest, "-")
		*field, _ = strconv.ParseUint(number, 10, 64) // the comparison below finds any error
	}
	if c.String() != s || max(c.UID, c.Offset, c.Epoch) > quicvarint.Max {
		return Cursor{}, fmt.Errorf("%.80q is not a cursor: use one that a reader was given, such as c12-120-3", s)
	}
	return c, nil
}

func (e *enc) cursor(c Cursor) { e.uint(c.UID); e.uint(c.Offset); e.uint(c.Epoch) }
func (d *dec) cursor() Cursor  { return Cursor{d.uint(), d.uint(), d.uint()} }

// StartKind is a way to say where a reader begins.
type StartKind uint8

// The kinds of Start.
const (
	StartFirst  StartKind = iota // at the oldest message
	StartLast                    // at the newest message
	StartNext                    // at the next message that is published
	StartOffset                  // at the offset Value
	StartTime                    // at the first message from the time Value on, in milliseconds since 1970
	StartAgo                     // at the first message of the last Value milliseconds, by the leader's clock
	StartCursor                  // at Cursor
)

// Start says where a reader begins. The zero value is the oldest message.
type Start struct {
	Kind   StartKind
	Value  uint64
	Cursor Cursor // with any other kind than StartCursor, only its UID counts
}

// GapReason says why a reader misses messages.
type GapReason uint8

// The reasons of a Gap.
const (
	GapCut      GapReason = iota + 1 // a limit or a purge has removed the messages
	GapLost                          // no replica can read the messages
	GapReplaced                      // the queue has lost messages that the reader has got; others get their offsets
)

func (r GapReason) String() string {
	return map[GapReason]string{GapCut: "cut", GapLost: "lost", GapReplaced: "replaced"}[r]
}

// Gap reports the offsets from From up to, but not including, End. The reader goes on at Next, which is From after
// GapReplaced, and otherwise End. A Gap is both a frame and an error.
type Gap struct {
	Reason    GapReason
	From, End uint64
	Next      Cursor
}

// Type is TypeGap.
func (*Gap) Type() Type { return TypeGap }

func (f *Gap) encode(e *enc) { e.byte(byte(f.Reason)); e.uint(f.From); e.uint(f.End); e.cursor(f.Next) }

func (f *Gap) decode(d *dec) {
	*f = Gap{GapReason(d.byte()), d.uint(), d.uint(), d.cursor()}
	if f.Reason < GapCut || f.Reason > GapReplaced || f.From >= f.End {
		d.fail("the gap is empty, or its reason is unknown")
	}
}

func (f *Gap) Error() string { return f.Unwrap().Error() }

// Unwrap returns the gap as an *Error with the code HistoryGap.
func (f *Gap) Unwrap() error {
	return &Error{Code: HistoryGap, Detail: fmt.Sprintf(
		"The offsets %d to %d were %v; go on at the cursor %v", f.From, f.End-1, f.Reason, f.Next)}
}
