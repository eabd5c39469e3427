package access

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/control"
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
	Keys Keys      // nil unless a known credential has logged in

	logins    *Logins          // set with Keys
	tokenHash string           // empty unless the caller showed a token
	password  control.Password // see lookupPassword; zero unless the caller showed a password
	grant     *Grant           // nil unless the caller showed a signed token
	watched   bool             // see Watched
}

// Denial says that a credential does not stand for a principal, or no longer does.
type Denial struct {
	Why      string
	Secret   string // the cause if the caller must not learn it; only for the log
	BadToken bool   // the credential is a token or a password
	Expired  bool   // the token has reached its end

	unknown bool // the secret is no token at all, so it may be a password
	signed  bool // the secret has the form of a signed token, which a password may have too
}

func (d *Denial) Error() string { return d.Why }

// Explain returns the cause of an error for the log.
func Explain(err error) string {
	if d, denied := errors.AsType[*Denial](err); denied && d.Secret != "" {
		return d.Secret
	}
	return err.Error()
}

// Principal returns the caller's current rights, or a *Denial if its credential has been revoked or has expired.
func (c Caller) Principal() (Principal, error) {
	if c.Keys == nil {
		return c.Who, nil
	}
	who, err := c.lookup()
	if !who.End.IsZero() && !c.watched && !c.logins.now().Before(who.End) {
		return Principal{}, &Denial{
			Why: "the token expired at " + who.End.UTC().Format(time.RFC3339), BadToken: true, Expired: true,
		}
	}
	return who, err
}

// ExpiresIn returns the time until the caller's token expires. It returns false if that never happens.
func (c Caller) ExpiresIn() (time.Duration, bool) {
	who, _ := c.Watched().Principal() // a revoked credential has no end
	return who.End.Sub(c.logins.now()), !who.End.IsZero()
}

// Watched returns the caller for work that a Watch ends. Its token does not expire, so no step of that work is refused
// in the moment before the Watch fires.
func (c Caller) Watched() Caller {
	c.watched = true
	return c
}

func (c *Caller) lookup() (Principal, error) {
	switch {
	case c.grant != nil:
		return c.grant.principal(c.logins.table)
	case c.password.Hash != "":
		return c.logins.table.lookupPassword(c.Who.Name, c.password)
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
	return Principal{}, &Denial{
		Why: "the token is not known here: it was never added, or it was revoked", BadToken: true, unknown: true,
	}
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
