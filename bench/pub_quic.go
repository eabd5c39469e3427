package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"weida/bench/internal/load"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// The QUIC probes measure the transport alone, between two processes, with the broker's keys and settings but without
// a queue or a disk. The first byte of a stream selects the probe.
const (
	bulkProbe   = 'b' // bytes in one direction, read and thrown away
	framedProbe = 'f' // every frame is answered by one
)

// probePiece is the size in bytes of the probes' reads and bulk writes.
const probePiece = 64 << 10

// frameSizes returns the encoded sizes of one publish frame and of its evidence frame.
func frameSizes(body int) (publish, evidence int) {
	const seq = 1 << 20
	p := wire.Publish{Seq: seq, Low: seq, Body: make([]byte, body)}
	e := wire.EvidenceFrame{First: seq, Count: 1, Evidence: wire.Stored(wire.Flushed), Offset: seq, Term: 1}
	return len(wire.Append(nil, &p)), len(wire.Append(nil, &e))
}

// childQUIC serves the probes for bodies of n[0] bytes and returns its address.
func childQUIC(dir string, n []int) (addr string, err error) {
	id, err := makeKey(dir, "node")
	if err != nil {
		return "", err
	}
	trust, err := trustKey(dir, "client", endpoint.RoleClient)
	if err != nil {
		return "", err
	}
	l, err := endpoint.Listen(endpoint.ListenOptions{Addr: "127.0.0.1:0", Identity: id, Trust: trust})
	if err != nil {
		return "", err
	}
	go acceptProbes(l, n[0])
	return l.Addr().String(), nil
}

func acceptProbes(l *endpoint.Listener, body int) {
	ctx := context.Background()
	for {
		conn, err := l.Accept(ctx)
		if err != nil {
			return // the listener is never closed: the process is killed
		}
		go func() {
			for {
				stream, err := conn.AcceptStream(ctx)
				if err != nil {
					return
				}
				go func() {
					defer stream.ReleaseStreamCredit()
					if err := answerProbe(stream, body); err != nil {
						fmt.Fprintln(os.Stderr, "bench: QUIC probe:", err)
					}
					_ = stream.Close() // the client has already finished
				}()
			}
		}()
	}
}

func answerProbe(s io.ReadWriter, body int) error {
	kind := make([]byte, 1)
	if _, err := io.ReadFull(s, kind); err != nil {
		return err
	}
	switch kind[0] {
	case bulkProbe:
		_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{s}, make([]byte, probePiece))
		return err
	case framedProbe:
		return answerFrames(s, body)
	}
	return fmt.Errorf("unknown probe %q", kind)
}

