package amqp

import (
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"weida/internal/host/memory"
)

// A publisher without confirms may exit while a quota or a rate holds it. Its system then still has up to some megabytes of its
// messages, and drops them at the node's next write, such as connection.blocked. The node therefore takes a held
// connection's input into its memory, without handling it.

const (
	// ReadAheadMax limits that input of one connection, in bytes.
	ReadAheadMax = 8 << 20
	// readAheadPiece is the unit in which it is allocated.
	readAheadPiece = 64 << 10
)

// readAhead is input that has been read from the socket and not handled. The zero value is empty.
type readAhead struct {
	pieces [][]byte // each has counted readAheadPiece bytes
	err    error    // follows the pieces
	full   bool     // the last fill has ended for lack of memory, so the client's system may have more
	node   *atomic.Int64
}

// readAhead fills the connection's readAhead until stop is called. Only the reading goroutine calls it.
// ended, unless it is nil, is called if the client has gone.
func (c *connection) readAhead(ended func()) (stop func()) {
	in, done := &c.input, make(chan struct{})
	in.ahead.node = &c.server.readAheadBytes
	_ = in.conn.SetReadDeadline(time.Time{}) // after an error, the read fails too
	go func() {
		defer close(done)
		in.ahead.fill(in.conn, c.server.o.Memory.Part(memory.ReadAheadDivisor))
		if in.ahead.err != nil && ended != nil {
			ended()
		}
	}()
	return func() {
		_ = in.conn.SetReadDeadline(time.Now())
		<-done
		_ = in.conn.SetReadDeadline(time.Time{})
	}
}

// fill reads until a read fails or has timed out, or until the memory of the connection or of the node is used up.
func (a *readAhead) fill(from io.Reader, nodeMax int64) {
	for a.err == nil {
		a.full = !a.makeRoom(nodeMax)
		if a.full {
			return
		}
		last := &a.pieces[len(a.pieces)-1]
		n, err := from.Read((*last)[len(*last):cap(*last)])
		*last = (*last)[:len(*last)+n]
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		a.err = err
	}
}

// makeRoom adds a piece unless the last one has room. It returns false if there may be no further one.
func (a *readAhead) makeRoom(nodeMax int64) bool {
	switch n := len(a.pieces); {
	case n > 0 && len(a.pieces[n-1]) < cap(a.pieces[n-1]):
		return true
	case n*readAheadPiece >= ReadAheadMax || a.node.Load() >= nodeMax:
		return false
	}
	a.node.Add(readAheadPiece)
	a.pieces = append(a.pieces, make([]byte, 0, readAheadPiece))
	return true
}

// take moves input to p. It returns 0 and nil if there is none.
func (a *readAhead) take(p []byte) (int, error) {
	for len(a.pieces) > 0 {
		if n := copy(p, a.pieces[0]); len(a.pieces[0]) > 0 {
			a.pieces[0] = a.pieces[0][n:]
			return n, nil
		}
		a.dropFirst()
	}
	a.full = false
	return 0, a.err
}

func (a *readAhead) dropFirst() {
	a.pieces[0] = nil
	a.pieces = a.pieces[1:]
	a.node.Add(-readAheadPiece)
}

func (a *readAhead) dropAll() {
	for len(a.pieces) > 0 {
		a.dropFirst()
	}
}
