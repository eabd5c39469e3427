package session

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// Forwarding serves a client that sent SINGLE. The node opens the same stream at the queue's leader, names the client
// in FORWARDED, and relays frames and bodies in both directions.

// relayPiece is how many bytes are gathered into one write.
const relayPiece = 64 << 10

// leaderDenialWait is how long a leader gets to learn that a consumer has lost its permission. If the stream ends
// before that, the open deliveries use an attempt.
const leaderDenialWait = 250 * time.Millisecond

// forwarded returns the session for the client that FORWARDED names. This node's own table gives the client's rights.
// A stream that comes from this node itself is forwarded, as after SINGLE.
func (s *session) forwarded(ctx context.Context, f *wire.Forwarded) (*session, *wire.Error) {
	own := inProcess(s.conn)
	if !delegates(s.conn) {
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: "Only nodes forward; this key is a client's"}
	}
	if !own && !s.fromNode() {
		return nil, noMember()
	}
	key := endpoint.Fingerprint(f.Client)
	p, ok := s.server.o.Access.Resolve(ctx, key)
	if !ok || p.Role == endpoint.RoleNode {
		return nil, &wire.Error{Code: wire.NotAllowed, Detail: "The node that leads the queue does not trust this client"}
	}
	as := *s
	as.caller = caller{key: key, from: f.From, role: p.Role, throttle: s.server.throttle(key), single: own}
	return &as, nil
}

// fromNode reports whether the connection's key is still that of a node. The handshake does not settle this: a member
// can be removed or replaced, and a key that a recovery gave up may connect to be told so.
func (s *session) fromNode() bool { return s.server.isNode(s.key) }

func (s *Server) isNode(key endpoint.Fingerprint) bool {
	p, _ := s.o.Access.Lookup(key)
	return p.Role == endpoint.RoleNode || s.o.Router.Member(key)
}

func noMember() *wire.Error {
	return &wire.Error{Code: wire.ForwardBroken, Detail: "The node that forwards is not a member of the cluster"}
}

// guardNodeConnection closes the connection of a node that forwards once it is no member, and watches whether that node
// answers. The caller must call release when the connection has ended.
func (s *session) guardNodeConnection() (release func()) {
	var watching sync.WaitGroup
	s.forwarder = new(forwarder)
	watching.Go(s.watchForwarder)
	watching.Go(func() {
		for changed := s.server.o.Members.changes(); s.fromNode(); changed = s.server.o.Members.changes() {
			if !wait.For(s.conn.Context(), changed) {
				return
			}
		}
		why := noMember()
		s.conn.Refuse(uint64(why.Code), why.Detail)
	})
	return watching.Wait
}

// relay is one forwarded stream.
type relay struct {
	*session
	queue  string
	down   channel.Stream          // from the client
	up     transport.Stream        // to the leader
	conn   transport.Conn          // to the leader
	theirs *bodystream.Set         // of conn
	frames *bodystream.FrameStream // reads up
	bodies sync.WaitGroup
	// delivered is closed when the last body so far has been passed to the client. It is nil before the first.
	delivered chan struct{}
	anonymous bool            // the stream is that of a producer without an id
	answering context.Context // ends when the leader has sent its last frame
	done      bool            // the leader has sent DONE after its error or redirect
}

// forward serves a client's stream by relaying it to another node.
func (s *session) forward(
	ctx context.Context, down channel.Stream, in *wire.Reader, first wire.Frame, to *wire.Redirect,
) {
	forwarding := s.server.forwarding
	if forwarding.Err() != nil {
		s.refuse(down, stopping())
		return
	}
	defer context.AfterFunc(forwarding, func() { down.CancelRead(quic.StreamErrorCode(wire.Stopping)) })()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n, _ := needOf(first)
	r := &relay{session: s, queue: n.queue, down: down}
	if open, ok := first.(*wire.OpenProducer); ok {
		r.anonymous = open.Producer == ""
		if r.anonymous && !open.Compresses { // the older frames have an instance only with an id
			open.Instance, open.Resume = 0, 0
		}
	}
	opening, opened := openingContext(ctx, down, first)
	out, answer, refused := r.open(opening, first, to)
	opened()
	if refused != nil {
		s.refuse(down, refused)
		return
	}
	defer r.frames.End()
	defer context.AfterFunc(ctx, func() {
		r.abort(nil)
		r.up.CancelRead(0)
		down.CancelRead(0)
	})()
	var answered context.CancelFunc
	r.answering, answered = context.WithCancel(ctx)
	var asking sync.WaitGroup
	asking.Go(func() {
		switch finished, err := r.relayRequests(ctx, in); {
		case !finished && isResumable(first) && forwarding.Err() != nil:
			r.up.CancelWrite(quic.StreamErrorCode(wire.Stopping)) // the leader keeps the deliveries for the next stream
		case err != nil:
			r.abort(err) // the client aborted, or the leader is gone
		default:
			if _, consumes := first.(*wire.OpenConsumer); consumes && s.denial() != nil {
				wait.Within(r.answering.Done(), leaderDenialWait)
			}
			_ = r.up.Close() // an error means that the stream has ended already
		}
	})
	listening, left := context.WithCancel(ctx)
	defer left()
	defer context.AfterFunc(down.Context(), left)()
	if isReceive(first) { // the leader waits for a message until its stream is stopped
		stop := func() { r.up.CancelRead(0) }
		defer context.AfterFunc(listening, stop)()
		defer context.AfterFunc(s.work(), stop)()
		defer context.AfterFunc(forwarding, stop)()
	}
	ended := r.relayResponses(listening, out, answer)
	answered()
	if endsBeforeBodies(first) && ended == nil && r.delivered != nil {
		<-r.delivered // the leader is done before the client has read the last bodies
	}
	down.CancelRead(0)
	asking.Wait()
	s.refuse(down, ended)
	if r.done && ended != nil {
		_ = write(down, wire.Append(nil, &wire.Done{})) // fails only if the client is gone
	}
	cancel()
	r.bodies.Wait()
}

