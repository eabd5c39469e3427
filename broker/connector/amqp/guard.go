package amqp

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	goamqp "github.com/Azure/go-amqp"

	"weida/internal/host/wait"
)

const (
	frameHeader = 8
	// frameMax is lenient: go-amqp asks for frames of at most 64 KiB.
	frameMax = 1 << 20
)

// The encodings with which a protocol header, two performatives and two sections of a message begin.
const (
	startProtocol = "AMQP"
	startAttach   = "\x00\x53\x12"
	startTransfer = "\x00\x53\x14"
	startData     = "\x00\x53\x75\xb0" // its length follows
	markTooLarge  = "\x00\x53\x77\x41" // the amqp-value true
)

// The indexes of fields in attach and transfer.
const fieldMaxMessageSize, fieldMore, fieldAborted = 10, 5, 9

var errFrame = errors.New("the broker sent bytes that are no valid AMQP 1.0 frame")

// guard is the connection from which go-amqp reads, above TLS. It keeps go-amqp from decoding messages on its own
// goroutines, where a bad message would end the link or the process.
//
// The guard turns the payload of each transfer frame into a data section. go-amqp so receives an envelope, whose data
// is the encoded message. The guard drops what exceeds the size limit, and stops reading while prefetchBytes wait.
// The connection has one link, so the frames of two messages never alternate.
type guard struct {
	net.Conn
	limit uint64 // of a message; 0 for a sink

	// Only Read uses these.
	in     *bufio.Reader
	frame  []byte // the last one
	unread []byte // its end
	size   uint64 // of the current message so far
	kept   int64  // how much of it go-amqp has

	waiting atomic.Int64    // bytes in the complete envelopes that are not opened yet
	opened  chan struct{}   // signalled when waiting falls
	discard func()          // ends a pause, and drops all further transfers
	closing context.Context // ended by discard
}

func newGuard(conn net.Conn, limit uint64) *guard {
	closing, discard := context.WithCancel(context.Background())
	return &guard{
		Conn: conn, limit: limit, in: bufio.NewReaderSize(conn, 32<<10),
		opened: make(chan struct{}, 1), closing: closing, discard: discard,
	}
}

// open decodes the message in an envelope. The error says why the message is unfit.
func (g *guard) open(envelope *goamqp.Message) (*goamqp.Message, error) {
	var encoded []byte
	if len(envelope.Data) == 1 {
		encoded = envelope.Data[0]
	} else {
		encoded = bytes.Join(envelope.Data, nil)
	}
	envelope.Data = nil
	g.waiting.Add(-int64(len(encoded)))
	wait.Notify(g.opened)
	if envelope.Value != nil {
		return nil, fmt.Errorf("it is larger than policy.maxMessageBytes, which is %d", g.limit)
	}
	m, err := unmarshal(encoded)
	if err == nil {
		m.Format = envelope.Format
	}
	return m, err
}

// Close also ends a Read that is paused.
func (g *guard) Close() error {
	g.discard()
	return g.Conn.Close()
}

// Read returns at most one frame.
func (g *guard) Read(p []byte) (int, error) {
	if len(g.unread) == 0 {
		if err := g.pause(); err != nil {
			return 0, err
		}
		if err := g.readFrame(); err != nil {
			return 0, err
		}
		g.unread = g.frame
	}
	n := copy(p, g.unread)
	g.unread = g.unread[n:]
	return n, nil
}

// pause waits while enough messages wait. Link credit counts only messages, and go-amqp buffers without a limit.
func (g *guard) pause() error {
	if g.waiting.Load() < prefetchBytes {
		return nil
	}
	for g.waiting.Load() >= prefetchBytes && g.closing.Err() == nil {
		wait.For(g.closing, g.opened)
	}
	return g.SetReadDeadline(time.Now().Add(idleTimeout)) // the pause was not the broker's silence
}

// readFrame reads a frame or a protocol header into g.frame, in the form that go-amqp is to see.
func (g *guard) readFrame() error {
	header, err := g.in.Peek(frameHeader)
	if err != nil {
		return err
	}
	size := int(binary.BigEndian.Uint32(header))
	if hasPrefix(header, startProtocol) {
		size = frameHeader
	} else if size < frameHeader || size > frameMax {
		return errFrame
	}
	g.frame = slices.Grow(g.frame[:0], size)[:size]
	if _, err := io.ReadFull(g.in, g.frame); err != nil || size == frameHeader {
		return err
	}
	s := scanner{rest: g.frame[frameHeader:]}
	if s.value(0); s.err != nil {
		return fmt.Errorf("%w: %w", errFrame, s.err)
	}
	switch performative := g.frame[frameHeader : size-len(s.rest)]; {
	case hasPrefix(performative, startTransfer) && g.closing.Err() != nil:
		g.frame = g.frame[:frameHeader] // an empty frame
	case hasPrefix(performative, startTransfer):
		g.wrap(performative, len(s.rest))
	case hasPrefix(performative, startAttach) && g.limit > 0:
		// go-amqp would apply the broker's own limit to the envelope, which is larger than the message. 0 means no limit.
		if limit := field(performative, fieldMaxMessageSize); len(limit) > 0 {
			clear(limit[1:])
		}
	}
	binary.BigEndian.PutUint32(g.frame, uint32(len(g.frame)))
	return nil
}

// wrap replaces the payload of the transfer in g.frame with a section of the envelope.
func (g *guard) wrap(performative []byte, payload int) {
	aborted := isTrue(field(performative, fieldAborted))
	last := aborted || !isTrue(field(performative, fieldMore))
	start, fitted := len(g.frame)-payload, g.size <= g.limit
	g.size += uint64(payload)
	switch {
	case g.size <= g.limit:
		g.frame = slices.Insert(g.frame, start, binary.BigEndian.AppendUint32([]byte(startData), uint32(payload))...)
		g.kept += int64(payload)
	case fitted:
		g.frame = append(g.frame[:start], markTooLarge...)
	default:
		g.frame = g.frame[:start]
	}
	if last {
		if !aborted {
			g.waiting.Add(g.kept)
		}
		g.size, g.kept = 0, 0
	}
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}
