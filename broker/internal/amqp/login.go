package amqp

import (
	"context"
	"strings"

	"weida/broker/endpoint"
	"weida/broker/internal/access"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/httpapi"
)

const (
	mechanisms = "PLAIN"
	guest      = "guest"
)

// login identifies the client by the response of SASL PLAIN: an identity to act as, a user and a password.
func (c *connection) login(ctx context.Context, m *frame.ConnectionStartOk) (err error) {
	refuse := func(format string, args ...any) error {
		return frame.ConnectionError(frame.AccessRefused, format, args...)
	}
	parts := strings.SplitN(m.Response, "\x00", 4)
	switch {
	case m.Mechanism != mechanisms:
		return refuse("the mechanism %.40q is not supported; use PLAIN with a client's name and token", m.Mechanism)
	case len(parts) != 3:
		return refuse("the response is not that of the mechanism PLAIN")
	case parts[0] != "" && parts[0] != parts[1]:
		return refuse("a client cannot act as another")
	}
	c.user = strings.Clone(parts[1]) // the token must not stay in memory
	if c.server.o.Guest && c.user == guest && parts[2] == guest {
		c.caller = httpapi.Caller{Who: access.Loopback()}
		return nil
	}
	if !c.server.o.Access.AwaitClients(ctx) {
		return frame.ConnectionError(frame.ConnectionForced, "%v", access.ErrStarting)
	}
	if c.caller, err = c.server.o.Login(ctx, c.remoteAddr(), c.user, parts[2]); err != nil {
		return refuse("the login is refused: the user is a client's name, and the password is one of its tokens; " +
			"`weida client token add` makes one")
	}
	return nil
}

// key returns the key that the connection acts as.
func (c *connection) key() endpoint.Fingerprint {
	if c.caller.Keys == nil {
		return access.LoopbackKey
	}
	return c.caller.Who.Key
}

// checkLogin closes the connection if its token no longer stands for the key that it acts as.
func (c *connection) checkLogin() {
	switch who, err := c.caller.Principal(); {
	case err != nil || who.Name != c.caller.Who.Name:
		c.fail(frame.ConnectionError(frame.ConnectionForced, "the token was revoked"))
	case who.Key != c.caller.Who.Key:
		c.fail(frame.ConnectionError(frame.ConnectionForced, "the client's key was rotated; connect again"))
	}
}