// abort resets the stream to the leader. If the client has only given up this node, the code makes the leader keep the
// deliveries for the client's next stream.
func (r *relay) abort(cause error) {
	var code wire.Code
	if r.gaveUp(cause) {
		code = wire.Stopping
	}
	r.up.CancelWrite(quic.StreamErrorCode(code))
}

// whyNoWork is session.whyNoWork for a forwarded stream.
func (r *relay) whyNoWork() *wire.Error {
	if why := r.session.whyNoWork(); why != nil || r.server.forwarding.Err() == nil {
		return why
	}
	return stopping()
}

// endsBeforeBodies reports whether the leader ends a stream without waiting for the client to read its bodies.
func endsBeforeBodies(first wire.Frame) bool {
	t := first.Type()
	return t == wire.TypeOpenPeek || t == wire.TypeOpenPeekAll || t == wire.TypeOpenPeekDetails || isReceive(first)
}

// open opens the stream at the leader, following redirects, and returns the leader's first frame.
func (r *relay) open(ctx context.Context, first wire.Frame, to *wire.Redirect) (*wire.Reader, wire.Frame, *wire.Error) {
	waiting, cancel := context.WithTimeout(ctx, OpenTimeout)
	defer cancel()
	for hops := 1; ; hops++ {
		out, answer, err := r.openAt(waiting, first, to)
		if err != nil {
			return nil, nil, &wire.Error{Code: wire.ForwardBroken, Detail: clip("To " + to.Addr() + ": " + err.Error())}
		}
		again, ok := answer.(*wire.Redirect)
		if !ok {
			return out, answer, nil
		}
		if to = again; hops == HopsMax {
			return nil, nil, to.AsError()
		}
	}
}

func (r *relay) openAt(ctx context.Context, first wire.Frame, to *wire.Redirect) (*wire.Reader, wire.Frame, error) {
	conn, theirs, err := r.dial(ctx, to)
	if err != nil {
		return nil, nil, err
	}
	up, err := conn.OpenStreamSync(ctx)
	if err != nil {
		return nil, nil, err
	}
	stop := context.AfterFunc(ctx, func() { up.CancelRead(0); up.CancelWrite(0) })
	defer stop()
	r.up, r.conn, r.theirs = up, conn, theirs
	client := wire.Forwarded{Client: [32]byte(r.key), From: r.from}
	if _, err := up.Write(wire.Append(wire.Append(nil, &client), first)); err != nil {
		return nil, nil, err
	}
	r.frames = theirs.Frames(up)
	r.frames.Watch()
	out := wire.NewReader(r.frames)
	answer, err := out.Next()
	if _, redirected := answer.(*wire.Redirect); err != nil || redirected {
		r.frames.End()
		up.CancelRead(0)
		up.CancelWrite(0)
	}
	return out, answer, err
}

var errLeaving = errors.New("the node does not answer, and has stopped or is about to")

// dial returns the connection to a node. It fails with errLeaving long before the handshake's timeout, so that the
// client asks for the next leader.
func (r *relay) dial(ctx context.Context, to *wire.Redirect) (transport.Conn, *bodystream.Set, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if leaving := r.server.o.Leaving; leaving != nil {
		var check func()
		check = func() {
			if ctx.Err() == nil && !leaving(to.Node) {
				time.AfterFunc(leavingCheck, check)
			} else {
				cancel(errLeaving)
			}
		}
		defer time.AfterFunc(leavingCheck, check).Stop()
	}
	conn, bodies, err := r.upstreams.to(ctx, to, r.key)
	if err != nil && errors.Is(context.Cause(ctx), errLeaving) {
		err = errLeaving
	}
	return conn, bodies, err
}

