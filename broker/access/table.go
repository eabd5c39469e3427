package access

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/access/passwordcheck"
	"weida/broker/control/password"
	"weida/broker/endpoint"
	"weida/internal/host/wait"
)

// Table finds the principal of a key on one node. Its methods may be called from any goroutine.
type Table struct {
	// Connectors is the key of the trust list that may publish to every exchange. Only an admin can create a connector,
	// and it stops when its creator loses that role. The field is set before the first lookup.
	Connectors endpoint.Fingerprint
	// Now returns the cluster's time of day, by which tokens expire. The field is set before the first lookup.
	Now func() time.Time
	// Issuers verify signed tokens, unless it is nil. The field is set before the first login.
	Issuers Issuers

	trust    *endpoint.Trust
	clients  atomic.Pointer[clientSet]
	follower *Follower // nil if no registry fills the table

	replacing sync.Mutex // held while clients is replaced
	passwords *passwordcheck.Checker

	restoring atomic.Bool // see Restoring
}

// clientSet is one version of the Client resources. It never changes.
type clientSet struct {
	byKey    map[endpoint.Fingerprint]Principal
	byOwner  map[endpoint.Fingerprint]endpoint.Fingerprint // the keys
	byName   map[string]endpoint.Fingerprint               // the keys
	byToken  map[string]tokenHolder                        // by hash
	replaced chan struct{}                                 // closed when another set has taken its place

	hasPasswords bool
}

// tokenHolder is the client that has a token, and the token's name and end.
type tokenHolder struct {
	key  endpoint.Fingerprint
	name string
	end  time.Time
}

// NewTable returns a table of the keys in a trust list.
func NewTable(trust *endpoint.Trust) *Table {
	t := &Table{Now: time.Now, trust: trust, passwords: passwordcheck.New(password.Matches)}
	t.clients.Store(&clientSet{replaced: make(chan struct{})})
	return t
}

// SetClients replaces the principals of the Client resources.
func (t *Table) SetClients(clients []Principal) {
	set := &clientSet{byKey: make(map[endpoint.Fingerprint]Principal, len(clients)), replaced: make(chan struct{})}
	set.byToken = make(map[string]tokenHolder)
	set.byOwner = make(map[endpoint.Fingerprint]endpoint.Fingerprint, len(clients))
	set.byName = make(map[string]endpoint.Fingerprint, len(clients))
	hashes := make(map[string]bool)
	for _, p := range clients {
		set.byOwner[p.Owner] = p.Key
	}
	for _, p := range clients {
		if _, taken := set.byOwner[p.Key]; taken && p.Key != p.Owner { // its fingerprint is another client's identity
			set.byOwner[p.Owner] = endpoint.Fingerprint{}
			continue
		}
		set.byKey[p.Key], set.byName[p.Name] = p, p.Key
		for _, stored := range p.Passwords {
			hashes[stored.Hash] = true
		}
		for _, token := range p.Tokens {
			set.byToken[token.Hash] = tokenHolder{p.Key, token.Name, token.End()}
		}
	}
	set.hasPasswords = len(hashes) > 0
	t.replacing.Lock()
	defer t.replacing.Unlock()
	close(t.clients.Swap(set).replaced)
	t.passwords.Retain(hashes)
}

// Notify has every watched caller reviewed, as a change of the clients does.
func (t *Table) Notify() {
	t.replacing.Lock()
	defer t.replacing.Unlock()
	set := *t.clients.Load()
	set.replaced = make(chan struct{})
	close(t.clients.Swap(&set).replaced)
}

// self lets Logins find the table in Keys that embed it.
func (t *Table) self() *Table { return t }

// lookupName returns the principal of the Client resource with a name, or false if there is none.
func (t *Table) lookupName(name string) (Principal, bool) {
	set := t.clients.Load()
	if key, ok := set.byName[name]; ok {
		return set.byKey[key], true
	}
	return Principal{}, false
}

// Lookup returns the principal of a key, or false if the key is unknown. The trust list takes precedence over the
// Client resources. Lookup never waits.
func (t *Table) Lookup(key endpoint.Fingerprint) (Principal, bool) {
	if role, ok := t.trust.Role(key); ok {
		p := Trusted(key, role)
		if key == t.Connectors {
			p.Exchanges.Publish = allQueues
		}
		return p, true
	}
	p, ok := t.clients.Load().byKey[key]
	return p, ok
}

// LookupOwner returns the principal with an identity that a queue has recorded. If there is none, it returns the zero
// Principal, which may do nothing. It never waits.
func (t *Table) LookupOwner(owner endpoint.Fingerprint) Principal {
	if role, ok := t.trust.Role(owner); ok {
		return Trusted(owner, role)
	}
	set := t.clients.Load()
	if key, ok := set.byOwner[owner]; ok {
		return set.byKey[key]
	}
	return Principal{}
}

// LookupToken returns the principal of the token with a hash, or false if there is none. The token may have expired.
// LookupToken never waits.
func (t *Table) LookupToken(hash string) (Principal, bool) {
	set := t.clients.Load()
	holder, ok := set.byToken[hash]
	if !ok {
		return Principal{}, false
	}
	p := set.byKey[holder.key]
	p.Token, p.End = holder.name, holder.end
	return p, true
}

// Resolve is Lookup for a new connection or request. It calls Refresh before it reports that a key is unknown, because
// the client may have been added just now through another node.
func (t *Table) Resolve(ctx context.Context, key endpoint.Fingerprint) (Principal, bool) {
	if p, ok := t.Lookup(key); ok {
		return p, true
	}
	t.Refresh(ctx)
	return t.Lookup(key)
}

// ErrStarting says that a table does not have the Client resources yet.
var ErrStarting = errors.New("the node is starting, and has not loaded its clients")

// Admits reports whether a key belongs to a Client resource, for a handshake. A node's port may open long before its
// control log is replayed. Admits then returns ErrStarting, so that no client concludes that it was revoked.
func (t *Table) Admits(ctx context.Context, key endpoint.Fingerprint) (bool, error) {
	if t.Restoring(ctx) {
		return false, ErrRestoring
	}
	if p, ok := t.Resolve(ctx, key); ok {
		return p.Name != "", nil
	}
	if t.follower != nil {
		if !wait.Closed(t.follower.started) {
			return false, ErrStarting
		}
	}
	p, _ := t.Lookup(key) // the clients may have been loaded since Resolve
	return p.Name != "", nil
}

// AwaitClients waits until a table with a Follower has its first clients. It returns false if ctx ends first.
func (t *Table) AwaitClients(ctx context.Context) bool {
	return wait.For(ctx, t.follower.started)
}

// Refresh waits until the table has every change that was committed before the call. If the control leader does not
// answer within CatchUpTimeout, the table keeps the clients that this node has.
func (t *Table) Refresh(ctx context.Context) {
	if t.follower != nil {
		t.follower.refresh(ctx)
	}
}

// Reload copies this node's registry into the table now, and asks no other node.
func (t *Table) Reload() {
	if t.follower == nil {
		return
	}
	select {
	case <-t.follower.started:
		t.follower.load()
	default: // decisions wait for the first load
	}
}

// Changed returns a channel that is closed at the next change. Call it before Lookup, so that no change is missed.
func (t *Table) Changed() <-chan struct{} { return t.clients.Load().replaced }
