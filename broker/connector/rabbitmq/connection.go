package rabbitmq

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
)

const (
	// heartbeat is the negotiated timeout. The client library gives up a connection after 1.5 times as much silence.
	heartbeat = 20 * time.Second
	// closeMax limits an orderly close.
	closeMax = 2 * time.Second
)

// errUndecodable is why the client library ends the connection at a message whose headers exceed its limits.
var errUndecodable = &driver.Error{
	Reason: driver.Refused,
	Err:    errors.New("a message has headers above 128 KiB, nested more than 32 deep, or with over 8192 entries"),
	Advice: `remove it in RabbitMQ and then change the spec; policy.window "1" moves the messages before it`,
}

// connection is an AMQP connection that ends for good at its first failure.
type connection struct {
	*amqp.Connection
	socket *pausableConn
	alive  context.Context // its cause is the first failure
	fail   context.CancelCauseFunc
}

func (r *remote) dial(ctx context.Context, o driver.Options) (*connection, error) {
	auth, err := authentication(o.Credentials, r.tls)
	if err != nil {
		return nil, err
	}
	tcp, err := new(net.Dialer).DialContext(ctx, "tcp", r.address())
	if err != nil {
		return nil, classify(err)
	}
	c := &connection{socket: newPausableConn(tcp)}
	c.alive, c.fail = context.WithCancelCause(context.Background())
	context.AfterFunc(c.alive, func() { _ = c.socket.Close() }) // this ends every call of the client library
	var transport net.Conn = c.socket
	err = c.call(ctx, func() (err error) {
		if r.tls {
			config := o.Credentials.TLS.Clone()
			config.ServerName = cmp.Or(config.ServerName, r.host)
			secure := tls.Client(transport, config)
			if err := secure.HandshakeContext(ctx); err != nil {
				return handshakeError(err)
			}
			transport = secure
		}
		properties := amqp.NewConnectionProperties()
		properties.SetClientConnectionName(o.Name)
		c.Connection, err = amqp.Open(transport, amqp.Config{
			SASL: []amqp.Authentication{auth}, Vhost: r.vhost, Heartbeat: heartbeat, Properties: properties,
			Locale: "en_US", FrameSize: 128 << 10,
		})
		return err
	})
	if err != nil {
		c.fail(err)
		return nil, err
	}
	go c.watch(c.NotifyClose(make(chan *amqp.Error, 1)), c.NotifyBlocked(make(chan amqp.Blocking, 1)))
	return c, nil
}

func (c *connection) isRabbitMQ() bool { return c.Properties["product"] == "RabbitMQ" }

func (c *connection) isWeida() bool { return c.Properties["product"] == "weida" }

func handshakeError(err error) error {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &driver.Error{Reason: driver.CredentialsWrong, Err: err, Advice: "check policy.caFile and the address's host"}
	}
	return &driver.Error{Reason: driver.Unreachable, Err: withoutAddresses(err), Advice: "check that the port speaks TLS"}
}

// authentication chooses the SASL mechanism. There is no default user.
func authentication(c driver.Credentials, secure bool) (amqp.Authentication, error) {
	switch {
	case c.Token != "": // RabbitMQ's OAuth 2 backend takes the token as the password
		return &amqp.PlainAuth{Username: c.User, Password: c.Token}, nil
	case c.User != "" && c.Password != "":
		return &amqp.PlainAuth{Username: c.User, Password: c.Password}, nil
	case secure && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil):
		return &amqp.ExternalAuth{}, nil
	}
	return nil, &driver.Error{
		Reason: driver.CredentialsWrong, Err: errors.New("RabbitMQ needs credentials"),
		Advice: "set policy.user and policy.passwordFile, or policy.tokenFile, or policy.certFile with an amqps address",
	}
}

