package amqp

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// The descriptors of AMQP's frames and outcomes.
const (
	codeOpen, codeBegin, codeAttach, codeFlow, codeTransfer = 0x10, 0x11, 0x12, 0x13, 0x14
	codeDisposition, codeDetach, codeEnd, codeError         = 0x15, 0x16, 0x17, 0x1d
	codeAccepted, codeRejected, codeReleased, codeModified  = 0x24, 0x25, 0x26, 0x27
	codeSource, codeTarget                                  = 0x28, 0x29
	codeMechanisms, codeInit, codeOutcome                   = 0x40, 0x41, 0x44
)

var null, yes, no = []byte{0x40}, []byte{0x41}, []byte{0x42}

func uintOf(n int) []byte    { return binary.BigEndian.AppendUint32([]byte{0x70}, uint32(n)) }
func ubyteOf(n byte) []byte  { return []byte{0x50, n} }
func symbol(s string) []byte { return append([]byte{0xa3, byte(len(s))}, s...) }
func str(s string) []byte    { return append([]byte{0xa1, byte(len(s))}, s...) }

func composite(code byte, fields ...[]byte) []byte {
	content := bytes.Join(fields, nil)
	b := binary.BigEndian.AppendUint32([]byte{0, 0x53, code, 0xd0}, uint32(len(content)+4))
	return append(binary.BigEndian.AppendUint32(b, uint32(len(fields))), content...)
}

func condition(name goamqp.ErrCond, description string) []byte {
	return composite(codeError, symbol(string(name)), str(description))
}

// mockMessageMax is the mock broker's max-message-size.
const mockMessageMax = 1000

// mockBroker attaches one link at a time on each connection, and leaves the rest to the test.
type mockBroker struct {
	t           *testing.T
	address     string
	mechanism   string
	saslCode    byte
	product     string
	sendMax     uint64 // the max-message-size of a link to a source
	tls         *tls.Config
	refuse      func(attach []byte) []byte // returns the error with which to refuse a link, or nil
	links       chan *mockLink
	connections atomic.Int32
}

type mockLink struct {
	conn   net.Conn
	init   []value // the fields of sasl-init
	open   []value
	frames chan frame // flow, transfer and disposition; closed at the end of the connection
	sent   int
}

type frame struct {
	code    byte
	raw     []byte
	fields  []value
	payload *goamqp.Message
}

func startBroker(t *testing.T, b *mockBroker) *mockBroker {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	b.t, b.address, b.links = t, "amqp://"+l.Addr().String(), make(chan *mockLink, 8)
	if b.mechanism == "" {
		b.mechanism = "ANONYMOUS"
	}
	if b.tls != nil {
		b.address, l = "amqps://"+l.Addr().String(), tls.NewListener(l, b.tls)
	}
	go func(l net.Listener) {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			b.connections.Add(1)
			go b.serve(&mockLink{conn: conn, frames: make(chan frame, 4096)})
		}
	}(l)
	return b
}

func (b *mockBroker) serve(l *mockLink) {
	defer close(l.frames)
	defer func() { _ = l.conn.Close() }()
	l.echoProtocol()
	l.write(composite(codeMechanisms, symbol(b.mechanism)))
	var refusal []byte // of the last link
	for {
		f, ok := l.read()
		if !ok {
			return
		}
		switch f.code {
		case codeInit:
			l.init = f.fields
			l.write(composite(codeOutcome, ubyteOf(b.saslCode)))
			l.echoProtocol()
		case codeOpen:
			l.open = f.fields
			pair := append(symbol("product"), str(b.product)...)
			properties := append([]byte{0xc1, byte(len(pair) + 1), 2}, pair...)
			l.write(composite(codeOpen, str("mock"), null, null, null, null, null, null, null, null, properties))
		case codeBegin:
			l.write(composite(codeBegin, []byte{0x60, 0, 0}, uintOf(0), uintOf(5000), uintOf(5000)))
		case codeAttach:
			if b.refuse != nil {
				refusal = b.refuse(f.raw)
			}
			if l.attach(f.raw, b.sendMax, refusal); refusal == nil {
				b.links <- l
			}
		case codeDetach:
			if refusal == nil {
				l.write(composite(codeDetach, uintOf(0), yes))
			}
		case codeEnd:
			l.write(composite(codeEnd))
		case codeFlow, codeTransfer, codeDisposition:
			l.frames <- f
		}
	}
}

