package archive

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"weida/broker/wire"
	"weida/broker/wire/schedule"
)

// Backup is a verified file.
type Backup struct {
	Header
	Version   uint32     // of its format
	Resources []Resource // all but the queues
	Queues    []*Queue
	Revoked   []Revocation
}

// Queue is a queue in a verified file. Its counts cover the messages that a restore loads.
type Queue struct {
	Resource
	Messages uint64
	Dead     uint64 // of the messages
	Bytes    uint64 // of all bodies and headers
	Largest  int64  // the longest body, in bytes

	Oldest  time.Duration      // the highest Age
	Origins [originsEnd]uint64 // the messages that name an origin, by who wrote it

	// Extended reports whether a message has Properties.
	Extended bool
	// Scheduled reports whether a message has a due time in its headers.
	Scheduled bool
	// DelayedInGroups counts the messages after such a one that have a group and an ordinary delay.
	DelayedInGroups uint64

	Copies []Copies

	History  *History  // nil without one
	Settled  uint64    // the messages that are only in the history
	Earliest time.Time // of the first of them

	file  io.ReaderAt
	first position // of the first message
	kept  Ranges
	timed historyPart
}

func (q *Queue) count(m *Message) {
	q.Messages++
	q.Bytes += uint64(m.Length)
	q.Largest = max(q.Largest, m.Length)
	if m.Settled() {
		q.Settled++
		if q.Earliest.IsZero() && m.Place.Time != 0 {
			q.Earliest = time.UnixMilli(int64(m.Place.Time))
		}
	}
	if m.isZero() {
		return
	}
	q.Extended = true
	headers := m.Headers.Append(nil)
	q.Bytes += uint64(len(headers))
	if m.Headers.Get(schedule.Header) != "" {
		q.Scheduled = q.Scheduled || !m.Settled()
	} else if q.Scheduled && m.Delay > 0 && m.Headers.Get(wire.HeaderGroup) != "" {
		q.DelayedInGroups++
	}
	if m.Age >= wire.AgeSpared*time.Millisecond {
		q.Oldest = max(q.Oldest, time.Millisecond)
	} else {
		q.Oldest = max(q.Oldest, m.Age)
	}
	if m.Headers.Get(wire.HeaderOriginQueue) != "" && !m.Settled() {
		q.Origins[m.Origin]++
	}
	if m.Dead != "" {
		q.Dead++
	}
}

// Verify reads a whole file and returns its contents. The error is a *DamagedError, or one from reading. The file must
// stay open while messages are read.
func Verify(file io.ReaderAt) (*Backup, error) {
	v := &verifier{cursor: cursor{file: file}, names: make(map[[2]string]bool)}
	if err := v.header(); err != nil {
		return nil, err
	}
	for {
		r, err := v.next()
		if err != nil {
			return nil, err
		}
		switch {
		case r.kind == kindResource && v.queue == nil:
			var resource Resource
			resource, err = v.resource(r)
			v.backup.Resources = append(v.backup.Resources, resource)
		case r.kind == kindBindings && v.version >= 3 && v.queue == nil:
			err = v.bindings(r)
		case r.kind == kindRevoked && v.version >= 8 && v.queue == nil:
			var some []Revocation
			if json.Unmarshal(r.payload, &some) != nil {
				err = r.damaged("a list of revocations is not valid")
			}
			v.backup.Revoked = append(v.backup.Revoked, some...)
		case r.kind == kindQueue:
			err = v.beginQueue(r)
		case (r.kind == kindTimed || r.kind == kindHistory) && v.version >= 5 && v.queue != nil && v.queue.History == nil:
			err = v.historyRecord(r)
		case v.inHistory() && r.kind != kindEnd:
			err = r.damaged("a record of kind %q follows a history", r.kind)
		case isMessage(r.kind, v.version) && v.queue != nil && v.queue.kept == nil:
			err = v.message(r)
		case r.kind == kindKept && v.queue != nil && v.queue.Copies == nil:
			err = v.kept(r)
		case r.kind == kindCopies && v.version >= 5 && v.queue != nil && v.queue.kept != nil:
			err = v.copies(r)
		case r.kind == kindEnd && len(r.payload) == 0:
			if err := v.end(r); err != nil {
				return nil, err
			}
			v.backup.Version = v.version
			return &v.backup, nil
		default:
			err = r.damaged("a record of kind %q is out of place", r.kind)
		}
		if err != nil {
			return nil, err
		}
	}
}

// verifier is the state of Verify.
type verifier struct {
	cursor
	version uint32
	backup  Backup
	names   map[[2]string]bool // by kind and name
	queue   *Queue             // the current one
	stored  Ranges             // its messages
}

