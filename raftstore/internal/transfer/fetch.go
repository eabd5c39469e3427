package transfer

import (
	"errors"
	"slices"

	"weida/fsync"
	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

const (
	// fetchQueueMax limits the queued requests from one node. A dropped request is repeated by its sender.
	fetchQueueMax = 16
	// fetchWaitTicks is how long a request may wait for its link. The requester then asks again, so a later response
	// would be a duplicate.
	fetchWaitTicks = 5
	// fetchBytes limits the inline bytes that one worker job reads. It fits a medium body.
	fetchBytes = segment.MediumMax
	// responseBytesMax limits the inline bytes of one response. Its last body may exceed fetchBytes.
	responseBytesMax = fetchBytes + segment.InlineMax
)

// Fetcher queues the requests of other replicas for bodies, and serves one at a time. Only the shard uses it.
//
//	Add ─▶ NextFor ─▶ Request.Read, on a worker ─▶ Done ─▶ Fetched.Responses: body, settled and absent frames
//	                                                    └▶ Fetched.Large: bodies to stream
type Fetcher struct {
	queue   []Request
	running bool
}

// Request is one node's request for bodies.
type Request struct {
	From   base.NodeID
	Wants  []codec.Want
	waited int // ticks
}

// ResponseBytes returns an upper bound on the bytes of the frames that answer one Read of the request.
func (r Request) ResponseBytes() int {
	const frameBytes = 64 // exceeds the heads of a body's frame
	bodies := int64(0)
	for _, w := range r.Wants {
		switch {
		case w.Body.Large:
		case w.Loose:
			bodies += segment.MediumMax
		default:
			bodies += min(w.Body.Length, segment.MediumMax)
		}
	}
	return int(min(bodies, responseBytesMax)) + len(r.Wants)*frameBytes
}

// Add queues a request. It returns false if too many from that node are queued.
func (f *Fetcher) Add(r Request) bool {
	queued := 0
	for i := range f.queue {
		if f.queue[i].From == r.From {
			queued++
		}
	}
	if queued >= fetchQueueMax {
		return false
	}
	f.queue = append(f.queue, r)
	return true
}

// NextFor dequeues the oldest request from a node that ready accepts, unless the previous one is not yet Done.
func (f *Fetcher) NextFor(ready func(base.NodeID) bool) (Request, bool) {
	if f.running {
		return Request{}, false
	}
	i := slices.IndexFunc(f.queue, func(r Request) bool { return ready(r.From) })
	if i < 0 {
		return Request{}, false
	}
	r := f.queue[i]
	if f.queue = slices.Delete(f.queue, i, i+1); len(f.queue) == 0 {
		f.queue = nil
	}
	f.running = true
	return r, true
}

// Tick advances time by n ticks, and drops the requests that have waited too long while none was running.
func (f *Fetcher) Tick(n int) {
	if f.running {
		return
	}
	for i := range f.queue {
		f.queue[i].waited += n
	}
	f.queue = slices.DeleteFunc(f.queue, func(r Request) bool { return r.waited > fetchWaitTicks })
}

// Busy reports whether a request is queued, or between NextFor and Done.
func (f *Fetcher) Busy() bool { return f.running || len(f.queue) > 0 }

// Done ends the running request, and queues the part of it that was not read.
func (f *Fetcher) Done(result *Fetched) {
	f.running = false
	if len(result.unread) > 0 {
		f.Add(Request{From: result.From, Wants: result.unread})
	}
}

// Fetched is the result of reading a request from the log.
type Fetched struct {
	From    base.NodeID      // the requester
	Large   []segment.Commit // found; the caller streams them
	Damaged []Damaged
	frames  [][]byte     // the inline bodies that were found
	missing []codec.Want // not in the log
	unread  []codec.Want // left over after fetchBytes
}

// Damaged is a requested body that the log has but cannot read.
type Damaged struct {
	codec.Want
	Err error
}

// Read looks the requested bodies up in the log. It blocks on the disk.
func (r Request) Read(log *wal.Log) *Fetched {
	f := &Fetched{From: r.From}
	bytes := 0
	for i, w := range r.Wants {
		medium := !w.Body.Large && segment.IsMedium(w.Body.Length)
		if bytes >= fetchBytes || medium && int64(bytes)+w.Body.Length > fetchBytes {
			f.unread = r.Wants[i:]
			break
		}
		n, err := f.read(log, w)
		if bytes+n > responseBytesMax { // the length of a loose body is known only now
			f.frames, f.unread = f.frames[:len(f.frames)-1], r.Wants[i:]
			break
		}
		// After a shortage of descriptors the body gets no response, and is requested again.
		if bytes += n; err != nil && !fsync.IsShortage(err) {
			f.Damaged = append(f.Damaged, Damaged{w, err})
		}
	}
	return f
}

// read looks up one body and returns the number of bytes that it read.
func (f *Fetched) read(log *wal.Log, w codec.Want) (n int, err error) {
	var r *wal.BodyReader
	if w.Loose && !w.Body.Large {
		r, err = log.OpenRef(w.Body.Ref)
	} else {
		r, err = log.OpenBody(w.Body)
	}
	switch {
	case errors.Is(err, wal.ErrAbsent):
		f.missing = append(f.missing, w)
		return 0, nil
	case err != nil:
		return 0, err
	case r.Commit().Large:
		f.Large = append(f.Large, r.Commit())
	default:
		f.frames = append(f.frames, codec.AppendBody(nil, w.Body.Ref, r.Commit().Digest, r.Bytes()))
		n = len(r.Bytes())
	}
	return n, r.Close()
}

// Responder is the state of the responding replica that decides what it says about a body that its log lacks.
//
// An entry is never stored without its bodies, so a body that is gone while its entry is here was settled. Only a
// leader reports that, because only a leader can name an index by which it happened. A follower may hold tombstones
// from beyond its own log.
type Responder struct {
	Leader   bool
	CaughtUp bool // the leader has applied an entry of its own term
	Applied  segment.Index
	Last     segment.Index
	// TermAt returns the term of an entry, or false if the log does not have the entry.
	TermAt func(segment.Index) (segment.Term, bool)
	// Staged returns a body that has arrived but is not in the log yet.
	Staged func(segment.BodyRef) staging.Content
}

// Responses returns the frames that answer the request, apart from the large bodies. It may be called once.
func (f *Fetched) Responses(r *Responder) [][]byte {
	var settled, absent []segment.BodyRef
	for _, w := range f.missing {
		if c := r.Staged(w.Body.Ref); c.Inline && (w.Loose || c.Digest == w.Body.Digest) {
			f.frames = append(f.frames, codec.AppendBody(nil, w.Body.Ref, c.Digest, c.Payload))
		} else if r.settled(w) {
			settled = append(settled, w.Body.Ref)
		} else {
			absent = append(absent, w.Body.Ref)
		}
	}
	for _, w := range f.Damaged {
		absent = append(absent, w.Body.Ref)
	}
	if len(settled) > 0 {
		f.frames = append(f.frames, codec.EncodeSettled(r.settledBy(), settled))
	}
	if len(absent) > 0 {
		f.frames = append(f.frames, codec.EncodeAbsent(absent))
	}
	return f.frames
}

// settled reports whether a missing body is known to be settled. That needs a leader that has the body's entry in its
// log, or has applied and compacted it.
func (r *Responder) settled(w codec.Want) bool {
	if !r.Leader {
		return false
	}
	if !w.Loose {
		if term, ok := r.TermAt(w.Index); ok {
			return term == w.Body.Ref.Term
		}
	}
	return w.Index <= r.Applied
}

// settledBy returns an index by which every body that this leader dropped was settled. Until it has caught up, the
// leader may hold tombstones from beyond its applied index. None is from beyond its last index, because a leader's log
// has every committed entry.
func (r *Responder) settledBy() segment.Index {
	if r.CaughtUp && r.Applied > 0 {
		return r.Applied
	}
	return r.Last
}
