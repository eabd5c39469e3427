package session

import (
	"bytes"
	"encoding/binary"
	"io"

	"weida/broker/endpoint"
	"weida/broker/endpoint/transport"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/raftstore"
)

// A body's stream between a node that forwards and a leader may begin with a note: noteMark, and then a struct of fixed
// size. No frame begins with that byte. A publish has a keptNote, and a delivery a storedNote.
const noteMark = 0

const (
	// keptBodyMax is the length of the largest body that a node keeps for its replica while it forwards it.
	keptBodyMax = 16 << 20
	// keptBytesMax limits those bodies together, whatever the memory budget.
	keptBytesMax = 64 << 20
)

// keptNote names the copy of a published body. It is zero if there is none.
type keptNote = raftstore.KeptBody

func encodeNote[N keptNote | storedNote](note *N) []byte {
	b, _ := binary.Append([]byte{noteMark}, binary.BigEndian, note) // fails only for a type without a fixed size
	return b
}

// readNote reads the note of a stream, if it has one, and returns the rest. A stream that has failed repeats its error.
func readNote[N keptNote | storedNote](stream io.Reader) (note N, rest io.Reader) {
	first := make([]byte, 1)
	if n, _ := io.ReadFull(stream, first); n == 0 || first[0] != noteMark {
		return note, io.MultiReader(bytes.NewReader(first[:n]), stream)
	}
	_ = binary.Read(stream, binary.BigEndian, &note) // leaves the note empty after an error
	return note, stream
}

// isForwarded reports whether the connection comes from another node.
func (s *session) isForwarded() bool { return s.conn.Role() == endpoint.RoleNode }

// keep returns how to relay the body of a publish. Each gets a note, so that a client cannot write its own.
func (r *relay) keep(m *wire.Publish) bodyRelay {
	own := *m
	own.Headers = bytes.Clone(m.Headers)
	return func(to io.Writer, from transport.ReceiveStream) error {
		var in io.Reader = from
		var note keptNote
		if name, kept := r.beginCopy(&own); kept != nil {
			defer func() { _ = kept.Close() }() // it is in memory, and never fails
			_, _ = kept.Write(own.Headers)
			head := wire.Append(nil, &wire.BodyHead{Length: own.Length})
			note, in = name, io.TeeReader(from, &skipWriter{kept, len(head)})
		}
		return copyPieces(to, encodeNote(&note), in)
	}
}

// beginCopy returns nil unless this node has a replica, and the leader is likely to store the body as it is.
func (r *relay) beginCopy(m *wire.Publish) (keptNote, io.WriteCloser) {
	q, refused := r.server.o.Queues.Local(r.queue)
	if refused != nil || m.Length > keptBodyMax || m.Codec == wire.NoCodec && q.Codec() != wire.NoCodec {
		return keptNote{}, nil
	}
	limit := min(r.server.o.Memory.Part(memory.KeptBodiesDivisor), keptBytesMax)
	return q.Group().KeepBody(engine.StoredLength(m), limit)
}

// skipWriter leaves out the first bytes.
type skipWriter struct {
	to   io.Writer
	skip int
}

func (w *skipWriter) Write(p []byte) (int, error) {
	skipped := min(w.skip, len(p))
	w.skip -= skipped
	n, err := w.to.Write(p[skipped:])
	return skipped + n, err
}

// keptCopy returns another node's copy of what this node stores of a stream, or nil.
func (p *producer) keptCopy(in *bodyStream) *raftstore.KeptBody {
	if in.note.Node == 0 || in.compressed != nil {
		return nil
	}
	return new(in.note)
}
