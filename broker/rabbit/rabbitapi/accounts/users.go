package accounts

import (
	"cmp"
	"slices"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/internal/lists"
)

// guest is RabbitMQ's default user.
const guest = "guest"

// hiddenHash stands for a password's hash in a read. A write with it keeps the password. It is a sentence in base64.
const hiddenHash = "d2VpZGEgZG9lcyBub3Qgc2hvdyB0aGlzIGhhc2gu"

// User is a user. A read has no Password.
type User struct {
	Name         string  `json:"name"`
	Tags         Tags    `json:"tags"`
	Limits       Limits  `json:"limits"`
	Password     *string `json:"password,omitzero"`
	PasswordHash *string `json:"password_hash,omitzero"`
	Algorithm    string  `json:"hashing_algorithm,omitempty"`
}

func (u User) secret() definitions.Secret {
	return definitions.Secret{
		Plain: *cmp.Or(u.Password, new("")), Hash: *cmp.Or(u.PasswordHash, new("")), Algorithm: u.Algorithm,
	}
}

func noUser(name string) error { return notFound("user %s", httpapi.Quoted(name)) }

// Users returns the user with a name, or all users for "".
func (s *Store) Users(name string) ([]User, error) {
	if name == "" {
		return lists.Map(s.reg.Clients, func(c control.Client) User { return s.account(c.Metadata.Name).describe() }), nil
	}
	if u := s.account(name); u.exists() {
		return []User{u.describe()}, nil
	}
	return nil, noUser(name)
}

func (u *account) describe() User {
	hash := ""
	if len(u.client.Spec.Passwords) > 0 {
		hash = hiddenHash
	}
	return User{Name: u.client.Metadata.Name, Tags: u.tags, Limits: u.limits, PasswordHash: &hash}
}

// PutUser creates or changes a user. As in RabbitMQ, a user that states no password loses the one that it has.
func (s *Store) PutUser(u User) (created bool, _ error) {
	if u.Tags == nil {
		return false, httpapi.Bad("tags_not_present")
	}
	if s.isNewGuestPassword(u) {
		return false, httpapi.Bad("RabbitMQ admits guest only on loopback, and weida would admit it from anywhere; " +
			"choose another name")
	}
	return s.putUser(u, false)
}

// isNewGuestPassword reports whether a write would open the login guest. An operator may have opened it already.
func (s *Store) isNewGuestPassword(u User) bool {
	secret := u.secret()
	return u.Name == guest && secret.Plain+secret.Hash != "" && len(s.account(guest).client.Spec.Passwords) == 0
}

func (s *Store) putUser(u User, keepPassword bool) (created bool, err error) {
	if invalid := control.ValidateClient(u.Name, control.ClientSpec{}); invalid != nil {
		return false, httpapi.Bad("%v", invalid)
	}
	if err := checkUserLimits(u.Limits); err != nil {
		return false, err
	}
	keepPassword = keepPassword || u.secret() == definitions.Secret{Hash: hiddenHash, Algorithm: u.Algorithm}
	var hash string
	if !keepPassword {
		hash, err = s.hashOf(u)
	}
	if err != nil {
		return false, err
	}
	err = s.changeUser(u.Name, func(a *account) error {
		created = !a.exists()
		a.tags = u.Tags
		for name, value := range u.Limits {
			a.limits = a.limits.with(name, &value)
		}
		if !keepPassword {
			a.setPassword(hash)
		}
		return nil
	})
	return created, err
}

// hashOf returns the hash of a user's password, or "" if it has none. A dry run only checks the password.
func (s *Store) hashOf(u User) (string, error) {
	secret := u.secret()
	switch {
	case secret.Plain != "" && secret.Hash != "":
		return "", httpapi.Bad("both_password_and_password_hash_are_provided")
	case secret.Plain == "" && secret.Hash == "":
		return "", nil
	}
	if err := secret.Check(); err != nil {
		return "", httpapi.Bad("the password of the user %s cannot be stored: %v", u.Name, err)
	}
	if s.current == nil {
		return "", nil
	}
	return secret.Convert(u.Name, s.account(u.Name).client.Spec.Passwords)
}

// setPassword makes a hash the only one. A hash with a new salt does not show whether its password is new, so the
// connections of the former password stay open in any case, as they do in RabbitMQ.
func (u *account) setPassword(hash string) {
	stored := &u.client.Spec.Passwords
	same := slices.IndexFunc(*stored, func(p control.Password) bool { return p.Hash == hash })
	switch {
	case hash == "" && len(*stored) == 0:
	case hash == "":
		*stored = []control.Password{}
	case same >= 0:
		*stored = []control.Password{(*stored)[same]}
	case len(*stored) > 0:
		*stored = []control.Password{access.Successor((*stored)[0], hash)}
	default:
		*stored = []control.Password{{Hash: hash}}
	}
}

// DeleteUser deletes a user, which closes its connections. Its bindings and dead-letter routes pass to the caller.
func (s *Store) DeleteUser(name string) error {
	if !s.account(name).exists() {
		return noUser(name)
	}
	o := adminclient.DeleteOptions{ChangeOptions: adminclient.ChangeOptions{TakeOver: true}}
	return s.remove(control.KindClient, name, o)
}
