package httpapi

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/internal/access"
	"weida/broker/wire"
)

// Keys finds the holder of a key. Its methods are those of a node's access table.
type Keys interface {
	// Lookup returns the principal of a key, or false if the key is unknown. It never waits.
	Lookup(endpoint.Fingerprint) (access.Principal, bool)
	// Refresh waits a bounded time for the changes that were made through other nodes.
	Refresh(context.Context)
	// Changed returns a channel that is closed at the next change.
	Changed() <-chan struct{}
}

// TokenKeys are Keys that also know bearer tokens.
type TokenKeys interface {
	// LookupToken returns the principal of the token with a hash, or false if there is none. It never waits.
	LookupToken(hash string) (access.Principal, bool)
}

// Caller is the sender of a request. The zero value is nobody.
type Caller struct {
	Who  access.Principal // as of the start of the request; it has only a key if that key is unknown
	Keys Keys             // nil unless a known key or token sent the request

	tokenHash string // empty unless the caller showed a token
}

// Principal returns the caller's current rights, or a *Refusal if its key or token has been revoked.
func (c Caller) Principal() (access.Principal, error) {
	if c.Keys == nil {
		return c.Who, nil
	}
	if c.tokenHash != "" {
		return c.bearer()
	}
	who, ok := c.Keys.Lookup(c.Who.Key)
	if !ok {
		return access.Principal{}, unknownKey(c.Who.Key)
	}
	return who, nil
}

// bearer is Principal for a caller with a token.
func (c Caller) bearer() (access.Principal, error) {
	if tokens, ok := c.Keys.(TokenKeys); ok {
		if who, ok := tokens.LookupToken(c.tokenHash); ok {
			return who, nil
		}
	}
	return access.Principal{}, Refuse(http.StatusUnauthorized, wire.NotAllowed,
		"the token is not known here: it was never added, or it was revoked")
}

// May returns a *Refusal unless the caller has a permission now.
func (c Caller) May(n Need, queue string) error {
	who, err := c.Principal()
	if err != nil {
		return err
	}
	return n.check(who, queue)
}

func unknownKey(key endpoint.Fingerprint) *Refusal {
	return NotAllowed("the key %v is not known here: it was never added, or it was revoked or rotated", key)
}

// refreshesMax limits the requests that wait for the registry before they are refused.
const refreshesMax = 16

// Authorizer identifies callers and checks their permissions. The zero value is ready.
type Authorizer struct {
	refreshing atomic.Int64 // the requests that wait in Keys.Refresh
}

// Identify returns the holder of the key that a request's TLS connection has proved, or else of its token.
func (a *Authorizer) Identify(r *http.Request, keys Keys) (Caller, error) {
	if c, ok := InProcessCaller(r); ok {
		return c, nil
	}
	key, ok := endpoint.PeerKey(r.TLS)
	if !ok {
		return a.identifyBearer(r, keys)
	}
	who, ok := keys.Lookup(key)
	if !ok {
		a.refresh(r.Context(), keys)
		who, ok = keys.Lookup(key)
	}
	if !ok {
		return Caller{Who: access.Principal{Key: key}}, unknownKey(key)
	}
	return Caller{Who: who, Keys: keys}, nil
}

// identifyBearer returns the holder of the token in a request's Authorization header. No other part of a request can
// carry a token, because URLs are logged.
func (a *Authorizer) identifyBearer(r *http.Request, keys Keys) (Caller, error) {
	values := r.Header.Values("Authorization")
	if len(values) == 0 && !OnHTTPS(r) {
		return Caller{}, NotAllowed("no key was shown: use a context file, send its key as a TLS client certificate, " +
			"or send a token in the header Authorization: Bearer TOKEN")
	}
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if len(values) > 1 || !strings.EqualFold(scheme, "Bearer") {
		return Caller{}, Refuse(http.StatusUnauthorized, wire.NotAllowed, "send one header Authorization: Bearer TOKEN")
	}
	return a.identifyToken(r.Context(), keys, secret)
}

func (a *Authorizer) identifyToken(ctx context.Context, keys Keys, secret string) (Caller, error) {
	c := Caller{Keys: keys, tokenHash: control.HashToken(strings.TrimSpace(secret))}
	who, err := c.Principal()
	if err != nil {
		a.refresh(ctx, keys)
		who, err = c.Principal()
	}
	if err != nil {
		return Caller{}, err
	}
	c.Who = who
	return c, nil
}

// IdentifyNamed returns the client with a name, if the token is one of its own.
func (a *Authorizer) IdentifyNamed(ctx context.Context, keys Keys, name, token string) (Caller, error) {
	c, err := a.identifyToken(ctx, keys, token)
	if err == nil && c.Who.Name != name {
		return Caller{}, NotAllowed("the token belongs to client %s", c.Who.Name)
	}
	return c, err
}

// Authorize returns a *Refusal unless the caller has a permission. A client may have been granted it just now through
// another node, so this node catches up before it refuses.
func (a *Authorizer) Authorize(c *Call, n Need, queue string) error {
	err := c.Caller.May(n, queue)
	if err != nil && c.Caller.Who.Name != "" {
		a.refresh(c.Context(), c.Caller.Keys)
		err = c.Caller.May(n, queue)
	}
	return err
}

// refresh brings the keys up to date, unless too many requests are waiting for that.
func (a *Authorizer) refresh(ctx context.Context, keys Keys) {
	defer a.refreshing.Add(-1)
	if a.refreshing.Add(1) <= refreshesMax {
		keys.Refresh(ctx)
	}
}
