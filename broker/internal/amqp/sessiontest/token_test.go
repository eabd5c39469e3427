package sessiontest

import (
	"time"

	"weida/broker/control"
	"weida/internal/admin/adminclient"
)

const guest = "guest"

// secretOf returns the token of a client, or the password of guest.
func secretOf(client string) string {
	if client == guest {
		return guest
	}
	return "token-of-" + client
}

// connectAnyone connects as guest, or as a new client without a key. The cluster must be idle.
func (s *session) connectAnyone(node int) *connection {
	if s.oneIn(2) {
		return s.connect(node)
	}
	client := s.newName("app")
	s.setToken("add "+client, client, "")
	return s.connectAs(node, client)
}

func (s *session) setToken(what, client, expires string) {
	m := adminclient.NewManifest(control.KindClient, client, control.ClientSpec{
		Role:   control.AdminRole,
		Tokens: []control.Token{{Name: "t1", Hash: control.HashToken(secretOf(client)), Expires: expires}},
	})
	s.operate(what, func(a *adminclient.Client) error { return errorOf(a.Apply(s.Ctx, m, adminclient.ChangeOptions{})) })
}

// expireToken ends the token of a connection that holds a message. No other connection may end, and no message may
// lose an attempt.
func (s *session) expireToken() {
	d := s.anyDelivery()
	if d == nil || d.ch.conn.client == guest || s.round.fault != none {
		return
	}
	c, end := d.ch.conn, time.Now().Add(oneOf[time.Duration](s, 0, 50, 300)*time.Millisecond)
	s.expectForcedEnd(c)
	s.setToken("let the token of "+c.name+" expire", c.client, end.UTC().Format(time.RFC3339Nano))
	s.await("the end of "+c.name, func() bool { return c.ended })
	if time.Now().Before(end) {
		s.failf("%s has ended before its token", c.name)
	}
}
