package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"weida/broker/control/feature"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/raftstore"
	"weida/segment"
)

// A message is stored as one body: its encoded headers, then its payload. The publish command has the length of the
// headers, so they are replicated with the body and are in no entry.

// checkOptions refuses invalid headers, and an invalid delay or time to live.
func (q *Queue) checkOptions(f *wire.Publish, scheduled bool) *wire.Error {
	if len(f.Headers) == 0 && f.Delay|f.TTL == 0 {
		return nil
	}
	if err := checkMessageTime("delay", f.Delay); err != nil {
		return err
	}
	if err := checkMessageTime("time to live", f.TTL); err != nil {
		return err
	}
	if err := q.checkDelay(f); err != nil && !scheduled {
		return err
	}
	if len(f.Headers) == 0 {
		return nil
	}
	return wire.CheckHeaders(f.Headers)
}

// checkMessageTime refuses a message's delay or time to live, in milliseconds, that is too long.
func checkMessageTime(name string, ms uint64) *wire.Error {
	if ms > feature.LongTimeMaxMS {
		return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf("The %s is %d ms; the limit is ten years", name, ms)}
	}
	return nil
}

// checkDelay refuses a delay during which the queue's time to live ends. It lets a message pass whose own time to live
// ends during the delay: its producer means it to expire. A restored message was admitted under an earlier policy.
func (q *Queue) checkDelay(f *wire.Publish) *wire.Error {
	if f.Delay == 0 || f.TTL != 0 && f.TTL <= f.Delay || f.Restored != nil {
		return nil
	}
	policy := q.Delivery()
	ttl, delay := time.Duration(policy.TTL), time.Duration(f.Delay)*time.Millisecond
	if !policy.TTLZero && (ttl == 0 || delay < ttl) {
		return nil
	}
	return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
		"The queue's ttl of %v counts from the publish, so the message would expire during its delay of %v", ttl, delay)}
}

// StoredLength returns the length of the body in which an admitted message is stored: its headers and its payload.
func StoredLength(f *wire.Publish) int64 { return int64(len(f.Headers)) + int64(sentLength(f)) }

// Item returns the item that publishes f from memory. stored is f.Headers followed by the payload, and has at most
// segment.MediumMax bytes. Headers can make a medium body of a payload that came inline.
func (p *Producer) Item(f *wire.Publish, stored []byte) raftstore.Item {
	untraced := p.untracedHasher(f)
	if untraced == nil {
		return memoryItem(p.Command(f), stored)
	}
	untraced.Add(stored[len(f.Headers):])
	var c queue.Command
	setUntraced(&c, untraced.Sum())
	p.describe(&c, f)
	return memoryItem(c.Append(nil), stored)
}

func memoryItem(command, stored []byte) raftstore.Item {
	return raftstore.Item{Command: command, HasBody: true, Inline: stored, Medium: len(stored) > segment.InlineMax}
}

// MessageFile stores a message with a large payload in a file of its own. Its user ends with Finish or Abort.
// Its errors are refusals. They end the producer's stream if the queue has moved.
type MessageFile struct {
	producer *Producer
	body     raftstore.BodyWriter
	command  queue.Command
	stored   *segment.Hasher             // of headers and payload; nil without headers
	untraced *compression.UntracedHasher // of the payload as it is written; nil unless the queue ignores trace headers
}

// NewKeptFile starts the file of an admitted message, and writes its headers. Another node has kept a copy of the
// message, unless kept is nil. The errors are those of raftstore.Group.NewBody.
func (p *Producer) NewKeptFile(f *wire.Publish, kept *raftstore.KeptBody) (*MessageFile, error) {
	body, err := p.q.Group().NewKeptBody(StoredLength(f), kept)
	if err != nil {
		_ = p.explain(err) // ends the stream if the queue has moved
		return nil, err
	}
	file := &MessageFile{producer: p, body: body}
	p.describe(&file.command, f)
	if len(f.Headers) > 0 {
		file.stored = new(segment.Hasher)
		if _, err := file.Write(f.Headers); err != nil {
			file.Abort()
			return nil, err
		}
	}
	file.untraced = p.untracedHasher(f)
	return file, nil
}

// Write appends a piece of the payload.
func (f *MessageFile) Write(b []byte) (int, error) {
	if f.stored != nil {
		f.stored.Write(b)
	}
	f.untraced.Add(b)
	n, err := f.body.Write(b)
	if err != nil {
		return n, f.producer.explain(err)
	}
	return n, nil
}

