package memconn_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"
	"weida/broker/endpoint/memconn"
	"weida/broker/endpoint/transport"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// ends is a connection under test.
type ends struct {
	*testing.T
	ctx          context.Context
	client, node transport.Conn
}

// onBoth runs a test on a connection in memory and on one over QUIC, which shows that they agree.
func onBoth(t *testing.T, test func(e ends)) {
	t.Parallel()
	id := must(endpoint.NewIdentity("node"))
	run := func(t *testing.T, client, node transport.Conn) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		defer client.Close()
		defer context.AfterFunc(ctx, func() { client.Close(); node.Close() })() // ends a call that hangs
		if client.Peer() != id.Fingerprint() || client.Role() != endpoint.RoleNode || node.Role() != endpoint.RoleClient ||
			client.Protocol() != endpoint.ALPNMessaging {
			t.Fatalf("the client sees the %s %v with %s, and the node sees a %s", client.Role(), client.Peer(),
				client.Protocol(), node.Role())
		}
		test(ends{t, ctx, client, node})
	}
	t.Run("memory", func(t *testing.T) {
		client, node := memconn.Pair(id.Fingerprint())
		run(t, client, node)
	})
	t.Run("quic", func(t *testing.T) {
		client, node := quicPair(t, id)
		run(t, client, node)
	})
}

func quicPair(t *testing.T, id *endpoint.Identity) (client, node transport.Conn) {
	key := must(endpoint.NewIdentity("client"))
	trust := endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{
		id.Fingerprint(): endpoint.RoleNode, key.Fingerprint(): endpoint.RoleClient,
	})
	l := must(endpoint.Listen(endpoint.ListenOptions{Addr: "127.0.0.1:0", Identity: id, Trust: trust, Connections: 8}))
	t.Cleanup(func() { _ = l.Close() }) // its connection has ended
	dialed := must(endpoint.Dial(t.Context(), l.Addr().String(), endpoint.DialOptions{Identity: key, Trust: trust}))
	return transport.QUIC(dialed), transport.QUIC(must(l.Accept(t.Context())))
}

// stream returns both sides of a new stream that has nothing to read.
func (e ends) stream() (opener, acceptor transport.Stream) {
	opener = must(e.client.OpenStreamSync(e.ctx))
	must(opener.Write([]byte{0}))
	acceptor = must(e.node.AcceptStream(e.ctx))
	must(io.ReadFull(acceptor, make([]byte, 1)))
	return opener, acceptor
}

// soon returns a context for a call that must not succeed.
func (e ends) soon() context.Context {
	ctx, cancel := context.WithTimeout(e.ctx, 50*time.Millisecond)
	e.Cleanup(cancel)
	return ctx
}

func (e ends) wantIs(what string, err, want error) {
	e.Helper()
	if !errors.Is(err, want) {
		e.Errorf("%s: %v; want %v", what, err, want)
	}
}

func read(r io.Reader) error {
	_, err := r.Read(make([]byte, 1))
	return err
}

// fill writes until the stream fails.
func fill(w io.Writer) (total int, err error) {
	for piece := make([]byte, 10_000); err == nil; {
		var n int
		n, err = w.Write(piece)
		total += n
	}
	return total, err
}

func random(n int) []byte {
	b := make([]byte, n)
	must(rand.NewChaCha8([32]byte{}).Read(b))
	return b
}

// Many streams carry more than their windows in both directions at once, in pieces of any size, and end with FIN.
func TestBytesArriveInOrder(t *testing.T) {
	onBoth(t, func(e ends) {
		sent := random(600_000)
		var all sync.WaitGroup
		for range 4 {
			opener, acceptor := e.stream()
			all.Go(func() {
				for rest := sent; len(rest) > 0; {
					rest = rest[must(opener.Write(rest[:min(len(rest), 1+rand.IntN(100_000))])):]
				}
				e.wantIs("close", opener.Close(), nil)
			})
			all.Go(func() {
				must(io.CopyBuffer(acceptor, acceptor, make([]byte, 1+rand.IntN(40_000))))
				e.wantIs("close", acceptor.Close(), nil)
			})
			all.Go(func() {
				if got, err := io.ReadAll(opener); err != nil || !bytes.Equal(got, sent) {
					e.Errorf("%d of %d bytes came back, or other ones: %v", len(got), len(sent), err)
				}
			})
		}
		all.Wait()
	})
}

