package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/access"
	"weida/broker/access/clientlimit"
	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/memconn"
	"weida/broker/endpoint/transport"
	"weida/broker/queue/quota"
	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// Options connect a Server to its node. All but Members, Links, Leaving, InlineBodies, DiskBusy,
// Memory, Limits, OwnerGone and OwnerRestarted are required.
type Options struct {
	Log        *slog.Logger
	Identity   *endpoint.Identity // the node's key, which it presents when it forwards a stream
	MessageMax int64              // the node's limit on a body, in bytes
	Queues     Queues
	Router     Router
	Exchanges  *exchange.Router
	Members    *MemberList
	Links      Links
	// Leaving reports whether the node with a key stops or cannot be reached.
	Leaving func(endpoint.Fingerprint) bool
	// Shared is the identity of the node's own clients, unless they name another.
	Shared endpoint.Fingerprint
	// Access says what an identity may do.
	Access *access.Table
	// Limits has the limits of the clients.
	Limits *clientlimit.Table
	// ClusterVersion returns the cluster version.
	ClusterVersion func() uint32
	// Ready is closed once the node may serve clients. AwaitReady waits briefly for that, and says why it has failed.
	// If both are nil, the node serves at once.
	Ready      <-chan struct{}
	AwaitReady func(context.Context) *wire.Error
	// InlineBodies counts the small messages that the node has written. Large bodies are paced while it rises. If it is
	// nil, they are never paced.
	InlineBodies func() uint64
	// DiskBusy, unless it is nil, reports whether the node flushes so many logs that each flush is worth saving.
	DiskBusy func() bool
	// Quotas admits messages to the quotas of their queues. It may be nil.
	Quotas *quota.Ledger
	// Memory bounds the messages that the node holds for all connections.
	Memory memory.Budget
	// OwnerGone reports whether the wire.OpenConsumer.Owner of a consumer is known to have ended. It may ask other nodes.
	OwnerGone func(ctx context.Context, owner string) bool
	// OwnerRestarted reports whether the node of such an owner has restarted since. It does not wait.
	OwnerRestarted func(owner string) bool
}

// Server serves a node's client connections. Its methods may be called from any goroutine.
type Server struct {
	o        Options
	locator  locator
	counters counters
	owners   ownerWatches
	logins   *access.Logins      // set by Start
	channels *channel.Budget     // the channels of all connections beyond ChannelsMin each
	windows  *channel.Budget     // the bytes of their windows beyond wire.ChannelWindowMin each
	denials  *auditLimit         // of streams without a permission
	cleanups *auditLimit         // of UNSUBSCRIBE and RETIRE
	warn     rate.Sometimes      // keeps a client that retries from filling the log
	silences rate.Sometimes      // limits the lines about a silent node, which has a connection for each client
	dialed   chan transport.Conn // passes the connections of Dial to the goroutine that accepts them

	coldReads *coldReads

	ctx      context.Context // ends when the remaining streams must end
	cancel   context.CancelFunc
	work     context.Context // ends earlier, when the server takes no new work
	stopWork context.CancelFunc
	// forwarding ends before work, when the server forwards no more streams.
	forwarding     context.Context
	stopForwarding context.CancelFunc
	exchanges      exchangeStreams
	served         sync.WaitGroup

	mu    sync.Mutex
	conns map[transport.Conn]bool             // guarded by mu
	keys  map[endpoint.Fingerprint]*clientKey // guarded by mu; bounded, because it has only known keys
}

// clientKey is what all connections of one key share.
type clientKey struct {
	conns    int // guarded by Server.mu
	throttle *throttle
}

