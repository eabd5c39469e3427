//go:build full

package sessiontest

import (
	"strings"
	"sync"

	"weida/broker/control"
	"weida/broker/control/password"
)

const (
	passwordClient = "person" // begins the name of a client that logs in with firstPassword
	firstPassword  = "the first password"
)

// A hash is slow to compute, so all sessions share these two.
var (
	firstHash = sync.OnceValues(func() (string, error) { return password.Hash(firstPassword) })
	nextHash  = sync.OnceValues(func() (string, error) { return password.Hash("the next password") })
)

// hasPasswords reports whether the session has such clients. Each login computes a hash too.
func (s *session) hasPasswords() bool { return s.seed%5 == 2 }

func hasPassword(client string) bool { return strings.HasPrefix(client, passwordClient) }

func (s *session) setPassword(what, client string, hash func() (string, error)) {
	text, err := hash()
	s.Check(err)
	s.applyClient(what, client, control.ClientSpec{Passwords: []control.Password{{Hash: text}}})
}

func (s *session) connectWithPassword(node int) *connection {
	client := s.newName(passwordClient)
	s.setPassword("add "+client, client, firstHash)
	return s.connectAs(node, client)
}

// changePassword ends the login of a connection that holds a message. The message must not pay for that.
func (s *session) changePassword() {
	ch := pick(s, s.channels, func(ch *channel) bool { return hasPassword(ch.conn.client) && len(ch.unsettled) > 0 })
	if ch == nil || s.round.fault != none {
		return
	}
	c := ch.conn
	s.expectForcedEnd(c)
	s.setPassword("change the password of "+c.name, c.client, nextHash)
	s.await("the end of "+c.name, func() bool { return c.ended })
}
