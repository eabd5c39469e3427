package endpoint

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/internal/host/wait"
)

// retryThreshold is how many connections may start within a second before clients must prove their addresses.
const retryThreshold = 64

// retryPolicy decides when to validate a source address with a QUIC Retry packet.
type retryPolicy struct {
	mu     sync.Mutex
	second int64 // guarded by mu
	count  int   // guarded by mu
}

func (n *retryPolicy) verify(net.Addr) bool { return n.tooMany(time.Now()) }

func (n *retryPolicy) tooMany(now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s := now.Unix(); s != n.second {
		n.second, n.count = s, 0
	}
	n.count++
	return n.count > retryThreshold
}

// Handshakes start handshakePace apart, so that a burst cannot take the CPUs from the open connections. One waits at
// most handshakeWait for its turn. A failed handshake delays the next by handshakePenalty, so untrusted peers that keep
// retrying get a small share.
const (
	handshakePenalty = 20 * time.Millisecond
	handshakePace    = 2 * time.Millisecond
	handshakeWait    = time.Second
)

// handshakePacer spaces handshakes out. Once the wait reaches handshakeWait it stops growing, so that a flood of first
// packets cannot keep other clients out.
type handshakePacer struct {
	mu   sync.Mutex
	next time.Time // guarded by mu
}

func (t *handshakePacer) take(ctx context.Context) {
	t.mu.Lock()
	now := time.Now()
	if t.next.Before(now) {
		t.next = now
	}
	delay := t.next.Sub(now)
	if delay < handshakeWait {
		t.next = t.next.Add(handshakePace)
	}
	t.mu.Unlock()
	wait.Sleep(ctx, delay)
}

// penalize records a failed handshake.
func (t *handshakePacer) penalize() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.next = now.Add(min(max(t.next.Sub(now), 0)+handshakePenalty, handshakeWait))
}

// errFull refuses a connection over the limit. quic-go sends CONNECTION_REFUSED before any TLS work.
var errFull = errors.New("endpoint: no more connections are taken")

// connectionLimit counts connections from their first packet to their end.
type connectionLimit struct {
	max, oneMax int
	reserve     int // connections beyond max, for addresses of nodes

	mu    sync.Mutex
	count int            // guarded by mu
	from  map[string]int // guarded by mu; by address, without loopback
}

// enter is quic-go's ConnContext: ctx ends with the connection, or with its handshake if that fails.
// near says that the packet may come from a node.
func (d *connectionLimit) enter(ctx context.Context, info *quic.ClientInfo, near bool) (context.Context, error) {
	from := ""
	if a, ok := info.RemoteAddr.(*net.UDPAddr); ok && !a.IP.IsLoopback() && !near {
		from = a.IP.String()
	}
	limit := d.max
	if near {
		limit += d.reserve
	}
	if !d.take(from, limit) {
		return nil, errFull
	}
	context.AfterFunc(ctx, func() { d.leave(from) })
	return ctx, nil
}

func (d *connectionLimit) take(from string, limit int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.count >= limit || from != "" && d.from[from] == d.oneMax {
		return false
	}
	d.count++
	if from != "" {
		if d.from == nil {
			d.from = make(map[string]int)
		}
		d.from[from]++
	}
	return true
}

func (d *connectionLimit) leave(from string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count--
	if from == "" {
		return
	}
	if d.from[from]--; d.from[from] == 0 {
		delete(d.from, from)
	}
}