// NewServer returns a server that has no connections yet.
func NewServer(o Options) *Server {
	if o.Members == nil {
		o.Members = new(MemberList)
	}
	s := &Server{
		o: o, warn: rate.Sometimes{Interval: time.Second}, denials: newAuditLimit(), cleanups: newAuditLimit(),
		channels: channel.NewBudget(ChannelBudget(o.Memory)),
		windows:  channel.NewBudget(uint64(o.Memory.Part(memory.ChannelWindowsDivisor))),
		conns:    make(map[transport.Conn]bool), keys: make(map[endpoint.Fingerprint]*clientKey),
		dialed: make(chan transport.Conn), silences: rate.Sometimes{Interval: time.Second},
		coldReads: newColdReads(runtime.GOMAXPROCS(0)),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.work, s.stopWork = context.WithCancel(s.ctx)
	s.forwarding, s.stopForwarding = context.WithCancel(s.work)
	s.exchanges.ctx, s.exchanges.stop = context.WithCancel(s.forwarding)
	s.locator = locator{queues: o.Queues, router: o.Router, work: s.work}
	return s
}

// Start accepts connections in the background until Stop. Nodes and clients share one port, so each connection is first
// offered to takePeer, which returns true if it takes the connection.
func (s *Server) Start(l *endpoint.Listener, takePeer func(*endpoint.Conn) bool) {
	s.logins = access.NewLogins(s.o.Access)
	context.AfterFunc(s.work, s.logins.OnChange(s.forgetRevokedKeys))
	s.served.Go(s.acceptInProcess)
	s.served.Go(func() {
		for {
			conn, err := l.Accept(s.work)
			if err != nil {
				s.refuseQueued(l) // the server has stopped; a peer's fault never makes Accept fail
				return
			}
			if !takePeer(conn) {
				s.acceptWhenReady(transport.QUIC(conn))
			}
		}
	})
}

// acceptWhenReady does not block, because the node needs the connections of other nodes to become ready.
func (s *Server) acceptWhenReady(conn transport.Conn) {
	if s.o.Ready == nil || wait.Closed(s.o.Ready) {
		s.accept(conn)
		return
	}
	s.served.Go(func() {
		if why := s.o.AwaitReady(s.work); why != nil {
			s.counters.refused(why.Code)
			conn.Refuse(uint64(why.Code), why.Detail)
			return
		}
		s.accept(conn)
	})
}

// Dial implements transport.Dialer. It waits for Start and Options.Ready. The connection acts as Options.Shared, and
// may act for any client, like that of a node.
func (s *Server) Dial(ctx context.Context) (transport.Conn, error) {
	client, node := memconn.Pair(s.o.Identity.Fingerprint())
	select {
	case s.dialed <- node:
		return client, nil
	case <-s.work.Done():
		return nil, errStopped
	case <-ctx.Done():
		return nil, fmt.Errorf("the node is starting: %w", ctx.Err())
	}
}

var errStopped = errors.New("the node is stopping")

func (s *Server) acceptInProcess() {
	if s.o.Ready != nil && !wait.For(s.work, s.o.Ready) {
		return
	}
	for {
		select {
		case conn := <-s.dialed:
			s.accept(conn)
		case <-s.work.Done():
			return
		}
	}
}

// refuseQueued closes the connections whose handshake was complete when the server stopped. Closing the listener does
// not tell their clients, which would wait for their idle timeout.
func (s *Server) refuseQueued(l *endpoint.Listener) {
	ctx, cancel := context.WithTimeout(s.ctx, queuedWait)
	defer cancel()
	for conn, err := l.Accept(ctx); err == nil; conn, err = l.Accept(ctx) {
		conn.Refuse(uint64(wire.Stopping), "The node is stopping")
	}
}

func (s *Server) accept(conn transport.Conn) {
	limits, why := s.countConnection(conn)
	var key *clientKey
	if why == nil {
		key, why = s.enter(conn)
	}
	if why != nil {
		limits.RemoveConnection()
		s.counters.refused(why.Code)
		s.warn.Do(func() { s.o.Log.Warn("a connection was refused", "key", conn.Peer().String(), "err", why) })
		conn.Refuse(uint64(why.Code), why.Detail)
		return
	}
	s.counters.connections.Add(1)
	c := &session{
		server: s, conn: conn, bodies: new(bodystream.Set), upstreams: newUpstreams(&s.o),
		medium:   mediumMemory{s.o.Memory.Incoming.NewHolder(), s.o.Memory.Outgoing.NewHolder()},
		channels: new(channelStream), limits: limits,
		backups: &rate.Sometimes{Interval: backupAuditInterval},
		caller:  caller{key: conn.Peer(), from: conn.RemoteAddr().String(), role: conn.Role(), throttle: key.throttle},
	}
	if inProcess(conn) {
		c.key = s.o.Shared
	}
	s.served.Go(func() {
		c.serve(s.ctx)
		s.leave(conn)
		limits.RemoveConnection()
	})
}

// HandshakeRefused counts and logs a handshake that failed because the peer's key is not trusted.
func (s *Server) HandshakeRefused(err error) {
	s.counters.refused(wire.NotAllowed)
	s.warn.Do(func() { s.o.Log.Warn("a peer was turned away", "err", err) })
}

// enter counts a connection against the limits of the node and of its key, or refuses it.
func (s *Server) enter(conn transport.Conn) (*clientKey, *wire.Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := s.keyLocked(conn.Peer())
	switch {
	case s.work.Err() != nil:
		return nil, stopping()
	case len(s.conns) >= ConnectionsMax:
		return nil, &wire.Error{Code: wire.Overloaded, Detail: fmt.Sprintf(
			"The node has %d connections, and takes no more", ConnectionsMax)}
	case key.conns >= KeyConnectionsMax && !delegates(conn): // a node has one per forwarded client
		return nil, &wire.Error{Code: wire.Overloaded, Detail: fmt.Sprintf(
			"This key has %d connections, and may have no more", KeyConnectionsMax)}
	}
	s.conns[conn] = true
	key.conns++
	return key, nil
}

// delegates reports whether a connection may act for clients.
func delegates(conn transport.Conn) bool { return conn.Role() == endpoint.RoleNode || inProcess(conn) }

// inProcess reports whether a connection comes from Dial.
func inProcess(conn transport.Conn) bool {
	_, ok := conn.(*memconn.Conn)
	return ok
}

func (s *Server) leave(conn transport.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, conn)
	s.keys[conn.Peer()].conns--
}