// watch ends the connection when RabbitMQ closes or blocks it.
func (c *connection) watch(closed <-chan *amqp.Error, blocked <-chan amqp.Blocking) {
	for {
		select {
		case err := <-closed:
			c.fail(closeCause(err))
			return
		case b, ok := <-blocked:
			if !ok {
				blocked = nil
			} else if b.Active {
				c.fail(&driver.Error{
					Reason: driver.Refused, Err: fmt.Errorf("RabbitMQ has blocked the connection: %s", b.Reason),
					Advice: "clear its memory or disk alarm",
				})
			}
		}
	}
}

// call runs calls of the client library, which ignores contexts. If ctx ends first, so does the connection.
func (c *connection) call(ctx context.Context, f func() error) error {
	if err := context.Cause(c.alive); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { c.fail(classify(ctx.Err())) })
	err := f()
	if !stop() {
		c.fail(classify(ctx.Err()))
		return context.Cause(c.alive)
	}
	if err == nil {
		return nil
	}
	if cause := context.Cause(c.alive); cause != nil {
		return cause
	}
	return classify(err)
}

// withChannel runs f on a channel of its own, which RabbitMQ may close without effect on the others.
func (c *connection) withChannel(ctx context.Context, f func(*amqp.Channel) error) error {
	return c.call(ctx, func() error {
		ch, err := c.Channel()
		if err != nil {
			return err
		}
		defer func() { _ = ch.Close() }() // the next call reports a broken connection
		return f(ch)
	})
}

// close closes the channels and the connection in order, so that RabbitMQ processes the last acknowledgements.
func (c *connection) close(channels ...*amqp.Channel) {
	ctx, cancel := context.WithTimeout(context.Background(), closeMax)
	defer cancel()
	_ = c.call(ctx, func() error { // the socket is closed in any case
		for _, ch := range channels {
			_ = ch.Close()
		}
		return c.Close()
	})
	c.fail(closeCause(nil))
}

// closeCause converts what a NotifyClose channel returned.
func closeCause(err *amqp.Error) error {
	return classify(cmp.Or(err, amqp.ErrClosed))
}

// classify returns err as a *driver.Error.
func classify(err error) error {
	if _, ok := errors.AsType[*driver.Error](err); ok {
		return err
	}
	e := &driver.Error{
		Reason: driver.Unreachable, Err: withoutAddresses(err), Advice: "check spec.address and that RabbitMQ is running",
	}
	cause, ok := errors.AsType[*amqp.Error](err)
	switch {
	case !ok, cause.Code == amqp.ConnectionForced, cause.Code == amqp.InternalError:
	case errors.Is(err, amqp.ErrCredentials), errors.Is(err, amqp.ErrSASL),
		strings.Contains(cause.Reason, "Login was refused"):
		e.Reason, e.Advice = driver.CredentialsWrong, "check policy.user and the files of credentials"
	case cause.Code == amqp.NotFound:
		e.Reason, e.Advice = driver.NotFound, "create it in RabbitMQ, or correct spec.policy"
	case cause.Code == amqp.NotAllowed && strings.HasSuffix(cause.Reason, "not found"):
		e.Reason, e.Advice = driver.NotFound, "create the virtual host, or correct spec.address"
	case cause.Code == amqp.AccessRefused && !strings.HasSuffix(cause.Reason, "exclusive use"),
		cause.Code == amqp.NotAllowed && strings.Contains(cause.Reason, "refused for user"):
		e.Reason, e.Advice = driver.PermissionMissing, "give the user the permission in RabbitMQ"
	case cause.Server:
		e.Reason, e.Advice = driver.Refused, "see RabbitMQ's log"
	case cause.Reason == amqp.ErrSyntax.Error(), cause.Reason == amqp.ErrFrameTooLarge.Error():
		return errUndecodable
	case cause.Code == amqp.FrameError: // an I/O error, as text that begins with the addresses
		words := strings.Split(cause.Reason, ": ")
		e.Err = fmt.Errorf("the connection to RabbitMQ ended: %s", words[len(words)-1])
	}
	return e
}

// withoutAddresses removes this side's port from a network error, because it changes with each attempt.
func withoutAddresses(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Source != nil {
		return op.Err
	}
	return err
}