func (v *verifier) header() error {
	preamble, err := v.bytes(0, preambleSize)
	if err != nil {
		return err
	}
	if string(preamble[:len(magic)]) != magic {
		return &DamagedError{Cause: "the file is not a weida backup"}
	}
	if v.version = binary.BigEndian.Uint32(preamble[len(magic):]); v.version < 1 || v.version > Version {
		return &DamagedError{At: int64(len(magic)), Cause: fmt.Sprintf(
			"the file has format version %d, and this build reads versions 1 to %d", v.version, Version)}
	}
	v.at = position{int64(preambleSize), crc32.Checksum(preamble, castagnoli)}
	r, err := v.next()
	if err != nil {
		return err
	}
	h := &v.backup.Header
	if r.kind != kindHeader || json.Unmarshal(r.payload, h) != nil || !isName(h.ID) || len(h.ID) > IDMax {
		return r.damaged("the header is invalid")
	}
	switch v.version { // each was written by one release
	case 3:
		h.AMQPSince = 7
	case 4:
		h.AMQPSince = 8
	}
	return nil
}

// isName reports whether s is not empty and safe to print. No cluster has a name with a control character.
func isName(s string) bool { return s != "" && !strings.ContainsFunc(s, unicode.IsControl) }

func (v *verifier) resource(r record) (resource Resource, err error) {
	if json.Unmarshal(r.payload, &resource) != nil || !isName(resource.Kind) || !isName(resource.Name) ||
		len(resource.Spec) == 0 || (resource.Kind == "Queue") != (r.kind == kindQueue) {
		return resource, r.damaged("a resource is invalid")
	}
	key := [2]string{resource.Kind, resource.Name}
	if v.names[key] {
		return resource, r.damaged("the resource %q appears twice", resource.Name)
	}
	v.names[key] = true
	return resource, nil
}

func (v *verifier) bindings(r record) error {
	n := len(v.backup.Resources)
	if n == 0 || v.backup.Resources[n-1].Kind != "Exchange" {
		return r.damaged("bindings follow no exchange")
	}
	var some []Binding
	invalid := func(b Binding) bool { return b.Queue != "" && b.Exchange != "" || !isName(b.Queue+b.Exchange) }
	if json.Unmarshal(r.payload, &some) != nil || slices.ContainsFunc(some, invalid) {
		return r.damaged("a list of bindings is invalid")
	}
	exchange := &v.backup.Resources[n-1]
	exchange.Bindings = append(exchange.Bindings, some...)
	return nil
}

func (v *verifier) beginQueue(r record) error {
	if err := v.endQueue(r); err != nil {
		return err
	}
	resource, err := v.resource(r)
	v.queue, v.stored = &Queue{Resource: resource, file: v.file, first: v.at}, nil
	v.backup.Queues = append(v.backup.Queues, v.queue)
	return err
}

func (v *verifier) message(r record) error {
	m, err := r.message()
	if err != nil {
		return err
	}
	if m.Offset < v.stored.end() {
		return r.damaged("the offset %d is out of order", m.Offset)
	}
	v.stored.Add(Range{m.Offset, m.Offset + 1})
	v.queue.count(&m)
	return v.pieces(m.Length)
}

// pieces reads the records that have the rest of a body.
func (v *verifier) pieces(length int64) error {
	for left := length - PieceSize; left > 0; left -= PieceSize {
		if _, err := v.piece(left); err != nil {
			return err
		}
	}
	return nil
}

func (v *verifier) kept(r record) error {
	if len(r.payload)%rangeSize != 0 {
		return r.damaged("a list of offsets is invalid")
	}
	for b := r.payload; len(b) > 0; b = b[rangeSize:] {
		some := Range{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
		if some.First >= some.End || some.First < v.queue.kept.end() {
			return r.damaged("a list of offsets is out of order")
		}
		v.queue.kept.Add(some)
	}
	return nil
}

// endQueue checks the current queue, if there is one. r is the record after it.
func (v *verifier) endQueue(r record) error {
	q := v.queue
	if q == nil {
		return nil
	}
	if offset, found := q.kept.missing(v.stored); found {
		return r.damaged("queue %q lacks the message at offset %d", q.Name, offset)
	}
	if v.inHistory() && q.History == nil {
		return r.damaged("the history of queue %q has no end", q.Name)
	}
	if q.kept.Count()+q.Settled == q.Messages {
		return nil
	}
	return q.recount() // some were settled during the backup
}

func (q *Queue) recount() error {
	*q = Queue{
		Resource: q.Resource, Copies: q.Copies, History: q.History, file: q.file, first: q.first, kept: q.kept,
		timed: q.timed,
	}
	for m, err := range q.All() {
		if err != nil {
			return err
		}
		q.count(&m)
	}
	return nil
}

func (v *verifier) end(r record) error {
	if err := v.endQueue(r); err != nil {
		return err
	}
	n, err := v.file.ReadAt(make([]byte, 1), v.at.pos)
	if n > 0 {
		return &DamagedError{At: v.at.pos, Cause: "the file goes on after the end of the backup"}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
