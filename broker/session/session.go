package session

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/time/rate"

	"weida/broker/access/clientlimit"
	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// session is one client connection. Each stream gets a copy with its own caller.
type session struct {
	server    *Server
	conn      transport.Conn
	bodies    *bodystream.Set
	medium    mediumMemory
	upstreams *upstreams
	forwarder *forwarder // nil unless the connection is from another node
	channels  *channelStream
	backups   *rate.Sometimes      // limits the audit lines about backups and restores
	limits    *clientlimit.Account // nil unless the connection is that of a Client resource
	caller
}

// caller is the client that a stream acts for: the connection's peer, or the client of a node that forwards.
type caller struct {
	key      endpoint.Fingerprint
	from     string               // its address; "" if the node that forwards has not named it
	role     endpoint.Role        // of the connection's key; it tells nodes from clients
	owner    endpoint.Fingerprint // the identity that producer ids are bound to; set by guardStream
	permit   *permit              // set by guardStream; nil for a key of the trust list
	throttle *throttle            // shared by all connections of the key
	single   bool                 // the client sent SINGLE: forward its stream instead of redirecting it
	carried  bool                 // the stream has leased a new message or settled a lease; set only after guardStream
}

// serve runs each stream on its own goroutine until the connection ends. When the node stops, the streams answer what
// they have read, and the client gets time to read that before the connection closes.
func (s *session) serve(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	conn := s.conn
	defer s.guardConnection()()
	var streams, bodies sync.WaitGroup
	bodies.Go(func() { s.bodies.Serve(ctx, conn.AcceptUniStream) })
	for {
		stream, err := conn.AcceptStream(s.server.work)
		if err != nil {
			break
		}
		streams.Add(1)
		go s.stream(ctx, stream, &cleanup{streams.Done, stream.ReleaseStreamCredit})
	}
	if s.server.work.Err() != nil && conn.Context().Err() == nil { // the node stops
		bodies.Go(func() { s.refuseStreams(ctx) })
		streams.Wait()
		select {
		case <-conn.Context().Done():
		case <-ctx.Done():
		case <-time.After(stopLinger):
		}
	}
	cancel()
	conn.Close()
	streams.Wait()
	bodies.Wait()
	s.upstreams.close(s.gaveUp(nil) || s.server.work.Err() != nil)
}

// refuseStreams tells each further stream that the node stops, until ctx or the connection ends.
func (s *session) refuseStreams(ctx context.Context) {
	for {
		stream, err := s.conn.AcceptStream(ctx)
		if err != nil {
			return
		}
		s.refuseUnread(stream, stopping())
		_ = stream.Close() // fails only if the stream has ended already
		stream.CancelRead(quic.StreamErrorCode(wire.Stopping))
		stream.ReleaseStreamCredit()
	}
}

// refuseUnread is refuse for a stream whose first frame is not known. If the stream may be that of the channels, a
// stopping node resets it, because a client takes an error frame there for a violation of the protocol.
func (s *session) refuseUnread(stream channel.Stream, why *wire.Error) {
	_, isChannel := stream.(*channel.Channel)
	if why.Code == wire.Stopping && !isChannel && transport.HasChannels(s.conn.Protocol()) {
		stream.CancelWrite(quic.StreamErrorCode(wire.Stopping))
		return
	}
	s.refuse(stream, why)
}

// stopping returns the error for a stream that ends because the node stops.
func stopping() *wire.Error { return &wire.Error{Code: wire.Stopping} }

