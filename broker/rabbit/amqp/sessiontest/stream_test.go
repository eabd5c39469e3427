//go:build full

package sessiontest

import (
	"bytes"
	"fmt"
	"slices"

	"weida/broker/wire/amqp/frame"
)

const streamName = "stream"

// stream is the ledger of the session's stream. All its named readers have the same name.
type stream struct {
	published map[string]*message // by name
	due       []*message          // those that it must have
	stored    map[int]*message    // by offset, as far as readers have got them
	readers   []*reader

	holder   *reader      // the named reader that has got the latest delivery
	settled  map[int]bool // the offsets that a named reader has acked or rejected
	position int          // at which the next holder of the name must begin
	inexact  bool         // a fault may have kept the position from being stored
	disputed bool         // a fault may have taken the name from a reader that is still there
}

type reader struct {
	stream     *stream
	tag        string
	ch         *channel
	named      bool
	limit      int
	next       int   // the offset of its next new message
	owed       []int // the offsets that a named reader has got, and has neither acked nor rejected
	requeued   []int // those of them that must come again
	cancelling bool
	cancelled  bool
}

func newStream() *stream {
	return &stream{published: map[string]*message{}, stored: map[int]*message{}, settled: map[int]bool{}}
}

func (r *reader) running() bool { return !r.cancelling && !r.ch.closing }

func (r *reader) held() int {
	return len(filter(r.ch.unsettled, func(d *delivery) bool { return d.reader == r }))
}

// present reports whether the reader would keep a name that it holds.
func (r *reader) present() bool { return r.running() || r.held() > 0 }

func (st *stream) namedReaders() []*reader {
	return filter(st.readers, func(r *reader) bool { return r.named })
}

// noteFaults notes what the faults of this round may have done to the name.
func (st *stream) noteFaults(fault severity) {
	for _, r := range st.namedReaders() {
		if r.ch.uncertain() || fault > transfer {
			st.disputed = true
			st.inexact = true
		}
	}
}

func (st *stream) beginRound() {
	st.readers = filter(st.readers, (*reader).present)
	st.disputed = st.disputed && len(st.namedReaders()) > 0
}

func (s *session) read() {
	ch := pick(s, s.channels, (*channel).mayConsume)
	if ch == nil || s.stream == nil || len(s.stream.readers) >= 4 {
		return
	}
	r := &reader{ch: ch, named: !s.oneIn(3), limit: oneOf(s, 1, 3, 20)}
	if !r.named {
		r.next = s.random.IntN(len(s.stream.published) + 1)
	}
	s.startReader(r)
}

func (s *session) startReader(r *reader) {
	r.stream = s.stream
	r.tag = s.newName("r")
	arguments := frame.Table{}.With("x-stream-offset", frame.Int(int64(r.next)))
	if r.named {
		arguments = arguments.With("x-weida-reader", frame.String("name"))
	}
	s.setPrefetch(r.ch, r.limit)
	r.ch.prefetch.take()
	r.ch.hasRead = true
	s.stream.readers = append(s.stream.readers, r)
	s.call(r.ch, &frame.BasicConsume{Queue: streamName, ConsumerTag: r.tag, Arguments: arguments})
}

func (s *session) cancelReader() {
	if s.stream == nil {
		return
	}
	r := pick(s, s.stream.readers, (*reader).running)
	if r == nil {
		return
	}
	r.cancelling = true
	s.call(r.ch, &frame.BasicCancel{ConsumerTag: r.tag})
	r.cancelled = true
}

func (s *session) handleRead(d *delivery, tag string, in *incoming) {
	st := s.stream
	i := slices.IndexFunc(st.readers, func(r *reader) bool { return r.tag == tag && !r.cancelled })
	if i < 0 {
		s.failf("the node uses the reader %s after its end", tag)
	}
	r, m := st.readers[i], st.published[nameIn(in.body)]
	header, _ := in.headers.Get("x-stream-offset")
	offset, _ := header.Int()
	d.reader = r
	d.offset = int(offset)
	s.logf("%s reads offset %d", tag, offset)
	if m == nil || !bytes.Equal(in.body, m.body()) || (st.stored[d.offset] != nil && st.stored[d.offset] != m) {
		s.failf("%s gets the wrong message at offset %d", tag, offset)
	}
	st.stored[d.offset] = m
	if r.held() > r.limit {
		s.failf("%s holds %d messages with a prefetch count of %d", tag, r.held(), r.limit)
	}
	switch {
	case r.ch.closing: // the next holder of its name may have begun
		d.end(requeued)
	case r.named:
		s.checkNamedRead(r, d)
	default:
		s.checkNextOffset(r, d)
	}
}

func (s *session) checkNextOffset(r *reader, d *delivery) {
	if d.offset != r.next {
		s.failf("%s gets offset %d instead of %d", r.tag, d.offset, r.next)
	}
	r.next++
}

func (s *session) checkNamedRead(r *reader, d *delivery) {
	st := s.stream
	st.noteFaults(s.round.fault)
	if st.holder != r && !st.disputed {
		if st.holder != nil && st.holder.present() {
			s.failf("%s reads while %s has the name", r.tag, st.holder.tag)
		}
		r.next = st.position
	}
	st.holder = r
	if slices.Contains(r.requeued, d.offset) && d.redelivered {
		r.requeued = without(r.requeued, d.offset)
		return
	}
	if st.inexact && d.offset <= max(r.next, st.firstUnsettled()) { // it may repeat messages, but skip none
		r.next = d.offset
	}
	st.inexact = st.disputed
	s.checkNextOffset(r, d)
	r.owed = append(r.owed, d.offset)
	st.position = r.owed[0]
}

func (st *stream) firstUnsettled() (offset int) {
	for st.settled[offset] {
		offset++
	}
	return offset
}

func (r *reader) settled(d *delivery) {
	switch {
	case !r.named:
	case d.state == requeued:
		r.requeued = append(r.requeued, d.offset)
	default:
		r.owed = without(r.owed, d.offset)
		r.stream.settled[d.offset] = true
		r.stream.position = slices.Min(append([]int{r.next}, r.owed...))
	}
}

func (s *session) unservedReader() error {
	st := s.stream
	if st == nil {
		return nil
	}
	st.noteFaults(s.round.fault)
	end, named := int(s.Live(streamName).In), filter(st.namedReaders(), (*reader).present)
	for _, r := range filter(st.readers, (*reader).running) {
		reads := !r.named || (r == st.holder && !st.disputed)
		if reads && r.held() < r.limit && (r.next < end || len(r.requeued) > 0) {
			return fmt.Errorf("%s has room, and waits at offset %d of %d with %v requeued", r.tag, r.next, end, r.requeued)
		}
	}
	working := slices.ContainsFunc(named, func(r *reader) bool { return r.held() > 0 })
	if len(named) > 0 && !working && st.firstUnsettled() < end {
		return fmt.Errorf("no named reader gets offset %d of %d", st.firstUnsettled(), end)
	}
	return nil
}

// auditStream checks the stream after a reader has got all of it.
func (s *session) auditStream() {
	latest, found := make(map[*channel]*message), make(map[*message]bool)
	for offset := range len(s.stream.stored) {
		m := s.stream.stored[offset]
		if latest[m.from] != nil && !latest[m.from].precedes(m) {
			s.failf("the stream has %s after %s", m.name, latest[m.from].name)
		}
		latest[m.from] = m
		found[m] = true
	}
	for _, m := range s.stream.due {
		if !found[m] {
			s.failf("%s of the stream is lost", m.name)
		}
	}
}
