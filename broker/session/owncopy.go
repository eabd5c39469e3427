package session

import (
	"bytes"
	"io"

	"weida/broker/endpoint/transport"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
	"weida/segment"
)

// A node that forwards a delivery reads the body from its own replica if it can. The leader does not know whether it
// can, and begins to send the body after a storedNote. The stream's small initial window holds the rest back until the
// node either reads on or stops the stream.

// storedNote says where each replica stores the body of a delivery.
type storedNote struct {
	Group  raftstore.GroupID
	Ref    queue.Ref
	Start  uint32 // of the payload, after the headers
	Large  bool
	Digest segment.Digest // of the whole of a large body, or else of the stored payload
}

// noteFor returns the note for a message whose frame is f, or nil. payload is nil for a large body.
func (d *delivery) noteFor(m *queue.Message, f *wire.Deliver, payload []byte) []byte {
	if !d.session.isForwarded() || (m.Codec != 0 && !d.asStored) {
		return nil
	}
	note := storedNote{Group: d.queue.ID(), Ref: m.Ref, Start: m.HeaderBytes, Digest: f.Digest}
	if m.Large != nil {
		note.Large, note.Digest = true, m.Large.Digest
	} else if m.Codec != 0 {
		note.Digest = segment.DigestOf(payload)
	}
	return encodeNote(&note)
}

// preferOwnCopy returns how to relay the body of a delivery with a length and a digest.
func (r *relay) preferOwnCopy(length uint64, digest segment.Digest) bodyRelay {
	return func(to io.Writer, from transport.ReceiveStream) error {
		note, rest := readNote[storedNote](from)
		held := r.medium.forDelivering()
		defer held.release()
		own := r.openOwnCopy(&note, int64(length), &held)
		if own == nil {
			return copyPieces(to, nil, rest)
		}
		defer func() { _ = own.Close() }() // read only
		head := wire.Append(nil, &wire.BodyHead{Length: length})
		var payload io.Reader = &fallbackReader{own: own, leader: rest, skip: int64(len(head)), left: int64(length)}
		if !note.Large {
			whole, err := inlineBytes(own)
			if err != nil || segment.DigestOf(whole) != note.Digest {
				return copyPieces(to, nil, rest)
			}
			from.CancelRead(0) // the leader goes on to the next message
			payload = bytes.NewReader(whole)
		}
		return copyPieces(paced(to, r.server.o.InlineBodies), head, io.MultiReader(payload, bytes.NewReader(digest[:])))
	}
}

// openOwnCopy returns this node's copy of a payload, or nil. It counts a medium body in held.
func (r *relay) openOwnCopy(note *storedNote, length int64, held *reservation) raftstore.BodyReader {
	q, refused := r.server.o.Queues.Local(r.queue)
	if refused != nil || q.ID() != note.Group {
		return nil
	}
	m := queue.Message{Ref: note.Ref, HeaderBytes: note.Start}
	if note.Large {
		m.Large = &queue.Large{Length: int64(note.Start) + length, Digest: note.Digest}
	} else if !held.add(length) {
		return nil
	}
	_, payload, err := q.OpenStored(m)
	if err != nil {
		return nil
	}
	return payload
}

// fallbackReader reads a large payload from this node's file, which verifies each byte before it returns it. After an
// error, it continues at the same position of the leader's stream.
type fallbackReader struct {
	own, leader io.Reader // own is nil after an error
	skip        int64     // bytes of leader before that position
	left        int64
}

func (f *fallbackReader) Read(p []byte) (n int, err error) {
	if f.left == 0 {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), f.left)]
	if f.own != nil {
		if n, err = f.own.Read(p); err != nil {
			f.own = nil
		}
		f.skip, f.left = f.skip+int64(n), f.left-int64(n)
		return n, nil
	}
	if _, err = io.CopyN(io.Discard, f.leader, f.skip); err == nil {
		n, err = f.leader.Read(p)
	}
	f.skip, f.left = 0, f.left-int64(n)
	return n, err
}