// relayRequests copies the client's frames to the leader until the stream ends. finished says that the client has
// ended its side in order.
func (r *relay) relayRequests(ctx context.Context, in *wire.Reader) (finished bool, _ error) {
	var frames writeBuffer
	var buf []byte // nil while the relay waits for a frame
	for {
		f, err := in.Next()
		if errors.Is(err, io.EOF) || err != nil && r.whyNoWork() != nil {
			return errors.Is(err, io.EOF), write(r.up, buf)
		}
		if err != nil {
			return false, errors.Join(err, write(r.up, buf))
		}
		if p, ok := f.(*wire.Publish); ok && !r.withinRates(p) {
			if err := write(r.up, buf); err != nil || !r.awaitRates(ctx, p) {
				return false, err
			}
			buf = buf[:0]
		}
		if p, ok := f.(*wire.Publish); ok && p.Large {
			// The leader frees a body's slot only after it has read the frame, so no frame may be held back here.
			if err := write(r.up, buf); err != nil {
				return false, err
			}
			buf = buf[:0]
			to, err := r.conn.OpenUniStreamSync(ctx)
			if err != nil {
				return false, err
			}
			from, relay := p.Stream, r.keep(p)
			p.Stream = uint64(to.StreamID())
			r.session.bodies.Claim(from)
			r.bodies.Go(func() { relayBody(ctx, r.session.bodies, from, to, relay) })
		}
		buf = frames.append(buf, f)
		if len(buf) < relayPiece && in.Buffered() {
			continue
		}
		if _, err := r.up.Write(buf); err != nil {
			return false, err
		}
		frames.giveBack(buf)
		buf = nil
	}
}

// relayResponses copies the leader's frames, starting with f, to the client until the stream ends. It returns the error
// that ends the client's stream, if any.
func (r *relay) relayResponses(ctx context.Context, out *wire.Reader, f wire.Frame) *wire.Error {
	var frames writeBuffer
	var buf []byte // nil while the relay waits for a frame
	for {
		last := false
		switch f := f.(type) {
		case *wire.Settled:
			r.carried = r.carried || f.Code == wire.OK
		case *wire.MessageInfo:
			f.Headers = r.readable(f.Headers)
		case *wire.Deliver:
			f.Headers = r.readable(f.Headers)
			if r.carried = r.carried || f.Attempt == 1; !f.Large {
				break
			}
			// The client frees a body's slot only after it has read the frame, so no frame may be held back here.
			if write(r.down, buf) != nil || r.deliverBody(ctx, f) != nil {
				r.up.CancelRead(0)
				return nil
			}
			buf = buf[:0]
		case *wire.Redirect:
			return r.flushLast(buf, out, f.AsError())
		case *wire.ErrorFrame:
			if end := (&wire.Error{Code: f.Code, Detail: f.Detail}); leaderMoved(end) {
				return r.flushLast(buf, out, end)
			}
			last = true
		}
		buf = frames.append(buf, f)
		if len(buf) >= relayPiece || last || !out.Buffered() {
			if err := write(r.down, buf); err != nil || last {
				r.up.CancelRead(0)
				return nil
			}
			frames.giveBack(buf)
			buf = nil
		}
		var err error
		switch f, err = out.Next(); {
		case errors.Is(err, io.EOF):
			return r.flush(buf, r.whyNoWork()) // the leader has answered all that this node read
		case err != nil:
			return r.flush(buf, &wire.Error{Code: wire.ForwardBroken, Detail: clip(transport.Explain(err).Error())})
		}
	}
}

// deliverBody starts to pass a delivery's body to the client, and names its new stream in the frame. A body is read
// only after the one before it. That holds the leader back, so a slow consumer cannot take the slots of the others.
func (r *relay) deliverBody(ctx context.Context, f *wire.Deliver) error {
	to, err := r.session.conn.OpenUniStreamSync(ctx)
	if err != nil {
		return err
	}
	from, previous, done := f.Stream, r.delivered, make(chan struct{})
	f.Stream, r.delivered = uint64(to.StreamID()), done
	r.theirs.Claim(from)
	relay := r.preferOwnCopy(f.Length, f.Digest)
	r.bodies.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous // it ends with ctx
		}
		relayBody(ctx, r.theirs, from, to, relay)
	})
	return nil
}

// flushLast is flush for a stream that the leader has ended because it has moved. It reads the DONE that may follow.
func (r *relay) flushLast(buf []byte, out *wire.Reader, end *wire.Error) *wire.Error {
	if r.anonymous && r.up.SetReadDeadline(time.Now().Add(lastAnswersWait)) == nil {
		f, _ := out.Next() // f is nil after an error
		_, r.done = f.(*wire.Done)
	}
	r.up.CancelRead(0)
	return r.flush(buf, end)
}

func (r *relay) flush(buf []byte, end *wire.Error) *wire.Error {
	if err := write(r.down, buf); err != nil {
		return nil // the client is gone
	}
	return end
}
