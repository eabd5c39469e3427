package kafkaquorum

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/api/status"
	"weida/internal/host/wait"
)

// Limits of the port.
const (
	ConnectionsMax  = 128
	RequestBytesMax = 256 << 10
	PartitionsMax   = 10_000 // in one DescribeQuorum request, and in one page of DescribeTopicPartitions
	// IdleTimeout is how long a connection may be without a request. It is the default of a Kafka broker.
	IdleTimeout = 10 * time.Minute
	// TransferTimeout is how long a request may take to arrive, and a response to be sent.
	TransferTimeout = 10 * time.Second

	// workPerSecond is the time in microseconds that decoding and answering may take in each second.
	workPerSecond = 100_000
	// workPerRequest is added for reading a request and writing its response, which are not measured.
	workPerRequest = 100
	acceptPause    = 100 * time.Millisecond // after a failed accept
)

// Options configure a Server. Survey, ClusterID and Log are required.
type Options struct {
	// Survey asks all nodes. It must return within a bounded time, and when its context ends.
	Survey func(context.Context) status.Survey
	// ClusterID returns "" until the cluster is founded.
	ClusterID func() string
	// Advertise is the HOST:PORT at which clients reach this port. The default is the address that each one connected to.
	Advertise string
	Log       *slog.Logger

	idle, transfer time.Duration // tests shorten the timeouts
}

// Server serves one port.
type Server struct {
	o        Options
	listener net.Listener
	ctx      context.Context // ends with Close
	stop     context.CancelFunc
	running  sync.WaitGroup
	conns    connections
	surveys  surveyCache
	working  chan struct{} // a semaphore for the one request that is being answered
	budget   *rate.Limiter // of workPerSecond

	accepted, answered, refused atomic.Uint64
}

// Serve answers the connections of a TCP listener until Close, which also closes the listener.
func Serve(l net.Listener, o Options) *Server {
	if o.idle == 0 {
		o.idle, o.transfer = IdleTimeout, TransferTimeout
	}
	s := &Server{
		o: o, listener: l, working: make(chan struct{}, 1), budget: rate.NewLimiter(workPerSecond, workPerSecond),
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.surveys = surveyCache{
		lock: make(chan struct{}, 1), now: time.Now,
		take: func() *snapshot { return newSnapshot(o.Survey(s.ctx), o.ClusterID()) },
	}
	s.running.Go(s.accept)
	return s
}

// Addr returns the address of the port, or nil for a nil Server.
func (s *Server) Addr() net.Addr {
	if s == nil {
		return nil
	}
	return s.listener.Addr()
}

// Counters returns the counts since Serve, or zeros for a nil Server.
func (s *Server) Counters() status.KafkaCounters {
	if s == nil {
		return status.KafkaCounters{}
	}
	return status.KafkaCounters{
		Connections: s.conns.count(), ConnectionsTotal: s.accepted.Load(),
		Answered: s.answered.Load(), Refused: s.refused.Load(),
	}
}

// Close ends all connections and waits for their goroutines. It does nothing for a nil Server.
func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	s.stop()
	err := s.listener.Close()
	s.running.Wait()
	return err
}

func (s *Server) accept() {
	failing := false
	for s.ctx.Err() == nil {
		c, err := s.listener.Accept()
		if err != nil {
			if !failing && s.ctx.Err() == nil {
				s.o.Log.Warn("the Kafka listener cannot accept connections; it keeps trying", "err", err)
			}
			failing = true
			wait.Sleep(s.ctx, acceptPause)
			continue
		}
		failing = false
		s.accepted.Add(1)
		ctx, end := context.WithCancel(s.ctx)
		context.AfterFunc(ctx, func() { _ = c.Close() }) // interrupts reads and writes
		tracked := s.conns.add(addrPort(c.RemoteAddr()).Addr(), end)
		s.running.Go(func() {
			err := s.serve(ctx, c, tracked)
			s.conns.remove(tracked)
			end()
			if !errors.Is(err, io.EOF) { // anybody can cause an error, so it is no warning
				s.o.Log.Debug("a Kafka connection ended", "from", c.RemoteAddr(), "err", err)
			}
		})
	}
}

func addrPort(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	p := tcp.AddrPort()
	return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
}

// serve answers a connection's requests in order. The protocol has no response to an unknown or malformed request, so
// such a request ends the connection, as it does on a Kafka broker.
func (s *Server) serve(ctx context.Context, c net.Conn, tracked *connection) error {
	in := bufio.NewReader(c)
	via := route{local: addrPort(c.LocalAddr()), advertise: s.o.Advertise}
	for {
		if err := c.SetReadDeadline(time.Now().Add(s.o.idle)); err != nil {
			return err
		}
		if _, err := in.Peek(1); err != nil {
			return err
		}
		if err := c.SetReadDeadline(time.Now().Add(s.o.transfer)); err != nil {
			return err
		}
		req, err := readRequest(in)
		var response []byte
		if err == nil {
			s.conns.touch(tracked)
			response, err = s.answer(ctx, req, via)
		}
		if err != nil {
			s.refused.Add(1)
			return err
		}
		s.answered.Add(1)
		if err := c.SetWriteDeadline(time.Now().Add(s.o.transfer)); err != nil {
			return err
		}
		if _, err := c.Write(response); err != nil {
			return err
		}
	}
}

// readRequest reads one frame. Its memory grows with the bytes that arrive, not with the size that they announce.
func readRequest(in io.Reader) (request, error) {
	var prefix [4]byte
	if _, err := io.ReadFull(in, prefix[:]); err != nil {
		return request{}, err
	}
	size := binary.BigEndian.Uint32(prefix[:])
	if size > RequestBytesMax {
		return request{}, fmt.Errorf("a request of %d bytes exceeds the limit of %d", size, RequestBytesMax)
	}
	frame, err := io.ReadAll(io.LimitReader(in, int64(size)))
	if err != nil {
		return request{}, err
	}
	if len(frame) < int(size) {
		return request{}, io.ErrUnexpectedEOF
	}
	return parseRequest(frame)
}

// answer returns the response to a request, within the budget that all connections share.
func (s *Server) answer(ctx context.Context, req request, via route) (response []byte, err error) {
	var snap *snapshot
	if req.needsSnapshot() {
		if snap, err = s.surveys.get(ctx); err != nil {
			return nil, err
		}
	}
	if !wait.Acquire(ctx, s.working) {
		return nil, ctx.Err()
	}
	defer func() { <-s.working }()
	start := time.Now()
	response, err = req.respond(snap, via)
	// The wait uses the server's context: closing a connection must not return its share of the budget.
	spent := min(time.Since(start).Microseconds()+workPerRequest, workPerSecond)
	return response, errors.Join(err, s.budget.WaitN(s.ctx, int(spent)))
}
