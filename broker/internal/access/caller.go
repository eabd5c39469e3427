package access

import (
	"context"
	"fmt"

	"weida/broker/endpoint"
)

// Keys finds the holder of a key. Its methods are those of a Table.
type Keys interface {
	// Lookup returns the principal of a key, or false if the key is unknown. It never waits.
	Lookup(endpoint.Fingerprint) (Principal, bool)
	// Refresh waits a bounded time for the changes that were made through other nodes.
	Refresh(context.Context)
	// Changed returns a channel that is closed at the next change.
	Changed() <-chan struct{}
}

// TokenKeys are Keys that also know bearer tokens.
type TokenKeys interface {
	// LookupToken returns the principal of the token with a hash, or false if there is none. It never waits.
	LookupToken(hash string) (Principal, bool)
}

// Caller is the sender of a request, or the client of a connection or stream. The zero value is nobody.
type Caller struct {
	Who  Principal // as of the login; it has only a key if that key is unknown
	Keys Keys      // nil unless a known key or token has logged in

	logins    *Logins // set with Keys
	tokenHash string  // empty unless the caller showed a token
}

// Denial says that a credential does not stand for a principal, or no longer does.
type Denial struct {
	Why      string
	BadToken bool // the credential is an unknown token
}

func (d *Denial) Error() string { return d.Why }

// Principal returns the caller's current rights, or a *Denial if its key or token has been revoked.
func (c Caller) Principal() (Principal, error) {
	switch {
	case c.Keys == nil:
		return c.Who, nil
	case c.tokenHash == "":
		if who, ok := c.Keys.Lookup(c.Who.Key); ok {
			return who, nil
		}
		return Principal{}, &Denial{
			Why: fmt.Sprintf("the key %v is not known here: it was never added, or it was revoked or rotated", c.Who.Key),
		}
	}
	if tokens, ok := c.Keys.(TokenKeys); ok {
		if who, ok := tokens.LookupToken(c.tokenHash); ok {
			return who, nil
		}
	}
	return Principal{}, &Denial{Why: "the token is not known here: it was never added, or it was revoked", BadToken: true}
}

// Need returns why a principal lacks a permission on the queue or exchange with a name, or nil.
type Need func(who Principal, name string) error

// May returns the error of Principal or of the need, unless the caller has the permission now.
func (c Caller) May(need Need, name string) error {
	who, err := c.Principal()
	if err != nil {
		return err
	}
	return need(who, name)
}
