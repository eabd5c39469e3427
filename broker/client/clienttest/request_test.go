//go:build full

package clienttest_test

import (
	"testing"

	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// A broker may stop a request's stream once it has read the request. Its response still counts, although closing the
// stream then fails.
func TestResponseAfterStopSending(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		const requests = 500
		go func() {
			for range requests {
				stream, err := s.conn.AcceptStream(s.ctx)
				if err != nil {
					return
				}
				if _, err := wire.NewReader(stream).Next(); err != nil {
					return
				}
				stream.CancelRead(0)
				if _, err := stream.Write(wire.Append(nil, &wire.Done{})); err != nil {
					return
				}
				_ = stream.Close() // the client may have given it up before
				stream.ReleaseStreamCredit()
			}
		}()
		for i := range requests {
			if err := s.c.Unsubscribe(s.ctx, "demo", "s"); err != nil {
				t.Fatalf("request %d: %v", i, err)
			}
		}
	})
}
