package access

import (
	"context"
	"time"
)

// Issuers verify the tokens that another system has signed.
type Issuers interface {
	// Verify returns the grant of a token, or an error that only the log gets. Both results are nil if the text
	// is not in the form of such a token. Verify must then be quick, because it sees passwords too.
	Verify(ctx context.Context, token string) (*Grant, error)
	// Count is called once for each login with such a token. grant is what Verify has returned. refusal is the error of
	// Verify, a *Denial of its grant, or nil.
	Count(grant *Grant, refusal error)
}

// Grant lets the holder of a signed token act as a Client resource.
type Grant struct {
	Issuer  string // the name of the resource
	Client  string
	Subject string    // for the audit log
	End     time.Time // on the cluster's time of day; zero if there is none
	// Recheck returns why the grant no longer holds, or nil. It is called for each decision, so it must be quick and
	// never wait. Call Table.Notify when its answer may have changed. It may be nil.
	Recheck func() error
}

// principal returns the current rights of the grant's holder, or a *Denial.
func (g *Grant) principal(t *Table) (Principal, error) {
	if g.Recheck != nil {
		if err := g.Recheck(); err != nil {
			return Principal{}, &Denial{Why: err.Error(), BadToken: true}
		}
	}
	who, ok := t.lookupName(g.Client)
	if !ok {
		return Principal{}, &Denial{Why: "the token stands for client " + g.Client + ", which does not exist", BadToken: true}
	}
	who.Subject, who.End = g.Subject, g.End
	return who, nil
}

// Client returns a caller that has the rights of c's Client resource, whatever has become of c's credential. It is for
// work that the caller has asked for while that credential was valid.
func (c Caller) Client() Caller {
	if c.logins == nil || c.logins.table == nil || c.Who.Name == "" {
		return c
	}
	return Caller{Who: c.Who, Keys: c.Keys, logins: c.logins, grant: &Grant{Client: c.Who.Name, Subject: c.Who.Subject}}
}
