package amqp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/endpoint"
)

// accountIdleTime is how long an account outlives its last connection. A program that connects for each message then
// opens no new producers.
const accountIdleTime = 30 * time.Second

// account is what the connections of one principal share on this node.
type account struct {
	key      endpoint.Fingerprint
	client   *client.Client // acts as the principal
	channels atomic.Int64
	early    atomic.Int64 // the bytes of the bodies that are read before they wait for the rates

	readers     int         // guarded by nodeReaders.mu
	connections int         // guarded by accounts.mu
	idle        *time.Timer // guarded by accounts.mu; runs while there is no connection
}

func (a *account) close() {
	a.client.Close()
}

// accounts has the account of each principal that is connected.
type accounts struct {
	dial    func(context.Context, endpoint.Fingerprint) (*client.Client, error)
	closing sync.WaitGroup

	mu    sync.Mutex
	byKey map[endpoint.Fingerprint]*account // guarded by mu
}

// acquire returns the account of a key for one more connection. The caller must release it.
func (t *accounts) acquire(ctx context.Context, key endpoint.Fingerprint) (*account, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.byKey[key]
	if a == nil {
		own, err := t.dial(ctx, key) // in memory
		if err != nil {
			return nil, err
		}
		a = &account{key: key, client: own}
		if t.byKey == nil {
			t.byKey = make(map[endpoint.Fingerprint]*account)
		}
		t.byKey[key] = a
	}
	if a.connections >= ClientConnectionsMax {
		return nil, limitError("the client has %d connections to this node, which is its limit", ClientConnectionsMax)
	}
	if a.idle != nil {
		a.idle.Stop()
	}
	a.connections++
	return a, nil
}

func (t *accounts) release(a *account) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a.connections--
	if a.connections == 0 {
		a.idle = time.AfterFunc(accountIdleTime, func() { t.closeIdle(a) })
	}
}

func (t *accounts) closeIdle(a *account) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a.connections == 0 && t.byKey[a.key] == a {
		delete(t.byKey, a.key)
		t.closing.Go(a.close)
	}
}

// closeAll is called after the last connection has ended.
func (t *accounts) closeAll() {
	t.mu.Lock()
	for _, a := range t.byKey {
		a.idle.Stop()
		t.closing.Go(a.close)
	}
	clear(t.byKey)
	t.mu.Unlock()
	t.closing.Wait()
}
