package clientlimit

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
)

// Account is what one client uses of a node. Any goroutine may call its methods. A nil Account has no limits.
//
// Connections and consumers are always counted, so that a later limit includes them. Publishes are counted only while
// the client has a limit.
type Account struct {
	client  string
	limited atomic.Bool

	mu sync.Mutex // guards the fields below

	limits                 control.ClientLimits
	waiters                waiters
	connections, consumers count
	messages, bytes        bucket
	debt                   debt
	setup                  bucket
	setupWaiters           waiters
	published              meter
	slowed                 time.Duration // the time in which a publish was waiting, and that in which setup was
	refusedPublishes       uint64
}

// count is the number of a client's connections or consumers.
type count struct{ open, refused uint64 }

// Refusal says that a client has reached a limit.
type Refusal struct {
	Client string
	Field  string // of spec.limits
	Limit  uint64
}

func (r *Refusal) Error() string {
	return fmt.Sprintf("client %s has reached its limit on this node (spec.limits.%s is %d)", r.Client, r.Field, r.Limit)
}

func (a *Account) setLimits(limits control.ClientLimits) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if limits == a.limits {
		return
	}
	now := time.Now()
	if limits.MessagesPerSecond != a.limits.MessagesPerSecond || limits.BytesPerSecond != a.limits.BytesPerSecond {
		a.debt = debt{}
		a.followDebtLocked(now)
	}
	a.limits = limits
	a.limited.Store(limits != control.ClientLimits{})
	a.messages.setRate(now, limits.MessagesPerSecond)
	a.bytes.setRate(now, limits.BytesPerSecond)
	a.setup.burst = setupBurst
	a.setup.setRate(now, setupRate(limits.MessagesPerSecond))
	a.waiters.wakeFirst()
	a.setupWaiters.wakeFirst()
}

// AddConnection counts a connection, or refuses it. Unless it is refused, RemoveConnection must follow.
func (a *Account) AddConnection() *Refusal {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.addLocked(&a.connections, "connections", a.limits.Connections)
}

// RemoveConnection undoes AddConnection.
func (a *Account) RemoveConnection() {
	if a != nil {
		a.remove(&a.connections)
	}
}

// AddConsumer counts a consumer, or refuses it. Unless it is refused, RemoveConsumer must follow.
func (a *Account) AddConsumer() *Refusal {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.addLocked(&a.consumers, "consumers", a.limits.Consumers)
}

// RemoveConsumer undoes AddConsumer.
func (a *Account) RemoveConsumer() {
	if a != nil {
		a.remove(&a.consumers)
	}
}

func (a *Account) addLocked(c *count, field string, limit uint64) *Refusal {
	if limit != 0 && c.open >= limit {
		c.refused++
		return &Refusal{a.client, field, limit}
	}
	c.open++
	return nil
}

func (a *Account) remove(c *count) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c.open--
}

func (a *Account) use() status.ClientUse {
	a.mu.Lock()
	defer a.mu.Unlock()
	recent := a.published.perSecond(time.Now())
	return status.ClientUse{
		Client: a.client, Limits: a.limits, Connections: a.connections.open, Consumers: a.consumers.open,
		MessagesPerSecond: uint64(recent.Messages), BytesPerSecond: uint64(recent.Bytes),
		Messages: uint64(a.published.total.Messages), Bytes: uint64(a.published.total.Bytes),
		SlowedSeconds: a.slowed.Seconds(), RefusedConnections: a.connections.refused,
		RefusedConsumers: a.consumers.refused, RefusedPublishes: a.refusedPublishes,
	}
}
