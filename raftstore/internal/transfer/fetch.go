package transfer

import (
	"cmp"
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
	// fetchPartsMax limits the responses to one request. A requester that has underestimated the sizes of loose bodies
	// asks for the rest again, a few at a time.
	fetchPartsMax = 4
	// runGapMax is how many bodies a sequential read skips between two that are wanted.
	runGapMax = 32
	// responseBytesMax limits the inline bytes of one response. Its last body may exceed fetchBytes.
	responseBytesMax = fetchBytes + segment.InlineMax
	// exemptBytesMax limits Fetcher.exempt.
	exemptBytesMax = 64 << 20
)

// Fetcher queues the requests of other replicas for bodies, and serves one at a time. Only the shard uses it.
//
//	Add ─▶ NextFor ─▶ Request.Read, on a worker ─▶ Done ─▶ Fetched.Responses: body, settled and absent frames
//	                                                    └▶ Fetched.Large: bodies to stream
type Fetcher struct {
	queue   []Request
	running bool
	exempt  int // bytes of responses that do not count against the rate limit
}

// Request is one node's request for bodies.
type Request struct {
	From   base.NodeID
	Wants  []codec.Want
	waited int // ticks
	parts  int // responses that it has had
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

// NextFor dequeues the oldest request that ready accepts, unless the previous one is not yet Done.
func (f *Fetcher) NextFor(ready func(Request) bool) (Request, bool) {
	if f.running {
		return Request{}, false
	}
	i := slices.IndexFunc(f.queue, ready)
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

// Appended says that the log has grown by n bytes. That many bytes of responses are exempt from the rate limit, or a
// replica could never catch up by snapshots with a log that grows faster.
func (f *Fetcher) Appended(n int) {
	if f.Busy() {
		f.exempt = min(f.exempt+n, exemptBytesMax)
	}
}

// Done ends the running request, and queues the part of it that was not read.
func (f *Fetcher) Done(result *Fetched) {
	f.running = false
	result.exempt = min(f.exempt, result.bytes)
	f.exempt -= result.exempt
	if len(result.unread) > 0 && result.parts < fetchPartsMax {
		f.Add(Request{From: result.From, Wants: result.unread, parts: result.parts})
	}
}

// Fetched is the result of reading a request from the log.
type Fetched struct {
	From    base.NodeID      // the requester
	Large   []segment.Commit // found; the caller streams them
	Damaged []Damaged
	large   []codec.Want // the requests for Large
	frames  [][]byte     // the inline bodies that were found
	missing []codec.Want // not in the log
	unread  []codec.Want // left over after fetchBytes
	parts   int          // responses to the request, with this one
	bytes   int          // of the inline bodies
	exempt  int          // of those bytes; see Fetcher.Appended
	loose   bool         // the request is for a snapshot
}

// Damaged is a requested body that the log has but cannot read.
type Damaged struct {
	codec.Want
	Err error
}

// NotSent returns the result for Large[i] alone, whose stream has failed.
func (f *Fetched) NotSent(i int, err error) *Fetched {
	return &Fetched{From: f.From, Damaged: []Damaged{{f.large[i], err}}}
}

func corrupt(err error) bool { return errors.As(err, new(*segment.CorruptError)) }

// IsLoose reports whether the request is for the bodies of a snapshot.
func (r Request) IsLoose() bool { return r.Wants[0].Loose }

// Read looks the requested bodies up in the log. It blocks on the disk.
func (r Request) Read(log *wal.Log) *Fetched {
	f := &Fetched{From: r.From, unread: r.Wants, parts: r.parts + 1, loose: r.IsLoose()}
	for len(f.unread) > 0 {
		w := f.unread[0]
		medium := !w.Body.Large && segment.IsMedium(w.Body.Length)
		if f.bytes >= fetchBytes || medium && int64(f.bytes)+w.Body.Length > fetchBytes {
			break
		}
		if f.readRun(log) {
			continue
		}
		n, err := f.read(log, w)
		if f.bytes+n > responseBytesMax { // the length of a loose body is known only now
			f.frames = f.frames[:len(f.frames)-1]
			break
		}
		// After a shortage of descriptors the body gets no response, and is requested again.
		if err != nil && !fsync.IsShortage(err) {
			f.Damaged = append(f.Damaged, Damaged{w, err})
		}
		f.bytes, f.unread = f.bytes+n, f.unread[1:]
	}
	return f
}

// readRun reads the first unread bodies sequentially, as far as they follow each other in the log. It reports whether
// it has read any. It leaves every irregular case to read.
func (f *Fetched) readRun(log *wal.Log) bool {
	before := len(f.unread)
	if before < 2 || f.unread[0].Body.Large || !follows(f.unread[0].Body.Ref, f.unread[1]) {
		return false
	}
	log.EachBodyFrom(f.unread[0].Body.Ref, func(ref segment.BodyRef, payload []byte) bool {
		if w := f.unread[0]; ref == w.Body.Ref {
			digest := segment.DigestOf(payload)
			if f.bytes+len(payload) > fetchBytes || !w.Loose && digest != w.Body.Digest {
				return false
			}
			f.frames = append(f.frames, codec.AppendBody(nil, ref, digest, payload))
			f.bytes, f.unread = f.bytes+len(payload), f.unread[1:]
		}
		return len(f.unread) > 0 && follows(ref, f.unread[0])
	})
	return len(f.unread) < before
}

// follows reports whether a wanted body is inline, and is probably stored shortly after another.
func follows(ref segment.BodyRef, w codec.Want) bool {
	next := w.Body.Ref
	return !w.Body.Large && next.Term == ref.Term && next.Seq > ref.Seq && next.Seq <= ref.Seq+runGapMax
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
	case corrupt(err) && !w.Body.Large:
		body, failed := log.HiddenBody(w.Body.Ref)
		if body == nil || !w.Loose && segment.DigestOf(body) != w.Body.Digest {
			return 0, cmp.Or(failed, err)
		}
		f.frames = append(f.frames, codec.AppendBody(nil, w.Body.Ref, segment.DigestOf(body), body))
		return len(body), nil
	case err != nil:
		return 0, err
	case r.Commit().Large:
		w.Body = r.Commit()
		f.Large, f.large = append(f.Large, w.Body), append(f.large, w)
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
	// Taken reports whether a body that the log lacked has left staging for the log. Only a survey needs it.
	Taken func(segment.Commit) bool
	// OthersLack reports whether every other member has said that it has no readable copy of a body. It may be nil.
	OthersLack func(segment.BodyRef) bool
}

// Lost reports whether no replica can read a committed body. A leader reports it as settled, so that the requester goes
// on with a tombstone.
func (r *Responder) Lost(d Damaged) bool {
	return r.Leader && d.Index <= r.Applied && corrupt(d.Err) && r.OthersLack != nil && r.OthersLack(d.Body.Ref)
}

// Responses returns the frames that answer the request, apart from the large bodies. It may be called once.
func (f *Fetched) Responses(r *Responder) [][]byte {
	var settled, absent, lacking []segment.BodyRef
	deny := func(w codec.Want, sure bool) {
		if c := r.Staged(w.Body.Ref); sure && w.Survey && !c.Inline && c.File == nil {
			lacking = append(lacking, w.Body.Ref)
		} else {
			absent = append(absent, w.Body.Ref)
		}
	}
	for _, w := range f.missing {
		if c := r.Staged(w.Body.Ref); c.Inline && (w.Loose || c.Digest == w.Body.Digest) {
			f.frames = append(f.frames, codec.AppendBody(nil, w.Body.Ref, c.Digest, c.Payload))
		} else if r.settled(w) {
			settled = append(settled, w.Body.Ref)
		} else {
			deny(w, w.Survey && !r.Taken(w.Body))
		}
	}
	for _, d := range f.Damaged {
		if r.Lost(d) {
			settled = append(settled, d.Body.Ref)
		} else {
			deny(d.Want, corrupt(d.Err))
		}
	}
	if len(lacking) > 0 {
		f.frames = append(f.frames, codec.EncodeLacking(lacking))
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