// stream serves one stream or channel, and then runs end. Its first frame says what it is for. Only a consumer in this
// process goes on after stream has returned.
func (s *session) stream(ctx context.Context, stream channel.Stream, end *cleanup) {
	defer end.run()
	end.add(func() {
		_ = stream.Close() // fails only if the stream has ended already
		stream.CancelRead(0)
	})
	// A stopping node reads what has arrived, and no more.
	keepReading := context.AfterFunc(s.server.work, func() { stream.CancelRead(quic.StreamErrorCode(wire.Stopping)) })
	end.addStop(keepReading)
	frames := s.bodies.Frames(stream)
	r := wire.NewReader(frames)
	r.Trickled = func() { wait.Sleep(ctx, trickleWait) } // wait for more bytes, so that one wake-up reads many
	if err := stream.SetReadDeadline(time.Now().Add(OpenTimeout)); err != nil {
		return
	}
	as, f, refused := s.first(ctx, r)
	if f == nil && !delegates(s.conn) {
		s.throttle.pay(ctx, streamCost)
	}
	if refused != nil {
		s.refuseUnread(stream, refused)
		return
	}
	if f == nil {
		if s.role != endpoint.RoleNode && s.conn.Context().Err() == nil {
			s.throttle.chargeLater(faultCost)
		}
		return
	}
	if err := stream.SetReadDeadline(time.Time{}); err != nil {
		return
	}
	// The client pays, also for a forwarded stream, so that it cannot use up the node's share.
	carried := false
	if usesLeases(f) {
		as.throttle.pay(ctx, 0) // waits for its earlier streams
		defer func() {
			if !carried {
				as.throttle.pay(ctx, streamCost)
			}
		}()
	} else if !s.resumesForNode(f) {
		as.throttle.pay(ctx, streamCost)
	}
	if _, isChannel := stream.(*channel.Channel); isChannel && as != s {
		s.refuse(stream, &wire.Error{Code: wire.Malformed, Detail: "A channel cannot be forwarded"})
		return
	}
	if _, ok := f.(*wire.OpenChannels); ok && as == s {
		keepReading() // each channel stops its own reading, and needs the client's windows to answer
		s.serveChannels(ctx, stream, r)
		return
	}
	switch f.(type) {
	case *wire.OpenProducer, *wire.OpenExchange:
		frames.Watch()
		defer frames.End()
	case *wire.OpenConsumer:
		s.server.counters.consumers.Add(1)
		end.add(func() { s.server.counters.consumers.Add(-1) })
	}
	carried = as.admit(ctx, stream, r, f, end)
}

// admit checks the permission for a stream's first frame, and serves or forwards the stream. The check comes before
// the queue is looked up, so a refusal says nothing about the queue. It returns the stream's caller.carried.
func (s *session) admit(ctx context.Context, stream channel.Stream, r *wire.Reader, f wire.Frame, end *cleanup) bool {
	n, ok := needOf(f)
	if !ok {
		s.refuse(stream, &wire.Error{Code: wire.Malformed, Detail: "A stream cannot start with " + f.Type().String()})
		return false
	}
	if why := s.checkRestored(ctx, f); why != nil {
		s.refuse(stream, why)
		return false
	}
	s, ctx, release := s.authorizeStream(ctx, stream, f, n)
	if s == nil {
		return false
	}
	end.add(release)
	if why := s.countConsumer(f, end); why != nil {
		s.refuse(stream, why)
		return false
	}
	var to *wire.Redirect
	if s.single && n != (need{}) && n.action != publishToExchange {
		if _, _, refused := s.server.locator.find(ctx, n.queue); refused != nil {
			to = refused.To
		}
	}
	if to != nil {
		s.forward(ctx, stream, r, f, to)
	} else {
		s.dispatch(ctx, stream, r, f, end)
	}
	return s.carried
}

// authorizeStream returns the results of guardStream. If the caller lacks the permission, it refuses the stream and
// returns no session. It is apart from admit because a Principal is large, and admit lasts as long as the stream. The
// copies would double the stack of each idle consumer.
func (s *session) authorizeStream(ctx context.Context, stream channel.Stream, f wire.Frame, n need) (
	_ *session, _ context.Context, release func(),
) {
	holder, denied := s.authorize(ctx, n)
	if denied != nil && !leaderDecides(holder, n) {
		s.auditDenial(f, n.queue, denied)
		s.refuse(stream, denied)
		return nil, nil, nil
	}
	return s.guardStream(ctx, stream, holder, n)
}

// first reads a stream's first frame, and the SINGLE or FORWARDED before it. It returns the session that serves the
// stream. If the stream just ended, both the frame and the error are nil.
func (s *session) first(ctx context.Context, r *wire.Reader) (as *session, f wire.Frame, refused *wire.Error) {
	as = s
	f, err := r.Next()
	switch before := f.(type) {
	case *wire.Single:
		as = new(*s)
		as.single = true
		f, err = r.Next()
	case *wire.Forwarded:
		if as, refused = s.forwarded(ctx, before); refused != nil {
			return nil, nil, refused
		}
		f, err = r.Next()
	default:
		if s.role == endpoint.RoleNode {
			return nil, nil, &wire.Error{Code: wire.NotAllowed, Detail: "A node may only forward a client's streams"}
		}
	}
	switch {
	case err != nil && s.server.work.Err() != nil:
		return nil, nil, stopping()
	case err != nil:
		return nil, nil, readError(err)
	}
	return as, f, nil
}

