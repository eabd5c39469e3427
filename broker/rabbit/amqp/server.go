package amqp

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/access"
	"weida/broker/access/clientlimit"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/queue/quota"
	"weida/broker/rabbit/declare"
	"weida/broker/session/exchange"
	"weida/internal/host/memory"
	"weida/internal/host/pause"
	"weida/internal/host/slowlock"
)

// Options connect a Server to its node.
type Options struct {
	// TLS is nil if the node has no certificate.
	TLS *tls.Config
	// Plaintext accepts connections without TLS.
	Plaintext bool
	// Guest lets the user guest log in with the password guest, as an admin.
	Guest bool
	// StopWait is how long Close waits for the acks of open deliveries. 0 is StopWaitMax.
	StopWait time.Duration
	// GlobalPrefetch and Handover are the settings amqp.globalPrefetch and amqp.handover.
	GlobalPrefetch, Handover string
	// Node, Version and ClusterID are told to clients.
	Node, Version string
	ClusterID     func() string
	Log           *slog.Logger

	// Login returns the client with a name and a token. It audits a refusal.
	Login func(ctx context.Context, from, name, token string) (access.Caller, error)
	// AuditDenial logs that a client lacks the permission for a method.
	AuditDenial func(caller access.Caller, from, method, why string)
	// Access has the clients' current rights.
	Access *access.Table
	// Limits has the limits of the clients. It may be nil.
	Limits *clientlimit.Table
	// Dial returns a client that acts for the holder of a key.
	Dial func(context.Context, endpoint.Fingerprint) (*client.Client, error)
	// Router sends the published messages to their queues.
	Router *exchange.Router
	// Quotas admits messages to the quotas of their queues. It may be nil.
	Quotas *quota.Ledger
	// DebtMax replaces the constant of that name, unless it is 0.
	DebtMax int64
	// Memory bounds the messages of all connections.
	Memory memory.Budget
	// Exclusive returns the owner of a connection's exclusive queues.
	Exclusive func(connection uint64) control.Exclusive
	// Owner asks the other nodes what has become of the connection of an exclusive queue.
	Owner func(context.Context, control.Exclusive) OwnerState
	// IsCutOff reports whether other nodes may write notes of copies that this one does not get.
	IsCutOff func() bool
	// TakeBack makes the leader of a queue close the subscriptions of a connection. It reports whether the leader has.
	TakeBack func(ctx context.Context, uid uint64, s Subscriber) bool

	Declare declare.Options
}

// Server serves one port.
type Server struct {
	o           Options
	listener    net.Listener
	ctx         context.Context // ends when Close has ended all connections
	cancel      context.CancelFunc
	counters    counters
	logins      pendingLogins
	accounts    accounts
	replies     replyQueue
	readers     nodeReaders
	endings     endings
	pauses      pause.Watch
	declarer    *declare.Declarer
	consumers   atomic.Int64  // of all connections
	closedLines *rate.Limiter // see logClosed
	closeOnce   func() error
	serving     sync.WaitGroup // the goroutines of the connections, and the one that accepts them
	watching    sync.WaitGroup // the goroutines that run until ctx ends

	mu          sync.Mutex
	connections map[*connection]struct{} // guarded by mu; those that are open
	lastID      uint64                   // guarded by mu
	stopping    bool                     // guarded by mu

	serverPublishing
}

// Serve accepts connections until Close is called.
func Serve(l net.Listener, o Options) *Server {
	s := &Server{o: o, listener: l, connections: make(map[*connection]struct{}), accounts: accounts{dial: o.Dial}}
	s.closedLines = newClosedLines()
	s.closeOnce = slowlock.OnceValue(s.close)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.declarer = declare.New(o.Declare)
	s.watching.Go(func() { s.declarer.RecordLater(s.ctx) })
	s.watching.Go(s.sweepExclusive)
	s.watching.Go(s.watchCopyNotes)
	s.readers = nodeReaders{budget: o.Memory, all: make(map[*reader]*connection)}
	s.watching.Go(func() { s.readers.review(s.ctx, s.declarer.CatchUp) })
	s.serving.Go(s.accept)
	s.watching.Go(s.reclaimMemory)
	s.watching.Go(func() { s.pauses.Run(s.ctx) })
	s.watching.Go(s.followPolicies)
	return s
}

// Addr returns the port's address. It is nil for a nil Server.
func (s *Server) Addr() net.Addr {
	if s == nil {
		return nil
	}
	return s.listener.Addr()
}

// acceptPause follows a failed accept, such as for lack of file descriptors.
const acceptPause = 100 * time.Millisecond

func (s *Server) accept() {
	defer s.logins.closeAll()
	for failed := false; ; {
		s.logins.makeRoom()
		socket, err := s.listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err == nil:
			c := newConnection(s, socket)
			c.pending = s.logins.add(socket)
			s.serving.Go(c.serve)
		default:
			if !failed {
				s.o.Log.Warn("the AMQP listener cannot accept connections; it keeps trying", "err", err)
			}
			time.Sleep(acceptPause)
		}
		failed = err != nil
	}
}

// add lists a connection that has logged in, or says why it is refused.
func (s *Server) add(c *connection) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.stopping:
		return errStopping
	case len(s.connections) >= ConnectionsMax:
		return limitError("the node has %d AMQP connections, which is its limit", ConnectionsMax)
	}
	s.lastID++
	c.id = s.lastID
	s.connections[c] = struct{}{}
	return nil
}

// newID returns a number that no connection has.
func (s *Server) newID() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID++
	return s.lastID
}

func (s *Server) remove(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.connections, c)
}

// openConnections returns the connections that have logged in, in no order.
func (s *Server) openConnections() []*connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.connections))
}

// Close stops accepting, and ends all connections in order; see stopConnections. The node must still serve its own
// clients. Close does nothing for a nil Server. A second call waits for the first.
func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	return s.closeOnce()
}

func (s *Server) close() error {
	s.mu.Lock()
	s.stopping = true
	s.mu.Unlock()
	err := s.listener.Close()
	s.lifted.Store(true)
	s.stopConnections()
	s.serving.Wait()
	s.deleteReplyQueue()
	s.cancel()
	s.watching.Wait()
	s.accounts.closeAll()
	return err
}
