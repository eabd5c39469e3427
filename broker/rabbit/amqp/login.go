package amqp

import (
	"context"
	"errors"
	"strings"

	"weida/broker/access"
	"weida/broker/endpoint"
	"weida/broker/wire/amqp/frame"
)

const (
	mechanisms = "PLAIN AMQPLAIN"
	guest      = "guest"
)

func refuseLogin(format string, args ...any) error {
	return frame.ConnectionError(frame.AccessRefused, format, args...)
}

// credentials returns the user and the password in the response of a mechanism.
func credentials(m *frame.ConnectionStartOk) (user, password string, _ error) {
	switch m.Mechanism {
	case "PLAIN": // an identity to act as, a user and a password
		switch parts := strings.SplitN(m.Response, "\x00", 4); {
		case len(parts) != 3:
		case parts[0] != "" && parts[0] != parts[1]:
			return "", "", refuseLogin("a client cannot act as another")
		default:
			return parts[1], parts[2], nil
		}
	case "AMQPLAIN":
		fields, _ := frame.ParseFields(m.Response) // without the two fields, any error has the same answer
		login, _ := fields.Get("LOGIN")
		secret, _ := fields.Get("PASSWORD")
		user, hasUser := login.Text()
		if password, ok := secret.Text(); ok && hasUser {
			return user, password, nil
		}
	default:
		return "", "", refuseLogin("the mechanism %.40q is not supported; use PLAIN with a client's name and token",
			m.Mechanism)
	}
	return "", "", refuseLogin("the response is not that of the mechanism %s", m.Mechanism)
}

// login identifies the client.
func (c *connection) login(ctx context.Context, m *frame.ConnectionStartOk) error {
	user, password, err := credentials(m)
	if err != nil {
		return err
	}
	c.user = strings.Clone(user) // the token must not stay in memory
	caller, err := c.authenticate(ctx, password)
	if err != nil {
		return err
	}
	if caller.Who.Subject != "" { // any user goes with a JWT
		c.user = caller.Who.Name
	}
	c.loggedIn.Store(&caller)
	return nil
}

// authenticate returns the client that the connection's user and a password stand for.
func (c *connection) authenticate(ctx context.Context, password string) (access.Caller, error) {
	if c.server.o.Access.Restoring(ctx) {
		return access.Caller{}, frame.ConnectionError(frame.ConnectionForced, "%v", access.ErrRestoring)
	}
	if c.inProcess != nil {
		return *c.inProcess, nil
	}
	if c.server.o.Guest && c.user == guest && password == guest {
		return access.Caller{Who: access.Loopback()}, nil
	}
	if !c.server.o.Access.AwaitClients(ctx) {
		return access.Caller{}, frame.ConnectionError(frame.ConnectionForced, "%v", access.ErrStarting)
	}
	caller, err := c.server.o.Login(ctx, c.remoteAddr(), c.user, password)
	if errors.Is(err, access.ErrBusy) {
		return caller, frame.ConnectionError(frame.ConnectionForced, "%v", err)
	}
	if err != nil {
		return caller, refuseLogin("the login is refused: the user is a client's name, and the password is its password " +
			"or one of its tokens; `weida client token add` makes one")
	}
	return caller, nil
}

// updateSecret lets the connection go on with another token of its client, so that the former can be revoked.
func (c *connection) updateSecret(m *frame.ConnectionUpdateSecret) error {
	ctx, cancel := context.WithTimeout(c.ctx, LoginTimeout)
	defer cancel()
	caller, err := c.authenticate(ctx, m.NewSecret)
	if err != nil || caller.Who.Key != c.caller().Who.Key {
		return frame.ConnectionError(frame.NotAllowed, "the new secret is no token of the client %s", c.user)
	}
	c.loggedIn.Store(&caller)
	c.watchLogin()
	c.send(&frame.ConnectionUpdateSecretOk{})
	return nil
}

// caller returns the client with its latest token. It is the zero value before the login.
func (c *connection) caller() access.Caller {
	switch caller := c.loggedIn.Load(); {
	case caller == nil:
		return access.Caller{}
	case c.input.behind.Load(): // the token was valid when the frames arrived, and watchLogin lets no further ones in
		return caller.Client().Watched()
	default:
		return caller.Watched()
	}
}

// key returns the key that the connection acts as.
func (c *connection) key() endpoint.Fingerprint {
	if c.caller().Keys == nil {
		return access.LoopbackKey
	}
	return c.caller().Who.Key
}

// watchLogin closes the connection once its latest token no longer stands for the key that it acts as. Only the
// goroutine that reads the connection calls it.
func (c *connection) watchLogin() {
	latest := c.loggedIn.Load()
	errRevoked := frame.ConnectionError(frame.ConnectionForced, "the token was revoked")
	if latest.Who.ByPassword {
		errRevoked = frame.ConnectionError(frame.ConnectionForced, "the password was changed or revoked")
	}
	c.unwatchLogin()
	c.unwatchLogin = access.Watch(*latest, func(who access.Principal) error {
		switch {
		case who.Name != latest.Who.Name:
			return errRevoked
		case who.Key != latest.Who.Key:
			return frame.ConnectionError(frame.ConnectionForced, "the client's key was rotated; connect again")
		}
		return nil
	}, func(err error) {
		c.input.afterReadInput(func() {
			if c.loggedIn.Load() == latest { // that input may have had the next token
				c.endLogin(err, errRevoked)
			}
		})
	})
}

// endLogin closes a connection whose login has ended with an error of access.Watch. It does not wait.
func (c *connection) endLogin(err, errRevoked error) {
	switch denial, denied := errors.AsType[*access.Denial](err); {
	case denied && denial.Expired:
		err = frame.ConnectionError(frame.ConnectionForced, "%v", denial)
	case denied:
		err = errRevoked
	}
	c.fail(err)
}