func (s *session) dispatch(ctx context.Context, stream channel.Stream, r *wire.Reader, f wire.Frame, end *cleanup) {
	switch f := f.(type) {
	case *wire.OpenProducer:
		s.produce(ctx, stream, r, *f)
	case *wire.OpenExchange:
		s.produceToExchange(ctx, stream, r, *f)
	case *wire.OpenConsumer:
		s.consume(ctx, stream, r, *f, end)
	case *wire.OpenPeek:
		s.peek(ctx, stream, *f, f.Type())
	case *wire.OpenPeekAll:
		s.peek(ctx, stream, wire.OpenPeek(*f), f.Type())
	case *wire.OpenPeekDetails:
		s.peek(ctx, stream, wire.OpenPeek(*f), f.Type())
	case *wire.OpenReceive:
		s.poll(ctx, stream, *f)
	case *wire.OpenLeases:
		s.leases(ctx, stream, r, *f)
	case *wire.WithdrawPoll:
		s.withdrawPoll(ctx, stream, *f)
	case *wire.AskVersion:
		s.version(stream)
	case *wire.OpenMembers:
		s.members(ctx, stream)
	case *wire.WatchNode:
		s.watchNode(ctx, stream, *f)
	case *wire.OpenInventory:
		s.inventory(ctx, stream, *f)
	case *wire.OpenCopies:
		s.copies(ctx, stream, *f)
	case *wire.OpenExport:
		s.export(ctx, stream, *f, f.Type())
	case *wire.OpenExportAll:
		s.export(ctx, stream, wire.OpenExport(*f), f.Type())
	case *wire.OpenBackup:
		s.export(ctx, stream, wire.OpenExport(*f), f.Type())
	case *wire.OpenReader:
		s.read(ctx, stream, r, *f)
	case *wire.AskQueue:
		s.describeQueue(ctx, stream, *f)
	case *wire.AskHistory:
		s.describeHistory(ctx, stream, *f)
	case *wire.ChangeReader:
		s.changeReader(ctx, stream, *f)
	case *wire.CutHistory:
		s.cutHistory(ctx, stream, *f)
	case *wire.Purge:
		s.purge(ctx, stream, *f)
	case *wire.Unsubscribe:
		s.unsubscribe(ctx, stream, *f)
	case *wire.Retire:
		s.retire(ctx, stream, *f)
	}
}

// lastFrame returns the frame that ends a stream with err. It charges the client's key if the client is at fault.
func (s *session) lastFrame(err *wire.Error) wire.Frame {
	s.throttle.blame(err.Code)
	if s.single && err.To != nil {
		return &wire.ErrorFrame{Code: err.Code, Detail: clip(err.Detail)}
	}
	return err.Frame()
}

// refuse ends a stream with an error frame. It does nothing if err is nil.
func (s *session) refuse(w io.Writer, err *wire.Error) {
	if err == nil {
		return
	}
	s.server.counters.refused(err.Code)
	if _, werr := w.Write(wire.Append(nil, s.lastFrame(err))); werr != nil {
		s.server.o.Log.Debug("error frame not delivered", "code", err.Code.String(), "err", werr)
	}
}

// readError returns the error for a client whose stream could not be read, or nil if the stream just ended.
func readError(err error) *wire.Error {
	var format *wire.FormatError
	if errors.As(err, &format) {
		return &wire.Error{Code: wire.Malformed, Detail: format.Error()}
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return &wire.Error{Code: wire.Malformed, Detail: "The stream ended inside a frame"}
	}
	return nil
}

// refuseBody stops the stream of a large body that will not be read.
func (s *session) refuseBody(ctx context.Context, id uint64, code wire.Code) {
	ctx, cancel := context.WithTimeout(ctx, BodyStall)
	defer cancel()
	if body, err := s.bodies.Take(ctx, id); err == nil {
		body.CancelRead(quic.StreamErrorCode(code))
		body.ReleaseStreamCredit()
	}
}
