package amqp

import (
	"container/list"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/access"
	"weida/broker/access/clientlimit"
	"weida/broker/client"
	"weida/broker/rabbit/declare"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/slowlock"
)

// connection is one client's connection.
type connection struct {
	server  *Server
	socket  net.Conn        // below TLS
	ctx     context.Context // ends when the connection begins to close
	cancel  context.CancelFunc
	pending *list.Element // its place in Server.logins
	input   input
	in      *frame.Reader
	out     writer
	outlet  outlet // of channel 0
	closing sync.Once
	timer   atomic.Pointer[time.Timer] // sends the next heartbeat, or closes the socket of a closing connection

	inProcess *access.Caller // nil unless Connect has made the connection

	// The handshake sets these fields, and they do not change afterwards.
	id         uint64 // unique in this run of the node
	since      time.Time
	secure     bool
	user       string // the name that the client logged in with
	account    *account
	limits     *clientlimit.Account // nil unless the connection counts against a Client resource
	client     *client.Client       // the account's
	vhost      string
	prefix     string // of the names of queues and exchanges: "" or the virtual host and a slash
	frameMax   int
	channelMax uint16
	heartbeat  time.Duration // 0 without heartbeats
	peer       peerProperties

	loggedIn     atomic.Pointer[access.Caller] // see caller
	unwatchLogin func()                        // see watchLogin

	closedByClient bool // used only by serve; the client has sent connection.close
	lastInput      lastInput

	// turn is held while a frame is handled, and while a channel or the connection ends.
	turn         slowlock.Mutex
	partialBytes int            // guarded by turn; of the unfinished messages on all channels
	ended        bool           // guarded by turn
	declares     *declare.Scope // guarded by turn; see scope

	mu       sync.Mutex
	channels map[uint16]*channel // changed under both turn and mu
	opened   uint64              // guarded by turn; the channels so far

	holds holdState
	connectionPublishing
	connectionConsuming
}

func newConnection(s *Server, socket net.Conn) *connection {
	c := &connection{server: s, socket: socket, since: time.Now(), channels: make(map[uint16]*channel)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.incoming, c.outgoing = s.o.Memory.Incoming.NewHolder(), s.o.Memory.Outgoing.NewHolder()
	c.out.broken, c.out.memory, c.out.pool = c.outputBroken, c.outgoing, s.o.Memory.Outgoing
	c.out.ending = func() bool { return c.ctx.Err() != nil }
	c.takenBack = slowlock.OnceValue(func() map[uint64]string { return c.takeBack(c.boundedSubscriptions(), 0) })
	return c
}

// principal returns the client's current rights. After a revocation, it may do nothing.
func (c *connection) principal() access.Principal {
	who, _ := c.caller().Principal() // an error comes with the zero Principal
	return who
}

// remoteAddr returns the client's address.
func (c *connection) remoteAddr() string { return c.socket.RemoteAddr().String() }

// send queues a method on channel 0, unless the connection is closing.
func (c *connection) send(m frame.Method) { c.out.send(&c.outlet, m, false) }

// openChannels returns the channels in no order. It may be called from any goroutine.
func (c *connection) openChannels() []*channel {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.channels))
}

// serve runs the connection from its first byte to its end.
func (c *connection) serve() {
	c.unwatchLogin = func() {}
	err := c.handshake()
	if err == nil {
		c.server.logins.remove(c.pending)
		c.server.counters.opened.Add(1)
		err = c.read()
		c.reportOverrun(err)
	} else if !errors.Is(err, io.EOF) { // a probe of the port is no refusal
		c.server.counters.refused.Add(1)
	}
	c.unwatchLogin()
	channels := c.openChannels()
	c.finish(err)
	c.awaitLastPublishes(channels)
	c.server.logins.remove(c.pending)
}

