package pub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed"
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

// readFrames reads frames of one size until the stream ends. It calls got with the number that a read has completed.
func readFrames(r io.Reader, size int, got func(frames int) error) error {
	in := make([]byte, probePiece)
	for partial := 0; ; partial %= size {
		n, err := r.Read(in)
		partial += n
		if partial >= size {
			if err := got(partial / size); err != nil {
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

// probeKeys loads or creates the key of one end of the probes, and a trust set with the key of the other end.
func probeKeys(dir, own, other string, role endpoint.Role) (*endpoint.Identity, *endpoint.Trust, error) {
	peer, err := testbed.Identity(dir, other)
	if err != nil {
		return nil, nil, err
	}
	id, err := testbed.Identity(dir, own)
	return id, endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{peer.Fingerprint(): role}), err
}

// ChildQUIC serves the probes for bodies of n[0] bytes and returns its address.
func ChildQUIC(dir string, n []int) (addr string, err error) {
	id, trust, err := probeKeys(dir, "node", "client", endpoint.RoleClient)
	if err != nil {
		return "", err
	}
	l, err := endpoint.Listen(endpoint.ListenOptions{Addr: "127.0.0.1:0", Identity: id, Trust: trust})
	if err != nil {
		return "", err
	}
	go func() {
		for {
			conn, err := l.Accept(context.Background())
			if err != nil {
				return // the listener is never closed: the process is killed
			}
			go acceptProbes(conn, n[0])
		}
	}()
	return l.Addr().String(), nil
}

func acceptProbes(conn *endpoint.Conn, body int) {
	for {
		stream, err := conn.AcceptStream(context.Background())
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
}

// answerProbe serves one stream. It answers all frames that a read has completed with a single write.
func answerProbe(s io.ReadWriter, body int) error {
	kind := make([]byte, 1)
	if _, err := io.ReadFull(s, kind); err != nil {
		return err
	}
	if kind[0] == bulkProbe {
		return readFrames(s, 1, func(int) error { return nil })
	}
	publish, evidence := frameSizes(body)
	out := make([]byte, (probePiece/publish+1)*evidence)
	return readFrames(s, publish, func(frames int) error {
		_, err := s.Write(out[:frames*evidence])
		return err
	})
}

// quicProbe is the client of the QUIC probes. Its frames, streams, connections and window are those of a cell.
type quicProbe struct {
	*runner.Process
	cell  *Cell
	conns []*endpoint.Conn
}

// startQUIC starts a probe server and connects to it. It keeps the keys in dir.
func startQUIC(ctx context.Context, dir string, cell *Cell) (*quicProbe, error) {
	id, trust, err := probeKeys(dir, "client", "node", endpoint.RoleNode)
	if err != nil {
		return nil, err
	}
	server, addr, err := runner.StartChild[string](runner.Self, dir, "quic", cell.Bytes)
	if err != nil {
		return nil, err
	}
	q := &quicProbe{Process: server, cell: cell}
	for range cell.Connections {
		c, err := endpoint.Dial(ctx, addr, endpoint.DialOptions{Identity: id, Trust: trust})
		if err != nil {
			return nil, errors.Join(err, q.end())
		}
		q.conns = append(q.conns, c)
	}
	return q, nil
}

func (q *quicProbe) end() error {
	for _, c := range q.conns {
		c.Close()
	}
	return q.Kill()
}

// bulk returns the MB/s through one stream.
func (q *quicProbe) bulk(ctx context.Context, d time.Duration) (rate float64, err error) {
	s, err := q.conns[0].OpenStreamSync(ctx)
	if err != nil {
		return 0, err
	}
	piece := make([]byte, probePiece)
	piece[0] = bulkProbe
	for _, d := range []time.Duration{d / 5, d} { // in the first, windows open and congestion control finds its rate
		bytes, began := int64(0), time.Now()
		for ; bytes == 0 || time.Since(began) < d; bytes += probePiece {
			if _, err := s.Write(piece); err != nil {
				return 0, err
			}
		}
		rate = report.MegabytesPerSecond(bytes, time.Since(began))
	}
	if err := s.Close(); err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, s) // ends when everything was read on the other side
	return rate, err
}

// exchange counts the answered frames on all streams for about d.
func (q *quicProbe) exchange(ctx context.Context, d time.Duration, newSender func(size, window int) frameSender) (
	p cluster.Pass, err error,
) {
	streams, ctx := errgroup.WithContext(ctx)
	sending, stop := context.WithCancel(ctx)
	defer func() {
		stop()
		err = errors.Join(err, streams.Wait())
	}()
	publish, evidence := frameSizes(q.cell.Bytes)
	var answered atomic.Int64
	for i := range q.cell.Queues {
		s, err := q.conns[i%len(q.conns)].OpenStreamSync(ctx)
		if err == nil {
			_, err = s.Write([]byte{framedProbe})
		}
		if err != nil {
			return p, err
		}
		sender := newSender(publish, q.cell.Window)
		streams.Go(func() error { return errors.Join(sender.send(sending, s), s.Close()) })
		streams.Go(func() error {
			return readFrames(s, evidence, func(frames int) error {
				answered.Add(int64(frames))
				sender.answer(frames)
				return nil
			})
		})
	}
	m := cluster.Meter{Pids: []int{q.Pid()}}
	if err := errors.Join(load.Pause(ctx, d/5), m.Read()); err != nil {
		return p, err
	}
	result, err := load.Count(ctx, d, 1, answered.Load)
	err = errors.Join(err, m.Read())
	return cluster.Pass{Result: result, Cost: m.Used}, err
}
