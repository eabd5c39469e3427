package definitions

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/password"
)

// guest is RabbitMQ's default user.
const guest = "guest"

// Secret is a user's password as a definition has it.
type Secret struct {
	Hash, Algorithm string
	Plain           string // only files that people have written have it
	hasHashField    bool   // RabbitMQ exports a cleared password as an empty hash
}

func (s Secret) isEmpty() bool { return s.Hash == "" && s.Plain == "" }

// hashKinds are RabbitMQ's kinds of hash that can be carried over. A file that names none has its default.
var hashKinds = map[string]password.Kind{
	"":                               password.RabbitSHA256,
	"rabbit_password_hashing_sha256": password.RabbitSHA256,
	"rabbit_password_hashing_sha512": password.RabbitSHA512,

	"rabbit_password_hashing_pbkdf2_sha256": password.RabbitPBKDF2,
}

// revokeClearedPasswords serves an import without passwords. It leaves a client's password alone, unless the file says
// that the user has none.
func (c *converter) revokeClearedPasswords(users map[string]user) {
	for i := range c.Clients {
		if s := users[c.Clients[i].Name].secret; s.hasHashField && s.isEmpty() {
			c.revokePassword(&c.Clients[i])
		}
	}
	if len(c.Clients) > 0 {
		c.note("passwords", "left out, so a client keeps the one that it has; --passwords carries them over, or after "+
			"the apply, `weida client token add NAME` prints a client's AMQP password")
		c.note("keys", "an apply revokes the key of an existing client with the same name, also one from `weida client "+
			"rotate`%s", c.flagHint("with --passwords it does not"))
	}
}

func (c *converter) revokePassword(client *specset.Resource[control.ClientSpec]) {
	client.Spec.Passwords = []control.Password{}
	c.note(wording.Resource(control.KindClient, client.Name),
		"it has no password, because its user has none; an apply revokes an earlier one, and keeps its tokens")
}

// convertPasswords gives each client the password of its user. The hashes are slow, so all cores compute them.
func (c *converter) convertPasswords(users map[string]user) error {
	var group sync.WaitGroup
	cores, failures := make(chan struct{}, runtime.GOMAXPROCS(0)), make([]error, len(c.Clients))
	stored := make(map[string][]control.Password)
	for _, client := range c.o.Existing {
		stored[client.Metadata.Name] = client.Spec.Passwords
	}
	for i := range c.Clients {
		client := &c.Clients[i]
		subject, s := wording.Resource(control.KindClient, client.Name), users[client.Name].secret
		client.Spec.Fingerprint = ""
		switch {
		case !hasAccess(client.Spec):
			client.Spec.Passwords = []control.Password{}
		case !users[client.Name].listed:
			c.note(subject, "it keeps the password that it has, because the file's users lack it")
		case s.isEmpty():
			c.revokePassword(client)
		case client.Name == guest && !c.o.Development:
			c.note(subject, "its password is left out, because RabbitMQ admits guest only on loopback")
		default:
			cores <- struct{}{}
			group.Go(func() {
				defer func() { <-cores }()
				hash, err := s.convertRepeatably(client.Name, stored[client.Name])
				client.Spec.Passwords = []control.Password{{Hash: hash}}
				if err != nil {
					failures[i] = fmt.Errorf("the password of user %s cannot be carried over: %w; change it in RabbitMQ "+
						"and export again, or empty its password_hash", shown(client.Name), err)
				}
			})
		}
	}
	group.Wait()
	return cmp.Or(failures...)
}

// Convert returns a hash of a kind that shows the import. A plain password keeps its stored hash, because a new one
// would close the client's connections.
func (s Secret) Convert(user string, stored []control.Password) (string, error) {
	if s.Hash == "" {
		isSame := func(p control.Password) bool { return p.IsRabbitMQs() && password.Matches(p.Hash, s.Plain) }
		if i := slices.IndexFunc(stored, isSame); i >= 0 {
			return stored[i].Hash, nil
		}
		return password.HashAs(password.RabbitSHA256, s.Plain)
	}
	if err := s.Check(); err != nil {
		return "", err
	}
	return password.Wrap(hashKinds[s.Algorithm], user, s.Hash)
}

// convertRepeatably is Convert, but a plain password always gets the same hash for a user. The cluster can then
// recognize one that it has revoked.
func (s Secret) convertRepeatably(user string, stored []control.Password) (string, error) {
	isSame := func(p control.Password) bool { return p.IsRabbitMQs() && password.Matches(p.Hash, s.Plain) }
	if s.Hash != "" || slices.ContainsFunc(stored, isSame) {
		return s.Convert(user, stored)
	}
	return password.WrapPlain(user, s.Plain)
}

// Check returns the error of Convert, and is quick.
func (s Secret) Check() error {
	if s.Hash == "" {
		return password.Check(s.Plain)
	}
	kind, known := hashKinds[s.Algorithm]
	if !known {
		return fmt.Errorf("its kind of hash is %s, and only rabbit_password_hashing_sha256, _sha512 and "+
			"_pbkdf2_sha256 are known", shown(s.Algorithm))
	}
	_, _, err := password.SplitRabbit(kind, s.Hash)
	return err
}
