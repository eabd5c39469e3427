package access

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
)

// refreshesMax limits the requests that wait for the registry before they are refused.
const refreshesMax = 16

// Logins turns credentials into callers, and tells their open requests, connections and streams of a revocation.
type Logins struct {
	keys       Keys
	table      *Table       // nil unless keys are a table or embed one
	refreshing atomic.Int64 // the requests that wait in Keys.Refresh

	mu      sync.Mutex
	reviews map[*func()]struct{} // guarded by mu
	idle    chan struct{}        // guarded by mu; closed when the last review is removed
}

// NewLogins returns the logins to a set of keys. It has a goroutine only while a caller is watched.
func NewLogins(keys Keys) *Logins {
	l := &Logins{keys: keys, reviews: make(map[*func()]struct{})}
	if embedder, ok := keys.(interface{ self() *Table }); ok {
		l.table = embedder.self()
	}
	return l
}

// Credential is what a caller shows: a key that its connection has proved, or else a token.
type Credential struct {
	Key   endpoint.Fingerprint
	Token string
}

// Check returns the holder of a credential, a *Denial or ErrRestoring. The client may have been added just now through
// another node, so this node catches up before it refuses.
func (l *Logins) Check(ctx context.Context, credential Credential) (Caller, error) {
	c := l.Holder(Principal{Key: credential.Key})
	if l.awaitsRestore(ctx, credential) {
		return Caller{Who: c.Who}, ErrRestoring
	}
	known, signed, err := l.identify(ctx, credential)
	if err != nil {
		l.refresh(ctx)
		known, signed, err = l.identify(ctx, credential)
	}
	if signed.grant != nil || signed.refusal != nil {
		l.table.Issuers.Count(signed.grant, signed.refusal)
	}
	if err != nil {
		return Caller{Who: c.Who}, err
	}
	return known, nil
}

// signedResult is what has become of a signed token. It is zero for any other credential.
type signedResult struct {
	grant   *Grant
	refusal error
}

// identify is Check with what this node knows now.
func (l *Logins) identify(ctx context.Context, credential Credential) (c Caller, _ signedResult, err error) {
	c = l.Holder(Principal{Key: credential.Key})
	token := strings.TrimSpace(credential.Token)
	if credential.Key == (endpoint.Fingerprint{}) {
		c.tokenHash = control.HashToken(token)
	}
	c.Who, err = c.Principal()
	if d, denied := errors.AsType[*Denial](err); !denied || !d.unknown || l.table == nil || l.table.Issuers == nil {
		return c, signedResult{}, err
	}
	grant, refusal := l.table.Issuers.Verify(ctx, token)
	if grant == nil && refusal == nil {
		return c, signedResult{}, err
	}
	if refusal == nil {
		c.tokenHash, c.grant = "", grant
		c.Who, refusal = c.Principal()
	}
	if refusal != nil {
		return c, signedResult{grant, refusal}, &Denial{
			Why: "the token is refused; the node's log says why", Secret: Explain(refusal), BadToken: true, signed: true,
		}
	}
	return c, signedResult{grant: grant}, nil
}

// now returns the time by which tokens expire.
func (l *Logins) now() time.Time {
	if l == nil || l.table == nil {
		return time.Now()
	}
	return l.table.Now()
}

// Holder returns the caller of a principal that was looked up by its key.
func (l *Logins) Holder(who Principal) Caller { return Caller{Who: who, Keys: l.keys, logins: l} }

// Authorize is Caller.May for a new request. A client may have been granted the permission just now through another
// node, so this node catches up before it refuses.
func Authorize(ctx context.Context, c Caller, n Need, name string) error {
	err := c.May(n, name)
	if err != nil && c.Who.Name != "" && c.logins != nil {
		c.logins.refresh(ctx)
		err = c.May(n, name)
	}
	return err
}

// refresh brings the keys up to date, unless too many requests are waiting for that. Every request waits for the first
// clients, because a node that starts would otherwise refuse valid tokens.
func (l *Logins) refresh(ctx context.Context) {
	if l.table != nil && l.table.follower != nil {
		l.table.AwaitClients(ctx)
	}
	defer l.refreshing.Add(-1)
	if l.refreshing.Add(1) <= refreshesMax {
		l.keys.Refresh(ctx)
	}
}

// Watch calls end once, as soon as a caller's credential is revoked or expires, or check refuses its current rights.
// That may be before Watch returns. end gets the *Denial or the error of check, and must not wait. A call of it may
// still be under way when stop returns.
func Watch(c Caller, check func(Principal) error, end func(error)) (stop func()) {
	if c.logins == nil { // its rights never change
		return func() {}
	}
	c.watched = false
	var ended atomic.Bool
	var expiry alarm
	var review func()
	review = func() {
		who, err := c.Principal()
		if !who.End.IsZero() {
			expiry.ringWithin(who.End.Sub(c.logins.now()), review)
		}
		if err == nil {
			err = check(who)
		}
		if err != nil && ended.CompareAndSwap(false, true) {
			end(err)
		}
	}
	remove := c.logins.OnChange(review)
	review() // the keys may have changed since the login
	return func() {
		ended.Store(true)
		expiry.stop()
		remove()
	}
}

// OnChange calls review after each change of the keys, until stop is called.
func (l *Logins) OnChange(review func()) (stop func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.reviews) == 0 {
		l.idle = make(chan struct{})
		go l.reviewAll(l.keys.Changed(), l.idle)
	}
	l.reviews[&review] = struct{}{}
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if delete(l.reviews, &review); len(l.reviews) == 0 {
			close(l.idle)
		}
	})
}

func (l *Logins) reviewAll(changed, idle <-chan struct{}) {
	for {
		select {
		case <-changed:
		case <-idle:
			return
		}
		changed = l.keys.Changed()
		l.mu.Lock()
		reviews := slices.Collect(maps.Keys(l.reviews))
		l.mu.Unlock()
		for _, review := range reviews {
			(*review)()
		}
	}
}
