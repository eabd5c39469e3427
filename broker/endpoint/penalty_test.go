package endpoint

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"weida/fsync"
)

// A handshake that fails puts the next one off, and one that succeeds does not.
func TestFailedHandshakeIsFined(t *testing.T) {
	ids := make(map[string]*Identity)
	for _, name := range []string{"node", "client", "stranger"} {
		id, err := LoadOrCreateIdentity(fsync.OS(), t.TempDir(), name)
		if err != nil {
			t.Fatal(err)
		}
		ids[name] = id
	}
	o := ListenOptions{Identity: ids["node"], Trust: NewTrust(map[Fingerprint]Role{
		ids["client"].Fingerprint(): RoleClient,
	})}
	o.defaults()
	synctest.Test(t, func(t *testing.T) {
		server := serverTLS(o)
		shake := func(name string, want time.Duration) {
			t.Helper()
			here, there := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, tls.Client(there, tlsConfig(ids[name], ALPNMessaging))) }() // to its end
			began := time.Now()
			err := tls.Server(here, server).HandshakeContext(t.Context())
			if took := time.Since(began); took != want || (err == nil) != (name == "client") {
				t.Errorf("%s waited %v, want %v: %v", name, took, want, err)
			}
			if err := here.Close(); err != nil {
				t.Error(err)
			}
			synctest.Wait()
		}
		shake("client", 0)
		shake("stranger", handshakePace)
		shake("client", handshakePace+handshakePenalty)
		shake("client", handshakePace)
	})
}

// However many have failed, nobody waits longer for it than for a crowd.
func TestFinesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turn handshakePacer
		for range 1000 {
			turn.penalize()
		}
		began := time.Now()
		if turn.take(t.Context()); time.Since(began) != handshakeWait {
			t.Errorf("it waited %v", time.Since(began))
		}
	})
}
