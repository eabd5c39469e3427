package session

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
)

// bodyRelay writes what the other side of a relay gets for the stream of a body.
type bodyRelay func(to io.Writer, from transport.ReceiveStream) error

// relayBody relays the body on the stream numbered from. If either side resets its stream, the other gets the same
// code.
func relayBody(ctx context.Context, bodies *bodystream.Set, from uint64, to transport.SendStream, relay bodyRelay) {
	in, err := bodies.Take(ctx, from)
	if err != nil {
		to.CancelWrite(quic.StreamErrorCode(wire.BodyBroken))
		return
	}
	defer in.ReleaseStreamCredit()
	defer context.AfterFunc(ctx, func() {
		in.CancelRead(0)
		to.CancelWrite(0)
	})()
	err = relay(to, in)
	in.CancelRead(remoteCode(err))
	if err != nil {
		to.CancelWrite(remoteCode(err))
		return
	}
	_ = to.Close() // fails only if the receiver has stopped the stream or is gone
}

// pieces pools the buffers that copy bodies, as *[StreamPiece]byte.
var pieces sync.Pool

func newPiece() *[StreamPiece]byte {
	if piece, ok := pieces.Get().(*[StreamPiece]byte); ok {
		return piece
	}
	return new([StreamPiece]byte)
}

// copyPieces writes start, and then all of a reader. start shares the first write, and so needs no packet of its own.
func copyPieces(to io.Writer, start []byte, from io.Reader) error {
	piece := newPiece()
	for at := copy(piece[:], start); ; at = 0 {
		n, err := from.Read(piece[at:])
		if err := write(to, piece[:at+n]); err != nil {
			return err // a stream that has failed may still refer to the piece
		}
		if errors.Is(err, io.EOF) {
			pieces.Put(piece)
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// remoteCode returns the code with which the other side ended a stream, or 0.
func remoteCode(err error) quic.StreamErrorCode {
	var stopped *quic.StreamError
	if errors.As(err, &stopped) && stopped.Remote {
		return stopped.ErrorCode
	}
	return 0
}
