package httpmsg

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"unicode/utf8"

	"weida/broker/admin/httpapi"
	"weida/broker/client"
	"weida/broker/wire"
)

// textBodyMax is the size of the largest body that is sent as text, in bytes. A larger one is passed on in Base64 while
// it arrives, because only its end would show whether it is UTF-8.
const textBodyMax = 256 << 10

// messageList writes a response that begins with a list of messages. It holds one piece of it in memory at a time.
type messageList struct {
	x      *call
	piece  []byte
	count  int
	broken bool  // the last message is of a history, and has only a part of its body
	err    error // why the response cannot be completed
}

func newMessageList(x *call) *messageList {
	return &messageList{x: x, piece: []byte(`{"messages":[`)}
}

// describeMessage returns a message without its body.
func describeMessage(d *client.Delivery) *Message {
	m := &Message{
		Offset: d.Offset, Attempt: d.Attempt, Producer: d.Producer, Seq: d.Seq, Size: d.Length,
		Headers: make(map[string]string, len(d.Headers)),
	}
	for _, h := range client.ExpandHeaders(d.Headers) {
		if utf8.ValidString(h.Value) {
			m.Headers[h.Key] = h.Value
			continue
		}
		if m.HeadersBase64 == nil {
			m.HeadersBase64 = make(map[string]string)
		}
		m.HeadersBase64[h.Key] = base64.StdEncoding.EncodeToString([]byte(h.Value))
	}
	m.Priority, m.Exchange, m.RoutingKey = d.Priority(), m.Headers[wire.HeaderExchange], m.Headers[wire.HeaderRoutingKey]
	m.Group = m.Headers[wire.HeaderGroup]
	if s := d.State; s != nil {
		m.DelaySeconds, m.TTLSeconds, m.Dead = s.Delay.Seconds(), s.TTL.Seconds(), s.Dead
	}
	if x := d.Details; x != nil {
		if m.AgeSeconds, m.LastError = x.Age.Seconds(), x.Error; x.Held {
			m.Holder = &Holder{x.HeldFor.Seconds(), x.Subscription, x.Client, x.From}
		}
	}
	return m
}

// add adds a message with the first n bytes of its body. If it returns an error, the body could not be read and nothing
// was added.
func (l *messageList) add(m *Message, body io.Reader, n int64) error {
	head := make([]byte, min(n, textBodyMax))
	if _, err := io.ReadFull(body, head); err != nil {
		return err
	}
	m.Truncated = n < m.Size
	if n > textBodyMax {
		l.addStreamed(m, io.MultiReader(bytes.NewReader(head), body), n)
		return nil
	}
	text := head
	if m.Truncated {
		text = withoutPartialRune(head)
	}
	if utf8.Valid(text) {
		m.Body = new(string(text))
	} else {
		m.BodyBase64 = new(base64.StdEncoding.EncodeToString(head))
	}
	l.addEncoded(m)
	return nil
}

// withoutPartialRune removes the first bytes of a character from the end of a text.
func withoutPartialRune(text []byte) []byte {
	for i := len(text) - 1; i >= 0 && i > len(text)-utf8.UTFMax; i-- {
		if utf8.RuneStart(text[i]) && !utf8.FullRune(text[i:]) {
			return text[:i]
		}
	}
	return text
}

func (l *messageList) addEncoded(m *Message) {
	l.begin(bytes.TrimSuffix(httpapi.Encode(m), []byte("\n")))
}

func (l *messageList) addStreamed(m *Message, body io.Reader, n int64) {
	l.begin(append(bytes.TrimSuffix(httpapi.Encode(m), []byte("}\n")), `,"bodyBase64":"`...))
	encoder := base64.NewEncoder(base64.StdEncoding, l)
	_, err := io.CopyN(encoder, body, n)
	if err = errors.Join(err, encoder.Close()); errors.Is(err, client.ErrRecordBroken) {
		// If the response were aborted, a reader would ask for a damaged body again and again.
		l.broken = true
		l.put([]byte(`","bodyError":"the rest of the body cannot be read`))
	} else if err != nil {
		l.err = err
	}
	l.put([]byte(`"}`))
}

// begin starts the next item of the list.
func (l *messageList) begin(text []byte) {
	if l.count++; l.count > 1 {
		l.put([]byte(","))
	}
	l.put(text)
}

// Write implements io.Writer.
func (l *messageList) Write(p []byte) (int, error) {
	if l.put(p); l.err != nil {
		return 0, l.err
	}
	return len(p), nil
}

func (l *messageList) put(p []byte) {
	for len(p) > 0 && l.err == nil {
		n := min(len(p), httpapi.Chunk-len(l.piece))
		if l.piece, p = append(l.piece, p[:n]...), p[n:]; len(l.piece) == httpapi.Chunk {
			l.send()
		}
	}
}

func (l *messageList) send() {
	l.x.w.Header().Set("Content-Type", "application/json")
	l.err = l.x.writeOrYield(func() error {
		_, err := l.x.w.Write(l.piece)
		return err
	})
	l.piece = l.piece[:0]
}

// end closes the list, adds further members of the response, and reports whether all of it was sent. If not, the
// connection is aborted, so that the client cannot take a part for the whole.
func (l *messageList) end(members string) bool {
	if l.put([]byte("]" + members + "}\n")); l.err == nil {
		l.send()
	}
	if l.err == nil {
		l.err = l.x.writeOrYield(http.NewResponseController(l.x.w).Flush)
	}
	l.x.Incomplete = l.err != nil
	return l.err == nil
}

// bodyFailure says why a stored body could not be read.
func bodyFailure(err error) *wire.Error {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e
	}
	if _, ok := errors.AsType[*client.DigestError](err); ok {
		return &wire.Error{Code: wire.BodyDamaged}
	}
	return &wire.Error{Code: wire.NotReady, Detail: "The queue's leader stopped sending a body"}
}
