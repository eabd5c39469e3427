package session

import (
	"net"
	"sync"
	"testing"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

type allMembers struct{ Router }

func (allMembers) Member(endpoint.Fingerprint) bool { return true }

// A stopped leader does not answer, so each dial takes a handshake's timeout.
func TestStreamsShareAFailedDial(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		silent, err := socket.ListenUDP(virtual.AnyPort(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = silent.Close() }) // nothing was written
		id, err := endpoint.NewIdentity("node")
		if err != nil {
			t.Fatal(err)
		}
		o := newUpstreams(&Options{Identity: id, Router: allMembers{}})
		defer o.close(false)
		addr, _ := silent.LocalAddr().(*net.UDPAddr)
		const streams = 4
		var all sync.WaitGroup
		var mu sync.Mutex
		dials := make(map[error]bool) // each dial has its own error
		for range streams {
			all.Go(func() {
				_, _, err := o.to(t.Context(), &wire.Redirect{Host: virtual.Host(t), Port: uint64(addr.Port)}, id.Fingerprint())
				mu.Lock()
				defer mu.Unlock()
				dials[err] = true
			})
		}
		all.Wait()
		if dials[nil] || len(dials) == streams {
			t.Errorf("%d streams got these errors: %v", streams, dials)
		}
	})
}
