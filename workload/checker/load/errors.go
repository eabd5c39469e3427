package load

import (
	"context"
	"errors"
	"net"

	"github.com/quic-go/quic-go"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/workload/checker"
)

// NoteError records a client's error, unless it is nil or the client's own shutdown caused it.
func NoteError(h *checker.Recorder, q checker.Queue, doing string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, client.ErrClosed) {
		_, corrupt := errors.AsType[*client.DigestError](err)
		h.Note(&checker.Failure{Queue: q, Doing: doing, Code: CodeOf(err), Text: err.Error(), Corrupt: corrupt})
	}
}

// CodeOf returns the broker's code in err. Without one it returns ConnectionLost if a kill can explain err, or else OK.
func CodeOf(err error) wire.Code {
	var coded *wire.Error
	var protocol *client.ProtocolError
	var digest *client.DigestError
	var untrusted *endpoint.UntrustedError
	switch {
	case err == nil, errors.As(err, &protocol), errors.As(err, &digest), errors.As(err, &untrusted):
		return wire.OK
	case errors.As(err, &coded):
		return coded.Code
	}
	return wire.ConnectionLost
}

// Interrupts reports whether a consumer gets that error when its node stops leading the queue.
func Interrupts(err error) bool {
	if reset, ok := errors.AsType[*quic.StreamError](err); ok {
		return reset.ErrorCode == 0
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code == wire.StaleSettle || retry.Is(e, retry.LeaderMoved)
	}
	_, lost := errors.AsType[*client.LostError](err)
	return lost
}

// bodyInterrupted reports whether the stream or the connection ended within a body, which is then delivered again.
func bodyInterrupted(err error) bool { return Interrupts(err) || errors.Is(err, net.ErrClosed) }