func TestCloseEndsOneDirection(t *testing.T) {
	onBoth(t, func(e ends) {
		opener, acceptor := e.stream()
		e.wantIs("close", errors.Join(opener.Close(), opener.Close()), nil)
		e.wantIs("the context's cause", context.Cause(opener.Context()), quic.ErrStreamClosed)
		_, err := opener.Write([]byte{1})
		e.wantIs("a write after close", err, quic.ErrStreamClosed)
		e.wantIs("the read", read(acceptor), io.EOF)
		acceptor.CancelRead(7)
		e.wantIs("a read after the end was read", read(acceptor), io.EOF)
		e.wantIs("the other direction's context", acceptor.Context().Err(), nil)
		must(acceptor.Write([]byte{1}))
		e.wantIs("the other direction", read(opener), nil)
	})
}

// A stream arrives when it or a later one is used. Streams arrive in order, with QUIC's numbers.
func TestStreamsArriveWhenUsed(t *testing.T) {
	onBoth(t, func(e ends) {
		for first, c := range map[quic.StreamID][2]transport.Conn{2: {e.client, e.node}, 3: {e.node, e.client}} {
			var opened []transport.SendStream
			for range 5 {
				opened = append(opened, must(c[0].OpenUniStream()))
			}
			next := first
			arrive := func(n int) {
				for range n {
					if id := must(c[1].AcceptUniStream(e.ctx)).StreamID(); id != next || opened[id/4].StreamID() != id {
						e.Errorf("stream %d arrived; want %d", id, next)
					}
					next += 4
				}
				_, err := c[1].AcceptUniStream(e.soon())
				e.wantIs("an unused stream", err, context.DeadlineExceeded)
			}
			arrive(0)
			must(opened[1].Write([]byte{1}))
			arrive(2)
			e.wantIs("close", opened[2].Close(), nil)
			arrive(1)
			opened[3].CancelWrite(0)
			arrive(1)
		}
		must(e.client.OpenStream()).CancelRead(0)
		if id := must(e.node.AcceptStream(e.ctx)).StreamID(); id != 0 {
			e.Errorf("the first bidirectional stream has the number %d", id)
		}
	})
}

func (e ends) wantLimit(what string, err error) {
	e.Helper()
	if _, ok := errors.AsType[*quic.StreamLimitReachedError](err); !ok {
		e.Errorf("%s: %v; want the stream limit", what, err)
	}
}

// A client's stream keeps its slot until the node has ended both directions and has released the credit, in any order.
func TestStreamLimit(t *testing.T) {
	onBoth(t, func(e ends) {
		var accepted []transport.Stream
		for range endpoint.StreamsMax {
			_, s := e.stream()
			accepted = append(accepted, s)
		}
		steps := []func(transport.Stream){
			func(s transport.Stream) { s.CancelRead(0) },
			func(s transport.Stream) { e.wantIs("close", s.Close(), nil) },
			func(s transport.Stream) { s.ReleaseStreamCredit(); s.ReleaseStreamCredit() },
		}
		for last, s := range accepted[:len(steps)] {
			steps[(last+1)%3](s)
			steps[(last+2)%3](s)
			_, err := e.client.OpenStreamSync(e.soon())
			e.wantIs("waiting for a slot", err, context.DeadlineExceeded)
			go steps[last](s)
			must(e.client.OpenStreamSync(e.ctx))
			_, err = e.client.OpenStream()
			e.wantLimit("one more stream", err)
		}
		_, err := e.node.OpenStream()
		e.wantLimit("a bidirectional stream of the node", err)
	})
}

func TestBodyStreamLimit(t *testing.T) {
	onBoth(t, func(e ends) {
		for range endpoint.BodyStreamsMax {
			e.wantIs("close", must(e.client.OpenUniStream()).Close(), nil)
		}
		s := must(e.node.AcceptUniStream(e.ctx))
		e.wantIs("the read", read(s), io.EOF)
		_, err := e.client.OpenUniStream()
		e.wantLimit("before the release", err)
		s.ReleaseStreamCredit()
		must(e.client.OpenUniStreamSync(e.ctx))
		for range 100 * endpoint.BodyStreamsMax { // the node's bodies have no such limit
			must(e.node.OpenUniStream())
		}
	})
}

// A stream that is not read takes a bounded number of bytes, delays no other stream, and goes on when it is read.
func TestBackPressure(t *testing.T) {
	onBoth(t, func(e ends) {
		opener, acceptor := e.stream()
		for _, s := range [][2]transport.Stream{{opener, acceptor}, {acceptor, opener}} {
			must(s[0].Write(make([]byte, endpoint.StreamWindowMin-1)))
			e.wantIs("the deadline", s[0].SetWriteDeadline(time.Now().Add(200*time.Millisecond)), nil)
			n, err := fill(s[0])
			e.wantIs("a write to a full stream", err, os.ErrDeadlineExceeded)
			if n += endpoint.StreamWindowMin - 1; n > 260<<10 {
				e.Errorf("the stream took %d bytes", n)
			}
			e.stream()
			e.wantIs("no deadline", s[0].SetWriteDeadline(time.Time{}), nil)
			go func() { must(s[0].Write(make([]byte, 1<<20))); e.wantIs("close", s[0].Close(), nil) }()
			if got := must(io.Copy(io.Discard, s[1])); got != int64(n+1<<20) {
				e.Errorf("%d bytes were read; want %d", got, n+1<<20)
			}
		}
	})
}

