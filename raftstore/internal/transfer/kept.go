package transfer

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

const (
	// keptPieceBytes is the size of the buffers of a kept body. A medium body has only one.
	keptPieceBytes = segment.MediumMax
	// keptTicks is how long a complete body waits for its leader to name it.
	keptTicks = 50
)

var errNotKept = errors.New("raftstore: this node has not kept the body")

// Kept holds copies of the bodies that a node forwards to their leaders. A leader then sends that node only a digest.
// A copy that has this digest is treated like a body that has arrived. Otherwise the replica requests the body. Copies
// are named by numbers, because a client can make two bodies with one digest. Kept is safe for concurrent use, and its
// zero value is empty.
type Kept struct {
	mu sync.Mutex
	// guarded by mu
	complete []keptBody // oldest first
	bytes    int64      // the lengths of all bodies that are complete, being written or being stored
	last     uint64     // the number of the newest copy
	now      int64      // in ticks
}

type keptBody struct {
	number  uint64
	length  int64
	pieces  [][]byte
	digest  segment.Digest
	expires int64
}

// Begin returns the number and the writer of a copy of n bytes, or nil if all copies would then exceed limit. The copy
// is complete with its last byte. Close discards an incomplete one.
func (k *Kept) Begin(n, limit int64) (uint64, io.WriteCloser) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if n <= segment.InlineMax || n > limit-k.bytes {
		return 0, nil
	}
	k.bytes += n
	k.last++
	return k.last, &keptWriter{kept: k, body: keptBody{number: k.last, length: n}, left: n}
}

type keptWriter struct {
	kept  *Kept
	body  keptBody
	left  int64
	space []byte // the rest of the last piece
	hash  segment.Hasher
}

// Write ignores what follows the body's last byte.
func (w *keptWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && w.left > 0; {
		if len(w.space) == 0 {
			w.space = base.NewBuffer(int(min(w.left, keptPieceBytes)))
			w.body.pieces = append(w.body.pieces, w.space)
		}
		n := copy(w.space, rest)
		w.hash.Write(rest[:n])
		w.space, rest = w.space[n:], rest[n:]
		if w.left -= int64(n); w.left == 0 {
			w.body.digest = w.hash.Sum()
			w.kept.add(w.body)
		}
	}
	return len(p), nil
}

func (w *keptWriter) Close() error {
	if w.left > 0 {
		w.left = 0
		w.kept.release(w.body.length)
	}
	return nil
}

func (k *Kept) add(b keptBody) {
	k.mu.Lock()
	defer k.mu.Unlock()
	b.expires = k.now + keptTicks
	k.complete = append(k.complete, b)
}

func (k *Kept) release(n int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.bytes -= n
}

// take removes a body and returns its pieces, or nil. The caller releases the length of a body that it gets.
func (k *Kept) take(number uint64, length int64, d segment.Digest) [][]byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, b := range k.complete {
		if b.number == number && b.digest == d && b.length == length {
			k.complete = slices.Delete(k.complete, i, i+1)
			return b.pieces
		}
	}
	return nil
}

func (k *Kept) tick() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.now++
	expired := 0
	for ; expired < len(k.complete) && k.complete[expired].expires <= k.now; expired++ {
		k.bytes -= k.complete[expired].length
	}
	k.complete = slices.Delete(k.complete, 0, expired)
}

// Frame returns what a codec.KeptFrame stands for: the frame of the body, or one that reports it as absent.
func (k *Kept) Frame(number uint64, c segment.Commit) codec.Payload {
	pieces := k.take(number, c.Length, c.Digest)
	if pieces == nil {
		return codec.Payload{Kind: codec.AbsentFrame, Refs: []segment.BodyRef{c.Ref}}
	}
	k.release(c.Length)
	return codec.Payload{Kind: codec.BodyFrame, Body: c, Bytes: pieces[0], Frame: pieces[0]}
}

// keptStream reads a codec.KeptStream as the codec.BodyStream that it stands for. Its user must call close.
type keptStream struct {
	kept   *Kept
	head   *codec.StreamHead
	in     io.Reader
	pieces [][]byte // nil until the digest has arrived
}

func (s *keptStream) Read(p []byte) (int, error) {
	if s.pieces == nil {
		var d segment.Digest
		if _, err := io.ReadFull(s.in, d[:]); err != nil {
			return 0, err
		}
		if s.pieces = s.kept.take(s.head.Copy, s.head.Length, d); s.pieces == nil {
			return 0, errNotKept
		}
		var parts []io.Reader
		for _, piece := range s.pieces {
			parts = append(parts, bytes.NewReader(piece))
		}
		s.in = io.MultiReader(append(parts, bytes.NewReader(d[:]), s.in)...)
	}
	return s.in.Read(p)
}

func (s *keptStream) close() {
	for _, piece := range s.pieces {
		if s.kept.release(int64(len(piece))); base.Reusable(piece) {
			base.FreeBuffer(piece)
		}
	}
}