// answerFrames answers all frames that a read has completed with a single write.
func answerFrames(s io.ReadWriter, body int) error {
	publish, evidence := frameSizes(body)
	in := make([]byte, probePiece)
	out := make([]byte, (len(in)/publish+1)*evidence)
	for part := 0; ; { // bytes of a frame that is not complete
		n, err := s.Read(in)
		part += n
		if frames := part / publish; frames > 0 {
			part -= frames * publish
			if _, err := s.Write(out[:frames*evidence]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// quicProbe is the client of the QUIC probes.
type quicProbe struct {
	*process
	dir      string
	conns    []*endpoint.Conn
	streams  int // of the framed probe, spread over the connections
	window   int // unanswered frames per stream
	publish  int // frame size in bytes
	evidence int
}

// startQUIC starts a probe server and opens the given number of connections to it.
func startQUIC(dir string, body, connections, streams, window int) (q *quicProbe, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	q = &quicProbe{dir: dir, streams: streams, window: window}
	q.publish, q.evidence = frameSizes(body)
	defer func() {
		if err != nil {
			err = errors.Join(err, q.end())
		}
	}()
	id, err := makeKey(dir, "client")
	if err != nil {
		return q, err
	}
	trust, err := trustKey(dir, "node", endpoint.RoleNode)
	if err != nil {
		return q, err
	}
	var addr string
	if q.process, addr, err = startChild[string](dir, "quic", body); err != nil {
		return q, err
	}
	for range connections {
		c, err := endpoint.Dial(context.Background(), addr, endpoint.DialOptions{Identity: id, Trust: trust})
		if err != nil {
			return q, err
		}
		q.conns = append(q.conns, c)
	}
	return q, nil
}

func (q *quicProbe) end() error {
	for _, c := range q.conns {
		c.Close()
	}
	var err error
	if q.process != nil {
		err = q.kill()
	}
	return errors.Join(err, os.RemoveAll(q.dir))
}

// bulk returns bytes per second through one stream.
func (q *quicProbe) bulk(ctx context.Context, d time.Duration) (float64, error) {
	s, err := q.conns[0].OpenStreamSync(ctx)
	if err != nil {
		return 0, err
	}
	if _, err := s.Write([]byte{bulkProbe}); err != nil {
		return 0, err
	}
	piece := make([]byte, probePiece)
	write := func(d time.Duration) (rate float64, err error) {
		var bytes int
		began := time.Now()
		for bytes == 0 || time.Since(began) < d {
			n, err := s.Write(piece)
			if err != nil {
				return 0, err
			}
			bytes += n
		}
		return float64(bytes) / time.Since(began).Seconds(), nil
	}
	if _, err := write(d / 5); err != nil { // windows open, congestion control finds its rate
		return 0, err
	}
	rate, err := write(d)
	if err != nil {
		return 0, err
	}
	if err := s.Close(); err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, s) // ends when everything was read on the other side
	return rate, err
}

// framed counts the exchanges on all streams for about d. It calls snapshot at the start and at the end.
func (q *quicProbe) framed(ctx context.Context, d time.Duration, snapshot func() error) (f passFigures, err error) {
	var answered atomic.Int64
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	sending, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	for i := range q.streams {
		s, err := q.conns[i%len(q.conns)].OpenStreamSync(ctx)
		if err != nil {
			return f, err
		}
		x := &exchange{q: q, stream: s, answered: &answered, credit: make(chan int, q.window)}
		x.credit <- q.window
		wg.Go(func() {
			if err := x.write(sending); err != nil {
				cancel(err)
			}
			if err := s.Close(); err != nil {
				cancel(err)
			}
		})
		wg.Go(func() {
			if err := x.read(); err != nil {
				cancel(err)
			}
		})
	}
	err = errors.Join(load.Pause(ctx, d/5), snapshot())
	began, before := time.Now(), answered.Load()
	if err == nil {
		err = measureFor(ctx, d, func() bool { return answered.Load() > before })
	}
	f.took, f.messages = time.Since(began), answered.Load()-before
	err = errors.Join(err, snapshot())
	stop()
	wg.Wait()
	return f, errors.Join(err, context.Cause(ctx))
}

// exchange is one stream of the framed probe.
type exchange struct {
	q        *quicProbe
	stream   io.ReadWriter
	answered *atomic.Int64
	credit   chan int // grants of frames that may be sent; its capacity is the window
}

// write sends as many frames in each write as the credit allows.
func (x *exchange) write(ctx context.Context) error {
	if _, err := x.stream.Write([]byte{framedProbe}); err != nil {
		return err
	}
	frames := make([]byte, x.q.window*x.q.publish)
	for {
		n := 0
		select {
		case n = <-x.credit:
		case <-ctx.Done():
			return nil
		}
		for more := true; more; {
			select {
			case k := <-x.credit:
				n += k
			default:
				more = false
			}
		}
		if _, err := x.stream.Write(frames[:n*x.q.publish]); err != nil {
			return err
		}
	}
}

func (x *exchange) read() error {
	in := make([]byte, probePiece)
	for part := 0; ; {
		n, err := x.stream.Read(in)
		part += n
		if k := part / x.q.evidence; k > 0 {
			part -= k * x.q.evidence
			x.answered.Add(int64(k))
			x.credit <- k
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// calls returns exchanges per second. Unlike in framed, each goroutine waits for its answer before it sends again, as a
// program that cannot batch does. Frames that are ready at the same time still share a write.
func (q *quicProbe) calls(ctx context.Context, d time.Duration) (float64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	calling, stop := context.WithCancel(ctx)
	defer stop()
	var answered atomic.Int64
	var callers, served sync.WaitGroup
	for i := range q.streams {
		s, err := q.conns[i%len(q.conns)].OpenStreamSync(ctx)
		if err != nil {
			return 0, err
		}
		c := &callStream{frame: make([]byte, q.publish), answers: make(chan chan struct{}, q.window)}
		c.moved = sync.NewCond(&c.mu)
		c.buf = append(c.buf, framedProbe)
		var mine sync.WaitGroup
		for range q.window {
			mine.Go(func() { c.call(calling, &answered) })
		}
		callers.Go(func() { mine.Wait(); c.end() })
		served.Go(func() {
			if err := errors.Join(c.write(s), s.Close()); err != nil {
				cancel(err)
			}
		})
		served.Go(func() {
			if err := c.read(s, q.evidence); err != nil {
				cancel(err)
			}
		})
	}
	err := load.Pause(ctx, d/5)
	began, before := time.Now(), answered.Load()
	if err == nil {
		err = measureFor(ctx, d, func() bool { return answered.Load() > before })
	}
	n, took := answered.Load()-before, time.Since(began)
	stop()
	callers.Wait()
	served.Wait()
	return float64(n) / took.Seconds(), errors.Join(err, context.Cause(ctx))
}

// callStream is one stream with its callers.
type callStream struct {
	frame   []byte
	answers chan chan struct{} // of the callers that wait, in order

	mu    sync.Mutex
	moved *sync.Cond
	buf   []byte // guarded by mu; frames to write
	ended bool   // guarded by mu; all callers have returned
}

func (c *callStream) call(ctx context.Context, answered *atomic.Int64) {
	answer := make(chan struct{}, 1)
	for ctx.Err() == nil {
		c.mu.Lock()
		c.buf = append(c.buf, c.frame...)
		c.answers <- answer // never blocks: the capacity is the number of callers
		c.mu.Unlock()
		c.moved.Signal()
		select {
		case <-answer:
			answered.Add(1)
		case <-ctx.Done():
		}
	}
}

func (c *callStream) end() {
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	c.moved.Signal()
}

func (c *callStream) write(w io.Writer) error {
	var spare []byte
	for {
		c.mu.Lock()
		for len(c.buf) == 0 && !c.ended {
			c.moved.Wait()
		}
		out := c.buf
		c.buf = spare[:0]
		c.mu.Unlock()
		if len(out) == 0 {
			return nil
		}
		if _, err := w.Write(out); err != nil {
			return err
		}
		spare = out
	}
}

// read passes each answer to its caller, which may already have returned.
func (c *callStream) read(r io.Reader, size int) error {
	in := make([]byte, probePiece)
	for part := 0; ; {
		n, err := r.Read(in)
		for part += n; part >= size; part -= size {
			(<-c.answers) <- struct{}{}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
