//go:build full

package protocol_test

import (
	"errors"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/segment"
)

// large sends a PUBLISH with a body on a stream of its own, which the caller fills.
func large(l *rig.Line, seq, length uint64) *quic.SendStream {
	l.T.Helper()
	s, err := l.Conn.OpenUniStreamSync(l.Ctx)
	l.Check(err)
	l.Check(s.SetWriteDeadline(time.Now().Add(inprocess.Timeout)))
	l.Send(&wire.Publish{Seq: seq, Low: 1, Large: true, Stream: uint64(s.StreamID()), Length: length})
	return s
}

// fill writes head, body and digest to a body's stream and closes it.
func fill(s *quic.SendStream, length uint64, body []byte, digest segment.Digest) error {
	b := append(append(wire.Append(nil, &wire.BodyHead{Length: length}), body...), digest[:]...)
	_, err := s.Write(b)
	return errors.Join(err, s.Close())
}

// putLarge publishes a body on a stream of its own. The node must read all of it.
func putLarge(l *rig.Line, seq uint64, body []byte) {
	l.T.Helper()
	n := uint64(len(body))
	l.Check(fill(large(l, seq, n), n, body, segment.DigestOf(body)))
}

// spoiled is for a body that the node may stop reading at any point, or never; its answer is what counts.
func spoiled(error) {}
