package segment

import (
	"bytes"

	"github.com/zeebo/xxh3"
)

// A damaged body costs an open log only that message. With Known.PassBodies, the same holds for a log that is opened.
// The headers of its batch still form the chain, so all other records are proved.

// refBits is the size of the ref at the start of a body record's content.
const refBits = 128

// damagedBody returns the body record at the start of b, whose header h verifies and whose content does not. The
// record has a copy of the content. If the damage is one flipped bit of the ref, the copy has the true ref.
func damagedBody(b []byte, h head, seed uint64, pos int64) (Record, Chain) {
	body := bytes.Clone(b[HeaderSize : HeaderSize+h.length])
	for bit := range refBits {
		body[bit/8] ^= 1 << (bit % 8)
		if xxh3.HashSeed(body, seedAt(seed, pos)) == h.bodySum {
			break
		}
		body[bit/8] ^= 1 << (bit % 8)
	}
	return Record{Kind: KindBody, Pos: pos, Chain: h.chain, Body: body, Size: h.size}, h.hash
}

// passesBodies reports whether the batch at the scan position may have damaged bodies. No crash can have torn it.
func (s *scan) passesBodies() bool {
	return s.known.PassBodies && (s.position().Less(s.promise) || s.position().Less(s.end.Passed))
}

// run reads the batches and classifies the tail. After the verdict corrupt, it tries to pass the batch at which the
// scan has stopped.
func (s *scan) run() error {
	for {
		if err := s.readBatches(); err != nil {
			return err
		}
		if len(s.parts) == 0 {
			return s.classifyTail()
		}
		part, stopped, tried := s.part, s.position(), s.passesBodies()
		if err := s.classifyTail(); err != nil || s.end.Verdict != Corrupt || !s.known.PassBodies || tried || s.closed {
			return err
		}
		s.end.Passed = Position{stopped.Segment, stopped.Pos + 1}
		s.end.Err = nil
		s.part = part
		s.pos = stopped.Pos
	}
}
