package peer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// A response, a refusal and the end of the link each reach the caller. A request may be longer than a stream's head.
func TestCall(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		stuck := make(chan struct{})
		serve := func(ctx context.Context, from raftstore.NodeID, request []byte) ([]byte, error) {
			switch string(request[:1]) {
			case "r":
				return nil, errors.New("not today")
			case "s":
				close(stuck)
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return append([]byte{byte(from)}, request...), nil
		}
		r := newRig(t, 2, func(o *Options) { o.Serve = serve })
		r.meet()
		a := r.nodes[0].links
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		long := bytes.Repeat([]byte("e"), 1<<20)
		got, err := a.Call(ctx, 2, long)
		if err != nil || !bytes.Equal(got, append([]byte{1}, long...)) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
		var refused *StreamRefusedError
		if _, err := a.Call(ctx, 2, []byte("r")); !errors.As(err, &refused) || refused.Reason != "not today" {
			t.Errorf("refused: %v", err)
		}
		var down *DownError
		if _, err := a.Call(ctx, 9, []byte("e")); !errors.As(err, &down) {
			t.Errorf("nobody: %v", err)
		}
		ended := make(chan error)
		go func() {
			_, err := a.Call(ctx, 2, []byte("s"))
			ended <- err
		}()
		<-stuck
		r.nodes[1].close()
		if err := <-ended; err == nil {
			t.Error("a call of a node that is gone was answered")
		}
	})
}

func TestCallWhoseEndArrivesLateFreesItsStream(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		echo := func(_ context.Context, _ raftstore.NodeID, request []byte) ([]byte, error) { return request, nil }
		r := newRig(t, 2, func(o *Options) { o.Serve = echo })
		r.meet()
		conn := r.nodes[0].links.pairTo(2, 0).conn[kindPayload]
		for n := range 2 * endpoint.RaftStreamsDefault {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			s, err := conn.OpenStreamSync(ctx)
			cancel()
			if err != nil {
				t.Fatalf("call %d has no stream: %v", n, err)
			}
			_, written := s.Write(encodeCall([]byte("x")))
			time.Sleep(10 * time.Millisecond)
			closed := s.Close()
			answer, err := io.ReadAll(s)
			err = errors.Join(written, closed, err)
			if err != nil || !bytes.Equal(answer, []byte{streamTaken, 'x'}) {
				t.Fatalf("call %d: %q, %v", n, answer, err)
			}
		}
	})
}