// Finish completes the file and returns the item that publishes the message. The caller has verified that payload is
// the digest of what it wrote. After an error the file is gone.
func (f *MessageFile) Finish(payload segment.Digest) (raftstore.Item, error) {
	setUntraced(&f.command, f.untraced.Sum())
	return f.finish(payload, payload)
}

// finish takes the digest of the payload as it was written, and that of its original.
func (f *MessageFile) finish(stored, original segment.Digest) (raftstore.Item, error) {
	if f.stored != nil {
		stored, f.command.PayloadDigest = f.stored.Sum(), original
	}
	if err := f.body.Finish(stored); err != nil {
		f.Abort()
		return raftstore.Item{}, f.producer.explain(err)
	}
	return raftstore.Item{Command: f.command.Append(nil), HasBody: true, Large: f.body}, nil
}

// Abort removes the file. It does nothing once the item is proposed.
func (f *MessageFile) Abort() { f.body.Abort() }

// MessageOf returns the message of an Assigned effect.
func MessageOf(e queue.Effect) queue.Message {
	return queue.Message{
		Offset: e.Offset, Attempt: e.Attempt, Open: true, Ref: e.Ref, Large: e.Large, Length: e.Length,
		HeaderBytes: e.HeaderBytes, Codec: e.Codec, Producer: e.Producer, Seq: e.Seq,
	}
}

// PayloadLength returns the length of the original payload of a message.
func PayloadLength(m *queue.Message) uint64 { return m.Length - uint64(m.HeaderBytes) }

// PayloadDigest returns the digest of the original payload of a message whose Large is not nil.
func PayloadDigest(m queue.Message) segment.Digest {
	if m.HeaderBytes == 0 && m.Codec == 0 {
		return m.Large.Digest
	}
	return m.Large.PayloadDigest
}

// OpenMessage is OpenStored, except that the reader decompresses a compressed payload.
func (q *Queue) OpenMessage(m queue.Message) (headers []byte, payload raftstore.BodyReader, err error) {
	if headers, payload, err = q.OpenStored(m); err != nil || m.Codec == 0 {
		return headers, payload, err
	}
	n := int64(PayloadLength(&m))
	return headers, &originalPayload{compression.NewReader(payload, wire.Codec(m.Codec), n), payload, n}, nil
}

// OpenStored returns the encoded headers of a message and a reader of its stored payload, which the caller closes. The
// headers stay valid after that. The errors are those of raftstore.Group.OpenBody.
func (q *Queue) OpenStored(m queue.Message) (headers []byte, payload raftstore.BodyReader, err error) {
	body, err := q.OpenBody(m.Ref, m.Large)
	if err != nil || m.HeaderBytes == 0 {
		return nil, body, err
	}
	if headers, payload, err = splitBody(body, int64(m.HeaderBytes), m.Large != nil); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("headers of message %d: %w", m.Offset, err), body.Close())
	}
	return headers, payload, nil
}

// splitBody reads the first n bytes of a body, and returns a reader of the rest that closes the body.
func splitBody(body raftstore.BodyReader, n int64, large bool) ([]byte, raftstore.BodyReader, error) {
	if n > body.Length() {
		return nil, nil, fmt.Errorf("they have %d bytes, and the stored body has %d", n, body.Length())
	}
	if large {
		headers := make([]byte, n)
		_, err := io.ReadFull(body, headers)
		return headers, &filePayload{BodyReader: body, length: body.Length() - n}, err
	}
	whole := body.Bytes()
	if whole == nil {
		whole = make([]byte, body.Length())
		if _, err := io.ReadFull(body, whole); err != nil {
			return nil, nil, err
		}
	}
	payload := &memoryPayload{Closer: body, bytes: whole[n:]}
	payload.Reset(payload.bytes)
	return bytes.Clone(whole[:n]), payload, nil
}

// filePayload reads a large body whose headers have been read.
type filePayload struct {
	raftstore.BodyReader
	length int64
}

func (p *filePayload) Length() int64 { return p.length }

// memoryPayload reads what follows the headers of an inline or medium body.
type memoryPayload struct {
	bytes.Reader
	io.Closer
	bytes []byte
}

func (p *memoryPayload) Length() int64 { return int64(len(p.bytes)) }

// Bytes returns the whole payload. The caller must not change it.
func (p *memoryPayload) Bytes() []byte { return p.bytes }
