package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"weida/broker/access/passwordcheck"
	"weida/broker/control"
	"weida/internal/lists"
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
	foreign := err == nil && c.grant == nil && c.Who.Name != name
	if foreign { // it may also be this client's password
		err = &Denial{Why: "the token belongs to client " + c.Who.Name, BadToken: true}
	}
	denial, denied := errors.AsType[*Denial](err)
	switch {
	case err == nil:
		return c, nil
	case !denied || (!denial.unknown && !denial.signed && !foreign):
		return Caller{}, err
	case l.table == nil || !l.table.clients.Load().hasPasswords:
		return Caller{}, err
	}
	c, err = l.checkPassword(ctx, l.attempt(from, name, secret))
	if (denial.signed || foreign) && errors.As(err, new(*Denial)) {
		return Caller{}, denial // the log needs the first cause
	}
	return c, err
}

func (l *Logins) attempt(from, name, secret string) passwordcheck.Attempt {
	host := from[:max(strings.LastIndex(from, ":"), 0)]
	return passwordcheck.Attempt{Host: host, Name: name, Password: secret, Hashes: l.table.hashesOf(name)}
}

func (t *Table) hashesOf(name string) []string {
	who, _ := t.lookupName(name)
	return lists.Map(who.Passwords, func(p control.Password) string { return p.Hash })
}

// rehashesMax limits how often one login checks a right password again, because its hash has changed.
const rehashesMax = 8

func (l *Logins) checkPassword(ctx context.Context, a passwordcheck.Attempt) (Caller, error) {
	hash, err := l.table.passwords.Check(ctx, a)
	for again := 0; err == nil && again < rehashesMax; again++ {
		// The hash may have been replaced during the check by one of the same password with another salt.
		a.Hashes = l.table.hashesOf(a.Name)
		if slices.Contains(a.Hashes, hash) {
			break
		}
		hash, err = l.table.passwords.Check(ctx, a)
	}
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
	now, _ := l.table.lookupName(name)
	shown := lists.Find(now.Passwords, func(p *control.Password) bool { return p.Hash == hash })
	if shown == nil {
		return Caller{}, errPasswordChanged
	}
	c.password = Successor(*shown, hash)
	who, err := c.Principal()
	if err != nil {
		return Caller{}, err
	}
	c.Who = who
	return c, nil
}

var errPasswordChanged = &Denial{Why: "the password was changed or revoked", BadToken: true}

// Successor returns the password with a hash that keeps the connections of an earlier one open. All successors name the
// first password, so nothing grows.
func Successor(earlier control.Password, hash string) control.Password {
	sum := sha256.Sum256([]byte(earlier.Hash))
	return control.Password{Hash: hash, Replaces: cmp.Or(earlier.Replaces, hex.EncodeToString(sum[:16]))}
}

// lookupPassword returns the client with a name, or a *Denial unless it still has a password or a successor of it. The
// field Replaces of shown is what its successors have.
func (t *Table) lookupPassword(name string, shown control.Password) (Principal, error) {
	who, _ := t.lookupName(name)
	continues := func(p control.Password) bool { return p.Hash == shown.Hash || p.Replaces == shown.Replaces }
	if !slices.ContainsFunc(who.Passwords, continues) {
		return Principal{}, errPasswordChanged
	}
	who.ByPassword = true
	return who, nil
}