func TestReadDeadline(t *testing.T) {
	onBoth(t, func(e ends) {
		opener, acceptor := e.stream()
		e.wantIs("the deadline", acceptor.SetDeadline(time.Now().Add(10*time.Millisecond)), nil)
		e.wantIs("a read", read(acceptor), os.ErrDeadlineExceeded)
		_, err := acceptor.Write([]byte{1})
		e.wantIs("a write", err, os.ErrDeadlineExceeded)

		e.wantIs("a far deadline", acceptor.SetReadDeadline(time.Now().Add(time.Hour)), nil)
		time.AfterFunc(10*time.Millisecond, func() { _ = acceptor.SetReadDeadline(time.Now()) }) // the read shows it
		e.wantIs("a read that waits", read(acceptor), os.ErrDeadlineExceeded)

		must(opener.Write([]byte{1}))
		e.wantIs("a late read of data", read(acceptor), os.ErrDeadlineExceeded)
		e.wantIs("no deadline", acceptor.SetReadDeadline(time.Time{}), nil)
		e.wantIs("the next read", read(acceptor), nil)
	})
}

func (e ends) wantStreamError(what string, err error, s transport.Stream, code quic.StreamErrorCode, remote bool) {
	e.Helper()
	want := quic.StreamError{StreamID: s.StreamID(), ErrorCode: code, Remote: remote}
	if got, ok := errors.AsType[*quic.StreamError](err); !ok || *got != want {
		e.Errorf("%s: %v; want %v", what, err, &want)
	}
}

// A reset ends a write that waits, and both sides get its code. The first code counts.
func TestReset(t *testing.T) {
	onBoth(t, func(e ends) {
		opener, acceptor := e.stream()
		time.AfterFunc(10*time.Millisecond, func() { opener.CancelWrite(7) })
		_, err := fill(opener)
		opener.CancelWrite(8)
		e.wantStreamError("the write", err, opener, 7, false)
		e.wantStreamError("the context's cause", context.Cause(opener.Context()), opener, 7, false)
		_, err = io.Copy(io.Discard, acceptor)
		e.wantStreamError("the read", err, opener, 7, true)
		acceptor.CancelRead(9)
		e.wantStreamError("a read after a stop", read(acceptor), opener, 7, true)
		if opener.Close() == nil {
			e.Error("a stream that was reset closes")
		}
		must(acceptor.Write([]byte{1}))
		e.wantIs("the other direction", read(opener), nil)
	})
}

// A stop ends a read that waits, and both sides get its code. The writer's context ends without a write.
func TestStopSending(t *testing.T) {
	onBoth(t, func(e ends) {
		opener, acceptor := e.stream()
		time.AfterFunc(10*time.Millisecond, func() { opener.CancelRead(7) })
		e.wantStreamError("the read", read(opener), opener, 7, false)
		opener.CancelRead(8)
		<-acceptor.Context().Done()
		e.wantStreamError("the context's cause", context.Cause(acceptor.Context()), opener, 7, true)
		_, err := acceptor.Write([]byte{1})
		e.wantStreamError("the write", err, opener, 7, true)
		if acceptor.Close() == nil {
			e.Error("a stream that was stopped closes")
		}

		time.AfterFunc(10*time.Millisecond, func() { acceptor.CancelRead(9) })
		_, err = fill(opener)
		e.wantStreamError("a write that waits", err, opener, 9, true)
		e.wantStreamError("a read of unread bytes", read(acceptor), opener, 9, false)
	})
}