// finish ends a connection that is no longer read. err is nil after an orderly close.
func (c *connection) finish(err error) {
	_, exception := errors.AsType[*frame.Error](err)
	switch {
	case exception:
		c.fail(err)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.id != 0:
		silent := frame.ConnectionError(frame.ConnectionForced, "the client sent no heartbeat for %v", c.input.patience)
		c.fail(silent.Blaming(frame.BlameClient))
	case err != nil:
		c.abort()
	}
	c.turn.Lock()
	c.end()
	c.turn.Unlock()
	if exception {
		c.awaitCloseOk()
	}
	c.out.flush()
	if c.closedByClient {
		c.awaitHangUp()
	}
	if c.input.conn != nil {
		_ = c.input.conn.Close() // with TLS, it tells the client that nothing was cut off
	}
	c.abort()
}

// read handles frames until the connection ends. It returns nil after an orderly close.
func (c *connection) read() error {
	for {
		if err := c.out.awaitReplies(c.ctx); err != nil && c.ctx.Err() == nil {
			stalled := frame.ConnectionError(frame.ConnectionForced, "the client read nothing for %v", StallTimeout)
			return stalled.Blaming(frame.BlameClient)
		}
		f, err := c.in.Next()
		if err != nil {
			return err
		}
		c.turn.Lock()
		clock := c.declares.StopClock()
		done, err := c.handle(f)
		clock.Resume()
		c.turn.Unlock()
		if done || err != nil {
			return err
		}
	}
}

// handle handles one frame, and reports whether it was the last.
func (c *connection) handle(f frame.Frame) (done bool, _ error) {
	switch {
	case c.ctx.Err() != nil:
		c.end()
		return c.answerClose(f), nil
	case c.lastInput.begun.Load():
		return c.handleLastInput(f)
	case f.Type == frame.TypeHeartbeat && f.Channel == 0:
		return false, nil
	case f.Type == frame.TypeHeartbeat:
		return false, frame.ConnectionError(frame.FrameError, "a heartbeat came on channel %d", f.Channel)
	case f.Channel != 0:
		return false, c.handleChannel(f)
	case f.Type != frame.TypeMethod:
		return false, frame.ConnectionError(frame.UnexpectedFrame, "a part of a message came on channel 0")
	}
	m, err := frame.ParseMethod(f.Payload)
	if err != nil {
		return false, err
	}
	switch m := m.(type) {
	case *frame.ConnectionClose:
		c.stall.clear()
		c.awaitChannels(c.ctx)
		leaving := c.settledSharedConsumers()
		c.end()
		c.consumersLeft(leaving)
		c.beginClose(nil)
		c.sendCloseOk()
		return true, nil
	case *frame.ConnectionUpdateSecret:
		err = c.updateSecret(m)
	case *frame.ConnectionBlocked, *frame.ConnectionUnblocked: // a client may send them; its socket has the same effect
		return false, nil
	default:
		err = frame.ConnectionError(frame.CommandInvalid, "%s is not valid on channel 0 of an open connection", m.ID())
	}
	return false, causedBy(err, m.ID())
}

// awaitChannels waits for the publishes and settles of all channels. The caller holds turn.
func (c *connection) awaitChannels(ctx context.Context) {
	for _, ch := range c.channels {
		if ch.ctx.Err() == nil {
			ch.fail(ch.awaitEarlier(ctx))
		}
	}
}

// answerClose handles a frame of a closing connection, and reports whether it was the last.
func (c *connection) answerClose(f frame.Frame) bool {
	if f.Channel != 0 || f.Type != frame.TypeMethod {
		return false
	}
	m, _ := frame.ParseMethod(f.Payload) // anything else is dropped
	switch m.(type) {
	case *frame.ConnectionClose:
		c.sendCloseOk()
		return true
	case *frame.ConnectionCloseOk:
		return true
	}
	return false
}

func (c *connection) sendCloseOk() {
	c.closedByClient = true
	c.out.sendLast(&frame.ConnectionCloseOk{})
}

// awaitHangUp drops input until the client closes the socket, or closeTimeout has passed. Some libraries still write
// frames after their connection.close, and report an error if the server closes or ends its output first.
func (c *connection) awaitHangUp() {
	_, _ = io.Copy(io.Discard, c.input.conn) // any end will do
}

