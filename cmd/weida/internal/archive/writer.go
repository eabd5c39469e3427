package archive

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// File is what a Writer needs of an empty file.
type File interface {
	io.WriteSeeker
	Truncate(size int64) error
}

// Writer writes a backup: first the resources, then each queue with its messages.
type Writer struct {
	file    File
	out     *bufio.Writer
	at      position // after the last record
	queue   position // before the current queue
	history position // before its history
	stored  Ranges   // the messages of the current queue
	record  []byte
}

// position is a place between two records.
type position struct {
	pos int64
	sum uint32 // of everything before it
}

// BodyError wraps an error from reading a body. The message was left out, and the Writer can go on. After any other
// error the file must be discarded.
type BodyError struct{ Err error }

func (e *BodyError) Error() string { return e.Err.Error() }
func (e *BodyError) Unwrap() error { return e.Err }

// NewWriter starts a backup.
func NewWriter(f File, h Header) (*Writer, error) {
	version := uint32(Version)
	if h.Previous {
		version = PreviousVersion
	}
	preamble := binary.BigEndian.AppendUint32([]byte(magic), version)
	w := &Writer{
		file: f, out: bufio.NewWriterSize(f, 1<<20),
		at: position{int64(len(preamble)), crc32.Checksum(preamble, castagnoli)},
	}
	if _, err := w.out.Write(preamble); err != nil {
		return nil, err
	}
	payload, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	return w, w.write(kindHeader, payload)
}

// Size returns the bytes of the file so far.
func (w *Writer) Size() int64 { return w.at.pos }

// Resource writes a resource that is not a queue, with its bindings.
func (w *Writer) Resource(r Resource) error {
	if err := w.resource(kindResource, r); err != nil {
		return err
	}
	for some := range slices.Chunk(r.Bindings, bindingsPerRecord) {
		payload, err := json.Marshal(some)
		if err != nil {
			return err
		}
		if err := w.write(kindBindings, payload); err != nil {
			return err
		}
	}
	return nil
}

// Revocations adds revocations. They must precede the first queue.
func (w *Writer) Revocations(list []Revocation) error {
	for some := range slices.Chunk(list, revocationsPerRecord) {
		payload, err := json.Marshal(some)
		if err != nil {
			return err
		}
		if err := w.write(kindRevoked, payload); err != nil {
			return err
		}
	}
	return nil
}

// BeginQueue starts a queue. EndQueue or DropQueue must follow its messages.
func (w *Writer) BeginQueue(r Resource) error {
	w.queue, w.stored = w.at, nil
	return w.resource(kindQueue, r)
}

func (w *Writer) resource(kind byte, r Resource) error {
	payload, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if len(payload) > payloadMax {
		return fmt.Errorf("%s %q has %d bytes; the limit is %d", r.Kind, r.Name, len(payload), payloadMax)
	}
	return w.write(kind, payload)
}

// Message writes a message of the current queue. Offsets must rise.
func (w *Writer) Message(offset uint64, length int64, p Properties, body io.Reader) error {
	w.begin(kindMessage)
	return w.message(0, offset, length, p, body)
}

// message completes the record of a message, whose kind is at an index of w.record, and writes it with its pieces.
func (w *Writer) message(kindAt int, offset uint64, length int64, p Properties, body io.Reader) error {
	if offset < w.stored.end() {
		return fmt.Errorf("offset %d follows offset %d", offset, w.stored.end()-1)
	}
	start := w.at
	w.record = binary.BigEndian.AppendUint64(w.record, offset)
	w.record = binary.BigEndian.AppendUint64(w.record, uint64(length))
	if !p.isZero() {
		if err := p.validate(); err != nil {
			return fmt.Errorf("offset %d: %w", offset, err)
		}
		w.record[kindAt] = p.kind()
		w.record = p.append(w.record)
	}
	for left := length; ; w.begin(kindPiece) {
		at, n := len(w.record), int(min(left, PieceSize))
		w.record = slices.Grow(w.record, n+sumSize)[:at+n]
		if _, err := io.ReadFull(body, w.record[at:]); err != nil {
			if err := w.rewind(start); err != nil {
				return err
			}
			return &BodyError{err}
		}
		if err := w.finish(); err != nil {
			return err
		}
		if left -= int64(n); left == 0 {
			w.stored.Add(Range{offset, offset + 1})
			return nil
		}
	}
}

// EndQueue ends the current queue. kept names the messages that a restore loads, and each must have been written.
func (w *Writer) EndQueue(kept Ranges) error {
	if offset, found := kept.missing(w.stored); found {
		return fmt.Errorf("the message at offset %d is in the queue, but was not received", offset)
	}
	for some := range slices.Chunk(kept, PieceSize/rangeSize) {
		w.begin(kindKept)
		for _, r := range some {
			w.record = binary.BigEndian.AppendUint64(w.record, r.First)
			w.record = binary.BigEndian.AppendUint64(w.record, r.End)
		}
		if err := w.finish(); err != nil {
			return err
		}
	}
	return nil
}

// DropQueue removes the current queue from the file.
func (w *Writer) DropQueue() error { return w.rewind(w.queue) }

// Close ends the backup and writes what is buffered. The caller flushes and closes the file.
func (w *Writer) Close() error {
	if err := w.write(kindEnd, nil); err != nil {
		return err
	}
	return w.out.Flush()
}

// rewind removes the records after a position.
func (w *Writer) rewind(to position) error {
	if err := w.out.Flush(); err != nil {
		return err
	}
	w.at = to
	_, err := w.file.Seek(to.pos, io.SeekStart)
	return errors.Join(err, w.file.Truncate(to.pos))
}

func (w *Writer) write(kind byte, payload []byte) error {
	w.begin(kind)
	w.record = append(w.record, payload...)
	return w.finish()
}

// begin starts a record in w.record. The caller appends the payload and calls finish.
func (w *Writer) begin(kind byte) { w.record = append(w.record[:0], kind, 0, 0, 0, 0) }

func (w *Writer) finish() error {
	binary.BigEndian.PutUint32(w.record[1:], uint32(len(w.record)-headSize))
	w.at.sum = crc32.Update(w.at.sum, castagnoli, w.record)
	w.record = binary.BigEndian.AppendUint32(w.record, w.at.sum)
	w.at.pos += int64(len(w.record))
	_, err := w.out.Write(w.record)
	return err
}