// The end of a connection ends every call on both ends, with the code and the reason. Unread bytes are lost.
func TestConnectionEnds(t *testing.T) {
	onBoth(t, func(e ends) {
		var all sync.WaitGroup
		want := func(what string, c transport.Conn, call func() error) {
			all.Go(func() {
				want := quic.ApplicationError{ErrorCode: 2003, ErrorMessage: "full", Remote: c == e.client}
				err := call()
				if got, ok := errors.AsType[*quic.ApplicationError](err); !ok || *got != want {
					e.Errorf("%s: %v; want %v", what, err, &want)
				}
			})
		}
		idleOpener, idleAcceptor := e.stream()
		fullOpener, fullAcceptor := e.stream()
		for range endpoint.BodyStreamsMax {
			must(e.client.OpenUniStream())
		}
		want("waiting for a slot", e.client, func() error { _, err := e.client.OpenUniStreamSync(e.ctx); return err })
		sides := map[transport.Conn][2]transport.Stream{
			e.client: {idleOpener, fullOpener}, e.node: {idleAcceptor, fullAcceptor},
		}
		for c, s := range sides {
			want("a read", c, func() error { return read(s[0]) })
			want("a write", c, func() error { _, err := fill(s[1]); return err })
			want("an accept", c, func() error { _, err := c.AcceptUniStream(e.ctx); return err })
			want("a stream's context", c, func() error { <-s[0].Context().Done(); return context.Cause(s[0].Context()) })
			want("the context", c, func() error { <-c.Context().Done(); return context.Cause(c.Context()) })
		}
		time.Sleep(10 * time.Millisecond) // most calls wait by now
		e.node.Refuse(2003, "full")
		e.node.Close()
		all.Wait()
		for c, s := range sides {
			s[1].CancelRead(1)
			want("a read of unread bytes", c, func() error { return read(s[1]) })
			want("an open", c, func() error { _, err := c.OpenUniStream(); return err })
		}
		all.Wait()
	})
}

// Bytes keep their order, whether Write or TryAppend adds them, and whether the receiver or Read takes them. The race
// detector shows if those two run together.
func TestReceiverAndReadShareAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, node := memconn.Pair(endpoint.Fingerprint{})
		defer client.Close()
		opener, acceptor := ends{t, t.Context(), client, node}.stream()
		var got []byte
		var calls, resumes int
		acceptor.(channel.Direct).SetReceiver(func(data []byte) (int, bool) {
			calls++
			if calls%3 == 0 {
				data = data[:len(data)/2]
			}
			got = append(got, data...)
			return len(data), calls%5 != 0
		})
		sent := random(4 << 20)
		go func() {
			sizes := rand.New(rand.NewPCG(1, 1))
			for rest := sent; len(rest) > 0; time.Sleep(time.Duration(sizes.IntN(2))) {
				part := rest[:min(len(rest), 1<<sizes.IntN(18))]
				if sizes.IntN(2) == 0 || !opener.(channel.Direct).TryAppend(func(b []byte) []byte { return append(b, part...) }) {
					must(opener.Write(part))
				}
				rest = rest[len(part):]
			}
			_ = opener.Close() // the read shows it
		}()
		for piece := make([]byte, 5000); ; {
			n, err := acceptor.Read(piece)
			got = append(got, piece[:n]...)
			if errors.Is(err, channel.ErrResume) {
				resumes++
			} else if err != nil {
				break
			}
		}
		if !bytes.Equal(got, sent) || resumes == 0 || resumes != calls/5 {
			t.Errorf("%d of %d bytes, or other ones, came with %d calls and %d resumes", len(got), len(sent), calls, resumes)
		}
	})
}

func TestAfterReadableFollowsEachChange(t *testing.T) {
	for name, change := range map[string]func(e ends, opener, acceptor transport.Stream){
		"bytes":      func(_ ends, opener, _ transport.Stream) { must(opener.Write([]byte{1})) },
		"close":      func(e ends, opener, _ transport.Stream) { e.wantIs("close", opener.Close(), nil) },
		"reset":      func(_ ends, opener, _ transport.Stream) { opener.CancelWrite(1) },
		"stop":       func(_ ends, _, acceptor transport.Stream) { acceptor.CancelRead(1) },
		"deadline":   func(e ends, _, s transport.Stream) { e.wantIs("set", s.SetDeadline(time.Now()), nil) },
		"connection": func(e ends, _, _ transport.Stream) { e.client.Close() },
	} {
		for _, early := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				client, node := memconn.Pair(endpoint.Fingerprint{})
				e, result := ends{t, t.Context(), client, node}, make(chan error)
				opener, acceptor := e.stream()
				acceptor.(bodystream.Pollable).SetNonblocking()
				e.wantIs("a read of nothing", read(acceptor), bodystream.ErrWouldBlock)
				if early {
					change(e, opener, acceptor)
				}
				acceptor.(bodystream.Pollable).AfterReadable(func() { result <- read(acceptor) })
				synctest.Wait()
				if !early {
					change(e, opener, acceptor)
				}
				if errors.Is(<-result, bodystream.ErrWouldBlock) {
					t.Errorf("%s: the reader starts too early", name)
				}
			})
		}
	}
}
