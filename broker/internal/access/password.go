package access

import (
	"context"
	"errors"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/passwordcheck"
)

// ErrBusy says that a password was not checked. Every port reports it in a way that clients retry.
var ErrBusy = passwordcheck.ErrBusy

// Login returns the client that a name and a secret stand for, or a *Denial, ErrRestoring or ErrBusy. The secret is
// one of the client's tokens or passwords, or a signed token, which goes with any name. from is the caller's address.
// A Denial is only for the log, because it tells whether the name exists.
func (l *Logins) Login(ctx context.Context, from, name, secret string) (Caller, error) {
	if l.table != nil && !l.table.restoring.Load() {
		if hash := l.table.passwords.Remembered(l.attempt(from, name, secret)); hash != "" {
			return l.passwordHolder(name, hash)
		}
	}
	c, err := l.Check(ctx, Credential{Token: secret})
	if err == nil && c.grant == nil && c.Who.Name != name {
		err = &Denial{Why: "the token belongs to client " + c.Who.Name, BadToken: true}
	}
	denial, denied := errors.AsType[*Denial](err)
	switch {
	case err == nil:
		return c, nil
	case !denied || (!denial.unknown && !denial.signed) || l.table == nil || !l.table.clients.Load().hasPasswords:
		return Caller{}, err
	}
	c, err = l.checkPassword(ctx, l.attempt(from, name, secret))
	if denial.signed && errors.As(err, new(*Denial)) {
		return Caller{}, denial // the log needs the issuer's cause
	}
	return c, err
}

func (l *Logins) attempt(from, name, secret string) passwordcheck.Attempt {
	a := passwordcheck.Attempt{Host: from[:max(strings.LastIndex(from, ":"), 0)], Name: name, Password: secret}
	who, _ := l.table.lookupName(name)
	for _, p := range who.Passwords {
		a.Hashes = append(a.Hashes, p.Hash)
	}
	return a
}

func (l *Logins) checkPassword(ctx context.Context, a passwordcheck.Attempt) (Caller, error) {
	hash, err := l.table.passwords.Check(ctx, a)
	if err == nil {
		return l.passwordHolder(a.Name, hash)
	}
	if errors.Is(err, ErrBusy) {
		return Caller{}, err
	}
	why := "the secret is no password and no token of this client"
	if _, exists := l.table.lookupName(a.Name); !exists {
		why = "no client has this name"
	}
	return Caller{}, &Denial{Why: why, BadToken: true}
}

// passwordHolder returns the caller that has shown the password of a hash, unless that was revoked meanwhile.
func (l *Logins) passwordHolder(name, hash string) (Caller, error) {
	c := l.Holder(Principal{Name: name})
	c.passwordHash = hash
	who, err := c.Principal()
	if err != nil {
		return Caller{}, err
	}
	c.Who = who
	return c, nil
}

// lookupPassword returns the client with a name, or a *Denial unless it still has the password of a hash.
func (t *Table) lookupPassword(name, hash string) (Principal, error) {
	who, _ := t.lookupName(name)
	if !slices.Contains(who.Passwords, control.Password{Hash: hash}) {
		return Principal{}, &Denial{Why: "the password was changed or revoked", BadToken: true}
	}
	who.ByPassword = true
	return who, nil
}
