package engine

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/fsync"
	"weida/raftstore"
	"weida/wal"
)

// Reader reads a queue's history in order, on the caller's goroutine and without log entries. Between two calls it
// holds one index, and a file only in the middle of a long message. It belongs to one LeaderTerm.
//
// A reader has one stream, with credit in bytes. Large bodies travel on it in pieces. A reader can therefore resume
// within a body, and a slow one holds none of its connection's body streams.
type Reader struct {
	q        *Queue
	next     uint64
	progress *readerProgress
	index    queue.IndexReader
	message  queue.HistoryMessage
	record   wire.Record
	long     raftstore.BodyReader // the rest of message's payload; nil between two messages
	buf      []byte               // for record.Data; nil between two calls
	resume   uint64               // after Suspend, the bytes of the next message that have been passed on
}

// passedMax is how many other bodies a scan passes in search of the next message.
const passedMax = 16

// NewReader returns a reader that begins at an offset. The caller closes it.
func (q *Queue) NewReader(offset uint64) *Reader {
	return q.NewReaderFor(ReaderClient{}, "", offset, math.MaxUint64)
}

// NewReaderFor is NewReader for a client whose reader ends before the offset end. name may be empty.
func (q *Queue) NewReaderFor(client ReaderClient, name string, offset, end uint64) *Reader {
	p := &readerProgress{
		client: client, named: name != "", since: q.o.Clock.Now(), end: end, counted: q.countedUntil(offset),
	}
	p.next.Store(offset)
	q.history.readers.add(p)
	q.history.connected.Add(1)
	return &Reader{q: q, next: offset, progress: p}
}

// Close ends the reader.
func (r *Reader) Close() {
	r.closeLong()
	r.q.history.readers.remove(r.progress)
	r.q.history.connected.Add(-1)
}

func (r *Reader) closeLong() {
	if r.long != nil {
		_ = r.long.Close() // it was only read
		r.long = nil
	}
}

// Next returns the offset of the first message that has not been passed on in full.
func (r *Reader) Next() uint64 { return r.next }

// Held returns about how many bytes of a body the reader keeps in memory between two calls.
func (r *Reader) Held() int64 {
	if r.long == nil {
		return 0
	}
	return int64(min(r.message.Length, heldMax))
}

// heldMax is the most that an open body takes in memory, in bytes.
const heldMax = 1 << 20

// Suspend frees what Held counts, unless the next Read would have to read more than that again.
func (r *Reader) Suspend() {
	if r.long != nil && r.record.At <= heldMax {
		r.resume = r.record.At
		r.closeLong()
	}
}

// Read passes some of the messages below end to each, and stops when each returns false. end is at most the End of
// Queue.History. A record is valid only during the call, and each must not block.
//
// If Read returns a gap, the reader has passed it. After an error, a later call may succeed.
func (r *Reader) Read(end uint64, each func(*wire.Record) (more bool)) (*wire.Gap, error) {
	defer func() {
		r.buf, r.record.Headers, r.record.Data = nil, nil, nil
		r.progress.next.Store(r.next)
	}()
	if r.long != nil {
		return r.failed(r.readLong(each), r.next+1)
	}
	if gap, err := r.prepare(end); gap != nil || err != nil {
		return gap, err
	}
	for more := true; more && r.next < end && r.index.Has(r.next); {
		err := r.index.At(r.next, &r.message)
		switch {
		case err != nil:
		case isLong(&r.message):
			more, err = false, r.beginLong(each)
		default:
			more, err = r.readShort(end, each)
		}
		if err != nil {
			return r.failed(err, r.next+1)
		}
	}
	return nil, nil
}

func isLong(m *queue.HistoryMessage) bool { return PayloadLength(&m.Message) > wire.InlineMax }

// prepare loads the index that has the next message.
func (r *Reader) prepare(end uint64) (*wire.Gap, error) {
	var block queue.HistoryBlock
	var h queue.History
	var found bool
	r.q.Read(func(s *queue.State) {
		h = s.History()
		block, found = s.HistoryBlock(r.next)
	})
	switch {
	case r.next >= end:
		return nil, nil
	case r.next < h.First:
		return r.skip(wire.GapCut, min(h.First, end)), nil
	case !h.Kept || !found:
		return nil, &wire.Error{Code: wire.NoHistory}
	case r.next < block.First: // the backup that the queue is restored from lacks them
		return r.skip(wire.GapLost, min(block.First, end)), nil
	case r.index.Has(r.next):
		return nil, nil
	}
	return r.failed(r.q.loadIndex(&r.index, block), min(block.End, end))
}

