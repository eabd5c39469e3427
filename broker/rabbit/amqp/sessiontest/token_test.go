//go:build full

package sessiontest

import (
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
)

const (
	guest       = "guest"
	tokenClient = "app" // begins the name of a client that has one token
)

// secretOf returns the token or the password of a client.
func secretOf(client string) string {
	if client == guest {
		return guest
	}
	if hasPassword(client) {
		return firstPassword
	}
	return "token-of-" + client
}

// connectAnyone connects as guest, or as a new client without a key. The cluster must be idle.
func (s *session) connectAnyone(node int) *connection {
	if s.oneIn(2) {
		return s.connect(node)
	}
	if s.hasPasswords() && s.oneIn(2) {
		return s.connectWithPassword(node)
	}
	client := s.newName(tokenClient)
	s.setToken("add "+client, client, "")
	return s.connectAs(node, client)
}

func (s *session) setToken(what, client, expires string) {
	token := control.Token{Name: "t1", Hash: control.HashToken(secretOf(client)), Expires: expires}
	s.applyClient(what, client, control.ClientSpec{Tokens: []control.Token{token}})
}

func (s *session) applyClient(what, client string, spec control.ClientSpec) {
	spec.Role = control.AdminRole
	m := adminclient.NewManifest(control.KindClient, client, spec)
	ctx := adminclient.WithConsent(s.Ctx) // the clients share passwords, which others may have revoked
	s.operate(what, func(a *adminclient.Client) error { return errorOf(a.Apply(ctx, m, adminclient.ChangeOptions{})) })
}

// expireToken ends the token of a connection that holds a message. No other connection may end, and no message may
// lose an attempt.
func (s *session) expireToken() {
	d := s.anyDelivery()
	if d == nil || !strings.HasPrefix(d.ch.conn.client, tokenClient) || s.round.fault != none {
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

// renewWhileHeld lets a new client send its next token behind messages that a limit may hold. The connection must
// outlast the first token. The result is the client's name.
func (s *session) renewWhileHeld(limits *control.ClientLimits) string {
	client, end := s.newName("renewing"), time.Now().Add(3*time.Second)
	next := "next-" + secretOf(client)
	s.applyClient("add "+client, client, control.ClientSpec{Limits: limits, Tokens: []control.Token{
		{Name: "t1", Hash: control.HashToken(secretOf(client)), Expires: end.UTC().Format(time.RFC3339Nano)},
		{Name: "t2", Hash: control.HashToken(next)},
	}})
	c := s.connectAs(s.random.IntN(nodes), client)
	ch := s.openPlainChannel(c)
	if !s.oneIn(3) {
		s.selectConfirms(ch)
	}
	s.publishHeld(ch)
	s.call(c.channels[0], &frame.ConnectionUpdateSecret{NewSecret: next})
	s.runFor(max(0, time.Until(end)) + silence)
	return client
}