// forgetRevokedKeys removes the keys that have no connection and are no longer known.
func (s *Server) forgetRevokedKeys() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.keys, func(f endpoint.Fingerprint, k *clientKey) bool {
		_, known := s.o.Access.Lookup(f)
		return !known && k.conns == 0
	})
}

func (s *Server) keyLocked(f endpoint.Fingerprint) *clientKey {
	if s.keys[f] == nil {
		s.keys[f] = &clientKey{throttle: newThrottle()}
		if f == access.ExchangeKey { // the clients whose messages it copies have paid
			s.keys[f].throttle.limiter.SetLimit(rate.Inf)
		}
	}
	return s.keys[f]
}

func (s *Server) throttle(f endpoint.Fingerprint) *throttle {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keyLocked(f).throttle
}

// Context ends when Stop is called.
func (s *Server) Context() context.Context { return s.work }

// StopForwarding ends the forwarded streams as Stop does, and refuses further ones. Their clients go to another node.
func (s *Server) StopForwarding() { s.stopForwarding() }

// Stop makes the server take no new work. Streams answer what they have read, and then end.
//
// A node that stops takes these steps, and calls Stop for step 4:
//
//  1. It announces that it stops, so its leaders transfer to other nodes. The queues that it still serves stop their
//     time.
//  2. Its HTTP requests and connectors finish, because they must withdraw what they have fetched.
//  3. Its streams to exchanges end, because their copies need the node too.
//  4. Each stream answers what has arrived, and ends with the code stopping. A message without an answer was therefore
//     not stored. Closing at once would make a whole window of publishes indeterminate.
func (s *Server) Stop() {
	// A context ends its children one by one. A forwarded stream that saw only work end would close as if its client had
	// left, and the leader would take back the client's deliveries.
	s.stopForwarding()
	s.stopWork()
}

// Close stops the server, waits up to StopTimeout for the streams to end, and then closes the remaining connections.
func (s *Server) Close() {
	s.Stop()
	idle := make(chan struct{})
	go func() { s.served.Wait(); close(idle) }()
	if !wait.Within(idle, StopTimeout) {
		s.o.Log.Warn("sessions did not end in time; their unanswered messages are indeterminate")
	}
	s.cancel()
	s.Disconnect()
	<-idle
}

// Disconnect closes all client connections.
func (s *Server) Disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.Close()
	}
}