// awaitCloseOk drops input until the client answers or leaves, or closeTimeout has passed. Closing a socket with unread
// input would reset the connection, and the client might not learn the reason.
func (c *connection) awaitCloseOk() {
	for {
		f, err := c.in.Next()
		if err != nil {
			c.hangUp()
			return
		}
		if c.answerClose(f) {
			return
		}
	}
}

// hangUp ends the output, and drops input until the client leaves or the socket is closed.
func (c *connection) hangUp() {
	c.out.flush()
	if half, ok := c.input.conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, c.socket) // any end will do
	}
}

// fail closes the connection with an exception. An error that is no *frame.Error is an internal one. It may be called
// from any goroutine and does not block. Only the first call counts.
func (c *connection) fail(err error) {
	e := exceptionOf(err)
	if !c.beginClose(e) {
		return
	}
	if c.spared.Load() {
		c.endSoon()
	}
	if c.id != 0 && e != errStopping {
		c.server.counters.failed.Add(1)
		c.server.logClosed(c, e)
	}
}

// failAfterInput is fail for a cause that is none of the client's frames. The messages that wait behind a limit are
// stored first.
func (c *connection) failAfterInput(err error) { c.input.afterReadInput(func() { c.fail(err) }) }

// beginClose sends an exception unless it is nil, and limits the time until the socket is closed. It returns false if
// the connection is closing already.
func (c *connection) beginClose(e *frame.Error) (first bool) {
	c.closing.Do(func() {
		first = true
		if e != nil && !c.lastInput.begun.Load() {
			c.spared.Store(!e.BlamesClient())
			c.out.sendLast(&frame.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error(), Cause: e.Method})
		}
		c.cancel()
		c.setTimer(time.AfterFunc(closeTimeout, c.abort))
	})
	return first
}

// abort closes the socket at once.
func (c *connection) abort() {
	c.closing.Do(c.cancel)
	c.setTimer(nil)
	_ = c.socket.Close() // it may be closed already
}

func (c *connection) setTimer(t *time.Timer) {
	if earlier := c.timer.Swap(t); earlier != nil {
		earlier.Stop()
	}
}

// end releases what the connection holds in the node. The caller holds turn, and may call it again.
func (c *connection) end() {
	if c.ended || c.account == nil {
		return
	}
	c.ended = true
	c.cancel()
	c.awaitTakeBack()
	for _, ch := range c.channels {
		c.removeChannel(ch)
	}
	c.endConsuming()
	c.endDeclaring()
	c.server.remove(c)
	c.server.accounts.release(c.account)
	c.limits.RemoveConnection()
}

// stop ends the connection because the node stops. No more frames are handled, the confirms are sent, and the
// connection closes.
func (c *connection) stop() {
	// The timer also ends a method that holds turn.
	late := time.AfterFunc(confirmTimeout, func() { c.fail(errStopping) })
	defer late.Stop()
	c.turn.Lock()
	defer c.turn.Unlock()
	c.awaitChannels(c.ctx)
	for _, ch := range c.channels {
		ch.publishing.pauseAfterConfirms(c.ctx)
	}
	if c.lastInput.needed && c.ctx.Err() == nil {
		c.beginLastInput()
		return
	}
	c.fail(errStopping)
}

// exceptionOf returns the exception for an error.
func exceptionOf(err error) *frame.Error {
	if e, ok := errors.AsType[*frame.Error](err); ok {
		return e
	}
	if e, ok := errors.AsType[*declare.Error](err); ok {
		return &frame.Error{
			Code: frame.Code(e.Code), Reason: e.Reason, Audited: e.Audited,
			Connection: e.Code == declare.NotImplemented, // otherwise the other channels keep serving
		}
	}
	return frame.ConnectionError(frame.InternalError, "%v", err)
}

// mismatch returns the exception for a method that can never succeed as it is.
func mismatch(format string, args ...any) error {
	return frame.ChannelError(frame.PreconditionFailed, format, args...)
}

// causedBy returns the exception for an error of a method.
func causedBy(err error, id frame.MethodID) error {
	if err == nil {
		return nil
	}
	e := *exceptionOf(err)
	if e.Method == 0 {
		e.Method = id
	}
	return &e
}
