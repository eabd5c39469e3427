// Package clientlimit enforces the limits of Client resources on one node. All protocols share one [Account] for each
// client. Only the listener that the client is connected to uses it, so a publish that is forwarded counts once.
package clientlimit

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/host/wait"
)

// Lookup returns the current limits of the client with a name, or false if there is no such client. It must not wait.
type Lookup func(client string) (control.ClientLimits, bool)

// Table has the accounts of a node. Any goroutine may call its methods. A nil Table limits nobody.
type Table struct {
	lookup Lookup

	mu       sync.Mutex
	accounts map[string]*Account // guarded by mu
	stopping bool                // guarded by mu
}

// NewTable returns a table without accounts.
func NewTable(lookup Lookup) *Table {
	return &Table{lookup: lookup, accounts: make(map[string]*Account)}
}

// Of returns the account of a client, with its current limits. It returns nil for the name "" of a trusted key.
func (t *Table) Of(client string) *Account {
	if t == nil || client == "" {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.accounts[client]
	if a == nil {
		a = &Account{client: client}
		t.accounts[client] = a
	}
	t.updateLocked(a)
	return a
}

// updateLocked gives an account its current limits, and reports whether its client exists.
func (t *Table) updateLocked(a *Account) bool {
	limits, exists := t.lookup(a.client)
	if t.stopping {
		limits.MessagesPerSecond, limits.BytesPerSecond = 0, 0
	}
	a.setLimits(limits)
	return exists
}

// Follow applies changed limits to the open connections until ctx ends. changed returns a channel that is closed at the
// next change of the clients.
func (t *Table) Follow(ctx context.Context, changed func() <-chan struct{}) {
	for {
		next := changed()
		t.update()
		if !wait.For(ctx, next) {
			return
		}
	}
}

// update also forgets the accounts of deleted clients.
func (t *Table) update() {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.accounts, func(_ string, a *Account) bool { return !t.updateLocked(a) })
}

// LiftRates ends all slowing for good. A node that stops can then read the messages and acks that wait in its sockets.
func (t *Table) LiftRates() {
	t.mu.Lock()
	t.stopping = true
	t.mu.Unlock()
	t.update()
}

// Uses returns the use of each client that has limits and has used this node, in order of name.
func (t *Table) Uses() []status.ClientUse {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	accounts := slices.Collect(maps.Values(t.accounts))
	t.mu.Unlock()
	var uses []status.ClientUse
	for _, a := range accounts {
		if a.limited.Load() {
			uses = append(uses, a.use())
		}
	}
	slices.SortFunc(uses, func(a, b status.ClientUse) int { return strings.Compare(a.Client, b.Client) })
	return uses
}
