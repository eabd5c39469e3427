package load

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/workload/checker"
)

// UniqueLength is the shortest body that identifies a message without a producer id.
const UniqueLength = 16

// Message is a message whose sends and results are recorded.
type Message struct {
	checker.Publish               // without Ref
	Within          time.Duration // see client.Message

	history *checker.Recorder
	number  uint64 // is unique in the history
	text    bool   // the body is compressible
}

// NewMessage makes a message. id is the producer id. Without one it is "", and seq is 0.
func NewMessage(h *checker.Recorder, q checker.Queue, id string, seq uint64, length int, want wire.Want) *Message {
	m := &Message{history: h, number: h.Ref(), Publish: checker.Publish{
		Queue: q, Want: checker.Of(want), Message: checker.Message{Producer: id, Seq: seq, Length: int64(length)},
	}}
	m.Digest = checker.DigestOf(m.body())
	return m
}

// Compressible gives a new message a body that compresses, and returns the message.
func (m *Message) Compressible() *Message {
	m.text = true
	m.Digest = checker.DigestOf(m.body())
	return m
}

func (m *Message) String() string { return fmt.Sprintf("message %d of queue %s", m.number, m.Name) }

// NamedInBody returns the producer id and the sequence that the first line of a message's body names.
func NamedInBody(body []byte) (id string, seq uint64, ok bool) {
	var queue string
	_, err := fmt.Fscanf(bytes.NewReader(body), "queue %s producer %s seq %d message", &queue, &id, &seq)
	return id, seq, err == nil
}

// body makes the same random bytes at each call. If there is room, they begin with a line that names the message.
func (m *Message) body() []byte {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], m.number)
	binary.LittleEndian.PutUint64(seed[8:], m.UID)
	b := make([]byte, m.Length)
	_, _ = rand.NewChaCha8(seed).Read(b) // it cannot fail
	if m.text {
		MakeCompressible(b)
	}
	line := fmt.Sprintf("queue %s producer %s seq %d message %d\n", m.Name, cmp.Or(m.Producer, "-"), m.Seq, m.number)
	if len(line)+UniqueLength <= len(b) {
		copy(b, line)
	}
	return b
}

// Send records a send and hands the message to a producer. It records the result, and then passes it to done. If the
// producer does not take the message, the result is a refusal and Send also returns the error.
func (m *Message) Send(ctx context.Context, p *client.Producer, done func(client.Result)) error {
	return m.SendRecorded(ctx, p, m.Record(), done)
}

// SendRecorded is Send after a call of Record, which has returned answered.
func (m *Message) SendRecorded(ctx context.Context, p *client.Producer, answered, done func(client.Result)) error {
	return sendOrRefuse(ctx, p, m.clientMessage(), func(r client.Result) {
		answered(r)
		done(r)
	})
}

func (m *Message) clientMessage() client.Message {
	out := client.Message{Bytes: m.body(), Want: m.Want.Evidence, Seq: m.Seq, Within: m.Within, IdempotencyKey: m.Key}
	out.Delay = m.Delay
	if m.Length > wire.InlineMax || m.number%2 == 0 { // a small body may be passed in either way
		out.Body, out.Length = bytes.NewReader(out.Bytes), m.Length
		out.Bytes = nil
	}
	return out
}

// sendOrRefuse is p.Send, but it also reports a message that the producer does not take.
func sendOrRefuse(ctx context.Context, p *client.Producer, m client.Message, report func(client.Result)) error {
	err := p.Send(ctx, m, report)
	if err != nil {
		report(client.Result{Outcome: client.Refused, Err: &wire.Error{Code: wire.ConnectionLost, Detail: err.Error()}})
	}
	return err
}

// SendAndWait is Send, and waits for the result until ctx ends.
func (m *Message) SendAndWait(ctx context.Context, p *client.Producer) (client.Result, error) {
	result := make(chan client.Result, 1)
	err := m.Send(ctx, p, func(r client.Result) { result <- r })
	select {
	case r := <-result:
		return r, err
	case <-ctx.Done():
		return client.Result{}, ctx.Err()
	}
}

// Record records the start of a send, and returns the function that records its result.
func (m *Message) Record() (answered func(client.Result)) {
	e := m.Publish
	e.Ref = m.history.Ref()
	m.history.Note(&e)
	return func(r client.Result) {
		m.history.Note(&checker.Answer{
			Ref: e.Ref, Outcome: r.Outcome, Evidence: checker.Of(r.Evidence), Committed: r.Committed, Offset: r.Offset,
			Term: r.Term, Code: resultCode(r.Err), Repeat: r.Repeat,
		})
	}
}

func resultCode(err *wire.Error) wire.Code {
	if err == nil {
		return wire.OK
	}
	return err.Code
}
