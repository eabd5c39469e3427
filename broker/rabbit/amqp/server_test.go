package amqp

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/access"
	"weida/broker/wire/amqp/frame"
)

// pipeListener accepts connections in memory, so that a test can run them on synctest's clock.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error   { close(l.closed); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// serveOldCluster starts a server whose cluster is too old to open a connection, and returns the way to dial it.
func serveOldCluster(t *testing.T, plaintext bool) (dial func() net.Conn) {
	l := pipeListener{make(chan net.Conn), make(chan struct{})}
	s := &Server{listener: l, o: Options{
		Plaintext: plaintext, Guest: true, Log: slog.New(slog.DiscardHandler), ClusterID: func() string { return "" },
		Access: new(access.Table),
	}, closedLines: newClosedLines()}
	s.serving.Go(s.accept)
	t.Cleanup(func() {
		l.Close()
		s.serving.Wait()
	})
	return func() net.Conn {
		client, server := net.Pipe()
		l.conns <- server
		return client
	}
}

// converse sends the protocol header and methods, and returns the methods that the server sends until it closes.
func converse(t *testing.T, c net.Conn, methods ...frame.Method) (got []frame.Method) {
	out := []byte(frame.ProtocolHeader)
	for _, m := range methods {
		out = frame.AppendMethod(out, 0, m)
	}
	go func() { _, _ = c.Write(out) }() // the server may close first
	in := frame.NewReader(c, frame.MaxSize)
	for f, err := in.Next(); err == nil; f, err = in.Next() {
		m, err := frame.ParseMethod(f.Payload)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, m)
	}
	return got
}

func wantRefusal(t *testing.T, m frame.Method, part string) {
	t.Helper()
	closed, ok := m.(*frame.ConnectionClose)
	if !ok || closed.ReplyCode != frame.NotAllowed || !strings.Contains(closed.ReplyText, part) {
		t.Errorf("got %+v, want 530 with %q", m, part)
	}
}

func TestPlainTCPIsRefusedBeforeTheTokenIsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantRefusal(t, converse(t, serveOldCluster(t, false)())[0], "amqps://")
	})
}

func TestLoginHasADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if got := converse(t, serveOldCluster(t, true)()); len(got) != 1 || time.Since(began) != LoginTimeout {
			t.Errorf("got %v after %v", got, time.Since(began))
		}
	})
}

func TestSilentConnectionsCannotKeepOthersOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial, began := serveOldCluster(t, true), time.Now()
		oldest := dial()
		for range PendingLoginsMax {
			dial()
		}
		_, err := oldest.Read(make([]byte, 1))
		if took := time.Since(began); err == nil || took < loginGrace || took >= LoginTimeout {
			t.Errorf("the oldest connection ended with %v after %v", err, took)
		}
	})
}

func TestWriterBoundsTheOutputOfAClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		w, o := &writer{socket: server, frameMax: frame.MinSize, broken: func() {}}, &outlet{number: 1}
		failed := 0
		delivery := content{method: &frame.BasicDeliver{}, body: make([]byte, 2*replyBacklog), written: func(err error) {
			if err != nil {
				failed++
			}
		}}
		if w.sendContent(o, delivery); w.hasRoom(o) || w.awaitReplies(t.Context()) != nil {
			t.Error("a delivery must hold up deliveries, and not the client's acks")
		}
		w.sendContent(o, content{method: &frame.BasicReturn{}, body: make([]byte, replyBacklog)})
		began := time.Now()
		if err := w.awaitReplies(t.Context()); err == nil || time.Since(began) != StallTimeout {
			t.Errorf("the wait ended with %v after %v", err, time.Since(began))
		}
		client.Close()
		if w.flush(); failed != 1 || !w.hasRoom(o) {
			t.Errorf("%d deliveries failed, and %d bytes wait", failed, w.bytes.Load())
		}
	})
}
