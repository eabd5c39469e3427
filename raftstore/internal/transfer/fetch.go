package transfer

import (
	"errors"

	"weida/fsync"
	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

const (
	// fetchQueueMax limits the queued requests of one replica. A dropped request is repeated by its sender.
	fetchQueueMax = 16
	// fetchBytes limits the inline bytes that one worker job reads.
	fetchBytes = 1 << 20
)

// Fetcher queues the requests of other replicas for bodies, and serves one at a time. Only the shard uses it.
//
//	Add ─▶ Next ─▶ Request.Read, on a worker ─▶ Done ─▶ Fetched.Responses: body, settled and absent frames
//	                                                 └▶ Fetched.Large: bodies to stream
type Fetcher struct {
	queue   []Request
	running bool
}

// Request is one node's request for bodies.
type Request struct {
	From  base.NodeID
	Wants []codec.Want
}

// Add queues a request. It returns false if the queue is full.
func (f *Fetcher) Add(r Request) bool {
	if len(f.queue) >= fetchQueueMax {
		return false
	}
	f.queue = append(f.queue, r)
	return true
}

// Next dequeues a request, unless the previous one is not yet Done.
func (f *Fetcher) Next() (Request, bool) {
	if f.running || len(f.queue) == 0 {
		return Request{}, false
	}
	r := f.queue[0]
	f.queue[0] = Request{}
	if f.queue = f.queue[1:]; len(f.queue) == 0 {
		f.queue = nil
	}
	f.running = true
	return r, true
}

// Running reports whether a request is between Next and Done.
func (f *Fetcher) Running() bool { return f.running }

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
		if bytes >= fetchBytes {
			f.unread = r.Wants[i:]
			break
		}
		n, err := f.read(log, w)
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