func (l *mockLink) attach(request []byte, sendMax uint64, refusal []byte) {
	fields := request[12:] // after the descriptor and the list's header
	name := fields[:2+int(fields[1])]
	isSink := fields[len(name)+1] == no[0] // the role follows a handle of one byte
	role := map[bool][]byte{true: yes, false: no}[isSink]
	if refusal != nil {
		l.write(composite(codeAttach, name, uintOf(0), role))
		l.write(composite(codeDetach, uintOf(0), yes, refusal))
		return
	}
	limit := binary.BigEndian.AppendUint64([]byte{0x80}, map[bool]uint64{true: mockMessageMax, false: sendMax}[isSink])
	l.write(composite(codeAttach, name, uintOf(0), role, ubyteOf(0), ubyteOf(0),
		composite(codeSource, str("q")), composite(codeTarget, str("q")), null, null, uintOf(0), limit))
	if isSink {
		l.write(composite(codeFlow, uintOf(0), uintOf(5000), uintOf(0), uintOf(5000), uintOf(0), uintOf(0), uintOf(100)))
	}
}

// echoProtocol and write leave their errors to the next read.
func (l *mockLink) echoProtocol() { _, _ = io.CopyN(l.conn, l.conn, 8) }

func (l *mockLink) write(body []byte) {
	header := binary.BigEndian.AppendUint32(nil, uint32(len(body)+8))
	_, _ = l.conn.Write(slices.Concat(header, []byte{2, body[2] / codeMechanisms, 0, 0}, body))
}

func (l *mockLink) read() (frame, bool) {
	var header [8]byte
	if _, err := io.ReadFull(l.conn, header[:]); err != nil {
		return frame{}, false
	}
	body := make([]byte, binary.BigEndian.Uint32(header[:])-8)
	if _, err := io.ReadFull(l.conn, body); err != nil || len(body) == 0 {
		return frame{}, err == nil
	}
	// With the descriptor of an amqp-value section, go-amqp decodes a frame as a message. That fails only for attach.
	f := frame{code: body[2], raw: body, payload: new(goamqp.Message)}
	if f.payload.UnmarshalBinary(append([]byte{0, 0x53, 0x77}, body[3:]...)) == nil {
		f.fields, _ = f.payload.Value.([]value)
	}
	return f, true
}

// next returns the next frame of a kind.
func (l *mockLink) next(t *testing.T, code byte) frame {
	t.Helper()
	for {
		f := await(t, l.frames)
		if f.code == 0 {
			t.Fatalf("the connection ended before a frame %#x", code)
		}
		if f.code == code {
			return f
		}
	}
}

func (l *mockLink) deliver(t *testing.T, m *goamqp.Message) {
	t.Helper()
	payload, err := m.MarshalBinary()
	must(t, err)
	l.transfer(payload)
}

func (l *mockLink) transfer(payload []byte) {
	tag := []byte{0xa0, 1, byte(l.sent)}
	l.write(append(composite(codeTransfer, uintOf(0), uintOf(l.sent), tag, uintOf(0)), payload...))
	l.sent++
}

func (l *mockLink) settle(id int, outcome []byte) {
	l.write(composite(codeDisposition, yes, uintOf(id), null, yes, outcome))
}

func (b *mockBroker) remote(source bool, policy map[string]string) driver.Remote {
	b.t.Helper()
	all := map[string]string{map[bool]string{true: "source", false: "target"}[source]: "/queues/q"}
	maps.Copy(all, policy)
	r, err := Driver{}.Parse(driver.Spec{Source: source, Address: b.address, Policy: all})
	must(b.t, err)
	return r
}

func options() driver.Options {
	return driver.Options{
		Name: "test", Window: 16, Evidence: wire.Stored(wire.Flushed), Credentials: driver.Credentials{TLS: new(tls.Config)},
	}
}

// deadline returns a context that only detects a hung test.
func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func await[T value](t *testing.T, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-deadline(t).Done():
		t.Fatal("timed out")
		panic("unreachable")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
