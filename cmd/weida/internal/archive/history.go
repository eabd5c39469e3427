package archive

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"iter"
	"slices"

	"weida/broker/wire"
)

// A queue's history follows its backlog. A message that is in both has its headers and its body only in the backlog.

// History describes the history of a queue.
type History struct {
	First   uint64   `json:"first"` // a restore cuts the messages below it
	Readers []Reader `json:"readers,omitempty"`
	// Origins are the queues whose cursors go on after a restore, oldest first. The last is the queue itself. A file of
	// version 5 has none.
	Origins []HistoryOrigin `json:"origins,omitempty"`
}

// HistoryOrigin is a queue that has the same messages as the history below the offset End.
type HistoryOrigin struct {
	UID        uint64   `json:"uid"`
	End        uint64   `json:"end"`
	Generation uint64   `json:"generation,omitempty"` // the number of restores that had led to that queue
	Epochs     []uint64 `json:"epochs,omitempty"`     // of its latest cursors
}

// HistoryEnd returns the offset after the last message of the queue's history.
func (q *Queue) HistoryEnd() uint64 { return q.timed.end }

// Reader is a named reader.
type Reader struct {
	Name   string `json:"name"`
	Offset uint64 `json:"offset"`
}

// timedHead is the size of the time and the kind, which a record of kindTimed has before the payload of that kind.
const timedHead = 8 + 1

// BeginHistory follows EndQueue and Copies. EndHistory or DropQueue must follow its messages.
func (w *Writer) BeginHistory() { w.history, w.stored = w.at, nil }

// CutHistory removes the messages since BeginHistory.
func (w *Writer) CutHistory() error {
	w.stored = nil
	return w.rewind(w.history)
}

// HistoryMessage is Message for the history. time is in milliseconds since 1970.
func (w *Writer) HistoryMessage(offset, time uint64, length int64, headers wire.Headers, body io.Reader) error {
	w.begin(kindTimed)
	w.record = append(binary.BigEndian.AppendUint64(w.record, time), kindMessage)
	return w.message(len(w.record)-1, offset, length, Properties{Headers: headers}, body)
}

// EndHistory ends the history of the current queue.
func (w *Writer) EndHistory(h History) error {
	payload, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return w.write(kindHistory, payload)
}

// timedMessage decodes a record of kindTimed.
func (r record) timedMessage() (Message, error) {
	if len(r.payload) < timedHead || r.payload[timedHead-1] == kindTimed {
		return Message{}, r.damaged("a message of a history is invalid")
	}
	time := binary.BigEndian.Uint64(r.payload)
	r.kind, r.payload = r.payload[timedHead-1], r.payload[timedHead:]
	m, err := r.message()
	m.Place = &wire.RestoredPlace{Offset: m.Offset, Time: time, Settled: true}
	return m, err
}

// historyPart is where the messages of a history are in a file.
type historyPart struct {
	first    position
	messages uint64
	end      uint64 // the offset after the last one
}

// inHistory reports whether the current queue's history has begun.
func (v *verifier) inHistory() bool {
	return v.queue != nil && (v.queue.timed.messages > 0 || v.queue.History != nil)
}

func (v *verifier) historyRecord(r record) error {
	q := v.queue
	if r.kind == kindHistory {
		invalid := func(x Reader) bool { return !isName(x.Name) || len(x.Name) > wire.IDMax }
		if json.Unmarshal(r.payload, &q.History) != nil || q.History == nil ||
			slices.ContainsFunc(q.History.Readers, invalid) {
			return r.damaged("the description of a history is invalid")
		}
		return nil
	}
	m, err := r.message()
	switch {
	case err != nil:
		return err
	case m.Offset < q.timed.end:
		return r.damaged("the offset %d is out of order", m.Offset)
	case q.timed.messages == 0:
		q.timed.first = r.at
	}
	q.timed.messages++
	q.timed.end = m.Offset + 1
	if !q.kept.Has(m.Offset) {
		q.count(&m)
	}
	return v.pieces(m.Length)
}

// SkipHistory leaves only the backlog for a restore.
func (q *Queue) SkipHistory() error {
	if q.History == nil {
		return nil
	}
	q.History, q.timed = nil, historyPart{}
	return q.recount()
}

// withHistory merges the backlog with the history, and gives every message a Place.
func (q *Queue) withHistory(yield func(Message, error) bool) {
	next, stop := iter.Pull2(q.backlog)
	defer stop()
	c, left := &cursor{file: q.file, at: q.timed.first}, q.timed.messages
	waiting, err, waits := next()
	var timed Message // its Place is nil once it is used
	var time uint64   // of the last one that was used
	for err == nil {
		if timed.Place == nil && left > 0 {
			timed, err = c.message()
			left--
			continue
		}
		if timed.Place != nil && (!waits || timed.Offset < waiting.Offset) {
			if !yield(timed, nil) {
				return
			}
			time, timed.Place = timed.Place.Time, nil
			continue
		}
		if !waits {
			return
		}
		offset := waiting.Offset
		if timed.Place != nil && timed.Offset == offset {
			time, timed.Place = timed.Place.Time, nil
		} else if offset < q.History.First { // it is older than the history, so any free offset will do
			offset = 0
		}
		waiting.Place = &wire.RestoredPlace{Offset: offset, Time: time}
		if !yield(waiting, nil) {
			return
		}
		waiting, err, waits = next()
	}
	yield(Message{}, err)
}
