package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/quic-go/quic-go"

	"weida/internal/host/wait"
	"weida/raftstore"
)

// A call is encoded like a transfer whose head length is callMark, followed by the request's length (4 bytes) and the
// request. The response is streamTaken and the result, or streamRefused and a reason.
const callMark = math.MaxUint16

// CallMax is the size limit of a request and of its response, in bytes.
const CallMax = 8 << 20

// CallsMax limits the concurrent calls to one node. Further calls wait.
const CallsMax = 32

// Call sends a request to a node and returns the result of its Options.Serve. An error of Serve becomes a
// *StreamRefusedError. A *DownError means that the request was not sent. After any other error the request may or may
// not have been executed.
func (l *Links) Call(ctx context.Context, to raftstore.NodeID, request []byte) ([]byte, error) {
	if len(request) > CallMax {
		return nil, fmt.Errorf("peer: request of %d bytes exceeds the limit of %d", len(request), CallMax)
	}
	p := l.pairTo(to, 0)
	if p == nil {
		return nil, &DownError{to}
	}
	return p.call(ctx, request)
}

func (p *pair) call(ctx context.Context, request []byte) ([]byte, error) {
	to := p.link.id
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	if wait.Acquire(ctx, p.calling) {
		defer func() { <-p.calling }()
	}
	s, err := p.conn[kindPayload].OpenStreamSync(ctx)
	if err != nil {
		if p.ctx.Err() != nil {
			return nil, &DownError{to}
		}
		return nil, fmt.Errorf("peer: call to node %d: %w", to, err)
	}
	defer context.AfterFunc(ctx, func() { resetStream(s) })()
	_, written := s.Write(encodeCall(request))
	if written == nil {
		written = s.Close()
	}
	answer, err := io.ReadAll(io.LimitReader(s, CallMax+2)) // a refusal can arrive before the write ends
	switch {
	case written != nil && (err != nil || len(answer) == 0 || answer[0] != streamRefused):
		return nil, callFailed(ctx, to, written)
	case err != nil:
		return nil, callFailed(ctx, to, err)
	case len(answer) == 0 || len(answer) > CallMax+1:
		resetStream(s)
		return nil, fmt.Errorf("peer: call to node %d: %w", to, malformed("answer of %d bytes", len(answer)))
	case answer[0] == streamRefused:
		return nil, &StreamRefusedError{Node: to, Reason: string(answer[1:])}
	}
	return answer[1:], nil
}

func encodeCall(request []byte) []byte {
	return append(be.AppendUint32(be.AppendUint16(nil, callMark), uint32(len(request))), request...)
}

// callFailed prefers the context's error to the stream error that the cancellation caused.
func callFailed(ctx context.Context, to raftstore.NodeID, err error) error {
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return fmt.Errorf("peer: call to node %d: %w", to, err)
}

// serveCall answers one call.
func (p *pair) serveCall(s *quic.Stream) {
	request, err := readRequest(s)
	if err != nil {
		resetStream(s)
		p.failIfMalformed(err)
		return
	}
	serve := p.link.links.o.Serve
	if serve == nil || !p.enter() {
		refuseTransfer(s, "this node does not accept calls")
		return
	}
	p.leave()
	answer, err := serve(p.ctx, p.link.id, request)
	if err == nil && len(answer) > CallMax {
		err = fmt.Errorf("response of %d bytes exceeds the limit of %d", len(answer), CallMax)
	}
	if err != nil {
		refuseTransfer(s, err.Error())
		return
	}
	if _, err := s.Write(append([]byte{streamTaken}, answer...)); err == nil {
		_ = s.Close() // fails only if the caller is gone
	}
}

func readRequest(r io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, cutShort(err)
	}
	n := be.Uint32(size[:])
	if n > CallMax {
		return nil, malformed("request of %d bytes", n)
	}
	request, err := grow(r, nil, int(n))
	if err != nil {
		return nil, err
	}
	return request, drained(r) // QUIC frees a stream only once its end has been read
}

// errCall is returned by readStreamHead for a stream that is a call.
var errCall = errors.New("peer: a call")

// Reachable reports whether the link to a node is up.
func (l *Links) Reachable(node raftstore.NodeID) bool {
	return l.pairTo(node, 0) != nil
}

// Address returns the IP address and port from which a node is linked, or "" if the link is down.
func (l *Links) Address(node raftstore.NodeID) string {
	p := l.pairTo(node, 0)
	if p == nil {
		return ""
	}
	return p.conn[kindRaft].RemoteAddr().String()
}
