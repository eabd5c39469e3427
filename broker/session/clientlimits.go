package session

import (
	"context"
	"strings"

	"weida/broker/access/clientlimit"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
)

// This file applies the limits of a Client resource to its own connections. A connection that delegates has no
// account, because the node or the listener at its other end has counted the client's use.

// countConnection returns the account that a connection counts against, or nil.
func (s *Server) countConnection(conn transport.Conn) (*clientlimit.Account, *wire.Error) {
	if delegates(conn) {
		return nil, nil
	}
	who, _ := s.o.Access.Lookup(conn.Peer()) // an unknown key has no name
	limits := s.o.Limits.Of(who.Name)
	if no := limits.AddConnection(); no != nil {
		return nil, limitReached(no)
	}
	return limits, nil
}

// countConsumer counts a stream that waits for messages, until its cleanup.
func (s *session) countConsumer(first wire.Frame, end *cleanup) *wire.Error {
	if s.limits == nil {
		return nil
	}
	switch first.(type) {
	case *wire.OpenConsumer, *wire.OpenReader, *wire.OpenReceive:
		if no := s.limits.AddConsumer(); no != nil {
			return limitReached(no)
		}
		end.add(s.limits.RemoveConsumer)
	}
	return nil
}

// limitReached returns an error that released clients retry.
func limitReached(no *clientlimit.Refusal) *wire.Error {
	return &wire.Error{Code: wire.Overloaded, Detail: "C" + strings.TrimPrefix(no.Error(), "c")}
}

// costOf counts a compressed body at its original size, as other protocols would. A body that the node refuses unread
// counts nothing.
func (s *session) costOf(m *wire.Publish) clientlimit.Cost {
	size := max(uint64(len(m.Body)), m.Length, m.OriginalLength)
	if size > uint64(s.server.o.MessageMax) {
		size = uint64(len(m.Body))
	}
	return clientlimit.Message(int64(size) + int64(len(m.Headers)))
}

// withinRates counts a message if the client's rates allow it now. Otherwise the caller must call awaitRates.
func (s *session) withinRates(m *wire.Publish) bool {
	return !s.limits.Limited() || s.limits.TryPublish(s.costOf(m))
}

// awaitRates counts a message after a wait. It returns false if ctx ends first, and the message then counts as not
// read.
func (s *session) awaitRates(ctx context.Context, m *wire.Publish) bool {
	return s.limits.Publish(ctx, s.costOf(m)) == nil
}

// awaitRates is session.awaitRates that also ends when the node forwards no more.
func (r *relay) awaitRates(ctx context.Context, m *wire.Publish) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, end := range []context.Context{r.work(), r.server.forwarding, r.answering} {
		defer context.AfterFunc(end, cancel)()
	}
	return r.session.awaitRates(ctx, m)
}