// readShort passes on r.message, and the short messages that follow it on the disk.
func (r *Reader) readShort(end uint64, each func(*wire.Record) bool) (more bool, err error) {
	m, first, passed := &r.message, r.next, 0
	if first+1 < end {
		r.q.Group().EachBodyFrom(bodyRef(m.Ref), func(ref raftstore.BodyRef, stored []byte) bool {
			if ref != bodyRef(m.Ref) {
				passed++
				return passed < passedMax
			}
			passed = 0
			more, err = r.passOn(stored, each)
			return more && r.next < end && r.index.Has(r.next) && r.index.At(r.next, m) == nil && !isLong(m)
		})
	}
	if r.next > first || err != nil {
		return more, err
	}
	stored, err := r.q.readBody(m.Ref, m.Large) // this also finds why a scan has failed
	if err != nil {
		return false, err
	}
	return r.passOn(stored, each)
}

// passOn checks a short body against the index, and passes its message to each.
func (r *Reader) passOn(stored []byte, each func(*wire.Record) bool) (more bool, _ error) {
	m := &r.message
	if len(stored) < int(m.HeaderBytes) || m.Codec == 0 && uint64(len(stored)) != m.Length {
		return false, queue.ErrIndex
	}
	r.describe(stored[:m.HeaderBytes])
	if r.record.Data = stored[m.HeaderBytes:]; m.Codec != 0 {
		original := compression.NewReader(bytes.NewReader(r.record.Data), wire.Codec(m.Codec), int64(r.record.Length))
		if err := r.readPiece(original); err != nil {
			return false, err
		}
	}
	r.next++
	return each(&r.record), nil
}

func (r *Reader) describe(headers []byte) {
	m := &r.message
	r.record = wire.Record{
		Offset: m.Offset, Epoch: m.Epoch, Time: uint64(max(m.Wall, 0)), Length: PayloadLength(&m.Message),
		Headers: headers,
	}
}

// readPiece sets record.Data. After the last piece it reads on to the end, where the body's digest is checked.
func (r *Reader) readPiece(payload io.Reader) error {
	left := r.record.Length - r.record.At
	n := int(min(left, wire.InlineMax))
	r.buf = slices.Grow(r.buf[:0], n)[:n]
	r.record.Data = r.buf
	if _, err := io.ReadFull(payload, r.buf); err != nil || left > wire.InlineMax {
		return err
	}
	extra, err := io.Copy(io.Discard, payload)
	if extra > 0 {
		return queue.ErrIndex
	}
	return err
}

func (r *Reader) beginLong(each func(*wire.Record) bool) error {
	headers, payload, err := r.q.OpenMessage(r.message.Message)
	if err != nil {
		return err
	}
	r.long = payload
	if r.describe(headers); r.resume > 0 {
		r.record.Headers, r.record.At, r.resume = nil, r.resume, 0
		if _, err := io.CopyN(io.Discard, payload, int64(r.record.At)); err != nil {
			r.closeLong()
			return err
		}
	}
	return r.readLong(each)
}

func (r *Reader) readLong(each func(*wire.Record) bool) error {
	for more := true; more && r.long != nil; {
		if err := r.readPiece(r.long); err != nil {
			r.closeLong()
			return err
		}
		more = each(&r.record)
		r.record.Headers = nil
		if r.record.At += uint64(len(r.record.Data)); r.record.At == r.record.Length {
			r.closeLong()
			r.next++
		}
	}
	return nil
}

// failed decides what follows from an error, which may be nil, in reading the messages up to end.
func (r *Reader) failed(err error, end uint64) (*wire.Gap, error) {
	if err == nil {
		return nil, nil
	}
	q := r.q
	damaged, _ := errors.AsType[*raftstore.DamagedError](err)
	switch h := read(q, (*queue.State).History); {
	case r.next < h.First || !h.Kept: // the next call reports the cut
		return nil, nil
	case q.Leadership().Local == nil || fsync.IsShortage(err):
		return nil, err
	case errors.Is(err, wal.ErrAbsent):
	case damaged != nil && damaged.Alone, errors.Is(err, queue.ErrIndex), q.history.overdue(r.next, q.o.Clock.Now()):
		q.o.Log.Error("a reader cannot get messages of the history", "offset", r.next, "count", end-r.next, "err", err)
	default:
		return nil, err
	}
	return r.skip(wire.GapLost, end), nil
}

func (r *Reader) skip(reason wire.GapReason, end uint64) *wire.Gap {
	gap := &wire.Gap{Reason: reason, From: r.next, End: end, Next: r.q.cursorAt(end)}
	missed := end - r.next
	if reason == wire.GapCut {
		missed = r.q.history.readers.newlyCut(r.progress, r.next, end)
	}
	r.q.countMissed(missed)
	r.next, r.resume = end, 0
	return gap
}
