package mover

import (
	"io"
	"strings"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// moveSource reads the messages that a Mover takes out of a queue.
type moveSource struct{ *engine.Queue }

// openMoved returns the headers and the payload of a message. The caller closes the payload.
func (s moveSource) openMoved(m *queue.Message) (wire.Headers, io.ReadCloser, error) {
	encoded, payload, err := s.OpenMessage(*m)
	if err != nil {
		return nil, nil, err
	}
	headers, err := wire.ParseHeaders(encoded)
	if err != nil {
		_ = payload.Close() // read only
		return nil, nil, err
	}
	return headers, payload, nil
}

func (s moveSource) headersOf(m *queue.Message) (wire.Headers, error) {
	if m.HeaderBytes == 0 {
		return nil, nil
	}
	headers, payload, err := s.openMoved(m)
	if err != nil {
		return nil, err
	}
	return headers, payload.Close()
}

// messageAt returns the message at an offset, if it is in the queue.
func (s moveSource) messageAt(offset uint64) (_ queue.Message, present bool) {
	if found, _, _ := s.Peek(offset, 1); len(found) == 1 && found[0].Offset == offset {
		return found[0], true
	}
	return queue.Message{}, false
}

// restorePrefix begins the producer id of `weida restore`.
const restorePrefix = "restore-"

// isRestored reports whether a restore has stored the message at an offset. A restore binds exchanges last, so the lack
// of a route does not show that the message needs no further copy.
func (s moveSource) isRestored(offset uint64) bool {
	m, _ := s.messageAt(offset)
	return strings.HasPrefix(m.Producer, restorePrefix)
}

func (s moveSource) holds(offset uint64) bool {
	_, present := s.messageAt(offset)
	return present
}

// movedLength returns the length that a message has in its target, with the headers of a dead letter or a redrive. It
// leaves out what the stamp of a move adds.
func (s moveSource) movedLength(m *queue.Message) uint64 {
	headers, err := s.headersOf(m)
	if err != nil {
		return m.Length
	}
	return engine.PayloadLength(m) + uint64(len(movedHeaders(s.Name(), m, headers, new(queue.MoveStamp)).Append(nil)))
}

// exceededLimit returns the field of the target's spec that a message exceeds all by itself, or "".
func (s moveSource) exceededLimit(msg *queue.Message, target *control.Queue) string {
	limits, payload := target.Spec.Limits, engine.PayloadLength(msg)
	switch {
	case limits.MessageBytes != 0 && payload > limits.MessageBytes:
		return "limits.messageBytes"
	case exceedsLength(&target.Spec.Delivery, payload):
		return "delivery.maxLengthBytes"
	case limits.Bytes == 0 || msg.Length+wire.HeadersMax+queue.MessageCost <= limits.Bytes: // whatever the move adds
		return ""
	case payload+queue.MessageCost > limits.Bytes || s.movedLength(msg)+queue.MessageCost > limits.Bytes:
		return "limits.bytes"
	}
	return ""
}

func (s moveSource) isReadable(msg *queue.Message) bool {
	_, payload, err := s.openMoved(msg)
	if err == nil {
		_, err = io.Copy(io.Discard, payload)
		_ = payload.Close() // read only
	}
	return err == nil
}

// exceedsLength reports whether a queue with a policy refuses a mover's payload of n bytes even when it is empty.
func exceedsLength(p *control.DeliveryPolicy, n uint64) bool {
	refuses := p.RejectPublish || p.RejectPublishDLX && !p.KeepsDeadLetters()
	return refuses && (p.MaxLengthBytes != 0 || p.MaxLengthBytesZero) && n > p.MaxLengthBytes
}

// read returns the result of f, which is as for engine.Queue.Read.
func read[T any](q *engine.Queue, f func(*queue.State) T) (result T) {
	q.Read(func(s *queue.State) { result = f(s) })
	return result
}
