package amqp

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
)

const (
	// idleTimeout ends a connection on which the broker sends nothing, not even empty frames.
	idleTimeout = 30 * time.Second
	// closeTimeout bounds the wait for the broker's answer when a connection is closed.
	closeTimeout = 2 * time.Second
)

// connection is a connection with one session.
type connection struct {
	remote  *remote
	socket  net.Conn
	guard   *guard
	conn    *goamqp.Conn
	session *goamqp.Session
}

func (r *remote) connect(ctx context.Context, o driver.Options) (*connection, error) {
	mechanism, err := r.mechanism(o.Credentials)
	if err != nil {
		return nil, err
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", r.hostPort)
	if err != nil {
		return nil, r.explain(err)
	}
	c := &connection{remote: r, socket: socket}
	if err := c.open(ctx, o, mechanism); err != nil {
		_ = socket.Close()
		if c.conn != nil {
			_ = c.conn.Close()
		}
		return nil, r.explain(err)
	}
	return c, nil
}

func (c *connection) open(ctx context.Context, o driver.Options, mechanism goamqp.SASLType) (err error) {
	r, stream := c.remote, c.socket
	if r.secure {
		config := o.Credentials.TLS.Clone()
		config.ServerName = cmp.Or(config.ServerName, r.host)
		secured := tls.Client(c.socket, config)
		if err := secured.HandshakeContext(ctx); err != nil {
			return err
		}
		stream = secured
	}
	options := &goamqp.ConnOptions{ContainerID: o.Name, HostName: r.host, IdleTimeout: idleTimeout, SASLType: mechanism}
	if r.vhost != "" {
		options.HostName = "vhost:" + r.vhost
	}
	c.guard = newGuard(stream, r.messageMax)
	if c.conn, err = goamqp.NewConn(ctx, c.guard, options); err != nil {
		return err
	}
	if c.isRabbitMQ() {
		if err := r.checkRabbitMQAddress(); err != nil {
			return err
		}
	}
	c.session, err = c.conn.NewSession(ctx, nil)
	return err
}

// mechanism chooses the SASL mechanism. It refuses credentials that the mechanism would ignore.
func (r *remote) mechanism(c driver.Credentials) (goamqp.SASLType, error) {
	hasCertificate := len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil
	secret, name := c.Password+c.Token, r.sasl
	switch {
	case name != "":
	case c.User != "" || secret != "":
		name = saslPlain
	case hasCertificate:
		name = saslExternal
	default:
		name = saslAnonymous
	}
	var fault, advice string
	switch {
	case !r.secure && (hasCertificate || c.TLS.RootCAs != nil):
		fault, advice = "the spec has TLS files, but its address has no TLS", "write amqps:// in spec.address"
	case c.Password != "" && c.Token != "":
		fault, advice = "the spec has a password and a token", "remove policy.passwordFile or policy.tokenFile"
	case name == saslPlain && secret == "":
		fault, advice = "SASL PLAIN needs a password", "set policy.passwordFile or policy.tokenFile"
	case name == saslPlain:
		return goamqp.SASLTypePlain(c.User, secret), nil
	case secret != "":
		fault, advice = "policy.sasl is "+name+", which sends no password", "remove policy.sasl, or the file's key"
	case name == saslExternal && !hasCertificate:
		fault, advice = "SASL EXTERNAL needs a client certificate", "set policy.certFile and policy.keyFile"
	case name == saslExternal:
		return goamqp.SASLTypeExternal(c.User), nil
	default:
		return goamqp.SASLTypeAnonymous(), nil
	}
	return nil, &driver.Error{Reason: driver.CredentialsWrong, Err: errors.New(fault), Advice: advice}
}

func (c *connection) isRabbitMQ() bool { return c.conn.Properties()["product"] == "RabbitMQ" }

// checkRabbitMQAddress refuses RabbitMQ's deprecated addresses. With most of them, RabbitMQ creates a queue at the
// attach, or routes by each message's subject.
func (r *remote) checkRabbitMQAddress() error {
	has := func(prefix string) bool { return strings.HasPrefix(r.terminus, prefix) }
	if has("/queues/") || has("/amq/queue/") || !r.source && has("/exchanges/") {
		return nil
	}
	advice := "write /queues/NAME in policy." + r.terminusKey()
	if !r.source {
		advice += ", or /exchanges/NAME/KEY"
	}
	return &driver.Error{
		Reason: driver.NotFound, Advice: advice,
		Err: fmt.Errorf("%q is not the address of an existing RabbitMQ queue", r.terminus),
	}
}

// Guarantee implements driver.Source and driver.Sink.
func (c *connection) Guarantee() driver.Guarantee {
	g := c.remote.Bounds()
	if c.atArtemisAddress() && c.remote.hasCapability(capabilityTopic) {
		g.Basis = "The outcome accepted says nothing about a disk, and Artemis drops a message if the topic has no queue."
	}
	return g
}

// Probe implements driver.Prober. The guarantee is constant, so it only reports a connection that has ended.
func (c *connection) Probe(context.Context) (driver.Guarantee, error) {
	select {
	case <-c.conn.Done():
		err := c.conn.Err()
		if err == nil {
			err = errors.New("the connection is closed")
		}
		return driver.Guarantee{}, c.remote.explain(err)
	default:
		return c.Guarantee(), nil
	}
}

// Close implements driver.Source and driver.Sink. It waits for the broker to end the session, so that the broker has
// processed the last outcomes. A broken connection is already closed, which is no error.
func (c *connection) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = c.socket.Close() })
	c.guard.discard() // the answer comes after the messages that are on their way
	_ = c.session.Close(ctx)
	_ = c.conn.Close()
	return nil
}
