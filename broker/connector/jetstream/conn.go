package jetstream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"weida/broker/connector/driver"
)

const (
	dialTimeout = 5 * time.Second
	// replyTimeout bounds the wait for any answer. A cluster without a leader drops requests without an answer.
	replyTimeout = 15 * time.Second
)

// conn is one connection to a server. It never reconnects.
type conn struct {
	*remote
	nc     *nats.Conn
	api    js.JetStream
	socket net.Conn
	// alive ends at the first failure, which is its cause.
	alive context.Context
	fail  context.CancelCauseFunc
}

// dialer lets a context end the library's dial and handshake.
type dialer struct {
	ctx    context.Context
	socket net.Conn
	err    error
	stop   func() bool
}

func (d *dialer) Dial(network, address string) (net.Conn, error) {
	d.stop()
	socket, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(d.ctx, network, address)
	if d.socket, d.err = socket, err; err == nil {
		d.stop = context.AfterFunc(d.ctx, func() { _ = socket.Close() })
	}
	return socket, err
}

func (r *remote) connect(ctx context.Context, o driver.Options) (*conn, error) {
	login, err := loginOption(o.Credentials)
	if err != nil {
		return nil, &driver.Error{
			Reason: driver.CredentialsWrong, Err: err, Advice: "check the file that spec.policy.tokenFile names",
		}
	}
	c := &conn{remote: r}
	c.alive, c.fail = context.WithCancelCause(context.Background())
	d := &dialer{ctx: ctx, stop: func() bool { return false }}
	options := []nats.Option{
		login, nats.Name(o.Name), nats.NoReconnect(), nats.SetCustomDialer(d), nats.SkipHostLookup(),
		nats.Timeout(dialTimeout), nats.FlusherTimeout(replyTimeout),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			if !errors.Is(err, nats.ErrBadHeaderMsg) { // the source reports that message as unfit
				c.fail(err)
			}
		}),
		nats.ClosedHandler(func(nc *nats.Conn) {
			if err := nc.LastError(); err != nil {
				c.fail(fmt.Errorf("%w: %w", nats.ErrConnectionClosed, err))
			}
			c.fail(nats.ErrConnectionClosed)
		}),
	}
	if r.tls {
		options = append(options, nats.Secure(o.Credentials.TLS))
	}
	c.nc, err = nats.Connect(strings.Join(r.servers, ","), options...)
	d.stop()
	if err != nil {
		if errors.Is(err, nats.ErrNoServers) && d.err != nil {
			err = d.err
		}
		c.fail(err)
		if known := r.classify(err); known != nil {
			return nil, known
		}
		return nil, unreachable(err)
	}
	c.socket = d.socket
	if r.domain == "" {
		c.api, err = js.New(c.nc)
	} else {
		c.api, err = js.NewWithDomain(c.nc, r.domain)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// loginOption reads the token as a credentials file, an NKey seed or a plain token. A seed is never sent to the server.
func loginOption(c driver.Credentials) (nats.Option, error) {
	key, keyErr := nkeys.ParseDecoratedUserNKey([]byte(c.Token))
	switch {
	case c.Token == "":
		return nats.UserInfo(c.User, c.Password), nil
	case keyErr != nil && (strings.Contains(c.Token, "---BEGIN ") || strings.Contains(c.Token, "\n")):
		return nil, errors.New("the token file has neither a token of one line nor a user's NKey seed")
	case keyErr != nil:
		return nats.Token(c.Token), nil
	case strings.Contains(c.Token, "BEGIN NATS USER JWT"):
		return nats.UserCredentialBytes([]byte(c.Token + "\n")), nil
	}
	public, err := key.PublicKey()
	return nats.Nkey(public, key.Sign), err
}

// Close closes the socket first, so that it does not wait for a server that reads nothing.
func (c *conn) Close() error {
	c.fail(nats.ErrConnectionClosed)
	_ = c.socket.Close()
	c.nc.Close()
	return nil
}

// call runs requests that end with ctx, with the connection, or after replyTimeout.
func (c *conn) call(ctx context.Context, requests func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	defer context.AfterFunc(c.alive, cancel)()
	return c.explain(requests(ctx))
}

// explain adds the reason and the advice to an error. The connection's failure takes precedence, because the server
// reports a missing permission on the connection and leaves the request unanswered.
func (c *conn) explain(err error) error {
	if err == nil {
		return nil
	}
	if cause := context.Cause(c.alive); cause != nil {
		err = cause
	}
	if known := c.classify(err); known != nil {
		return known
	}
	return err
}

func (r *remote) classify(err error) *driver.Error {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	if known, ok := errors.AsType[*driver.Error](err); ok {
		return known
	}
	_, network := errors.AsType[*net.OpError](err)
	api, answered := errors.AsType[*js.APIError](err)
	e := &driver.Error{Err: err}
	switch {
	case is(nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired):
		e.Reason, e.Advice = driver.CredentialsWrong, "check spec.policy.user and passwordFile, or tokenFile"
	case is(nats.ErrPermissionViolation):
		e.Reason, e.Advice = driver.PermissionMissing, "allow the NATS user that subject"
	case is(nats.ErrTLS, nats.ErrSecureConnWanted):
		e.Reason = driver.Unreachable
		e.Advice = "use tls:// exactly if the server has TLS, and check spec.policy.caFile, certFile and keyFile"
	case is(js.ErrStreamNotFound):
		e.Reason, e.Advice = driver.NotFound, "create the stream "+r.stream+", or correct spec.policy.stream"
	case is(nats.ErrNoResponders, js.ErrJetStreamNotEnabled, js.ErrJetStreamNotEnabledForAccount):
		e.Reason = driver.Unreachable
		e.Advice = "check that JetStream is enabled for the account and has a leader, and check spec.policy.domain"
	case network || is(nats.ErrConnectionClosed, context.DeadlineExceeded):
		return unreachable(err)
	case answered:
		e.Reason, e.Advice = driver.Refused, "check the state and the limits of the stream "+r.stream
		if api.ErrorCode == codeSecondWorkQueueConsumer || api.ErrorCode == codeOverlappingWorkQueueConsumer {
			e.Advice = "delete the work queue's other consumer, or name it in spec.policy.consumer"
		}
	default:
		return nil
	}
	return e
}

// Error codes of the server that the library does not name.
const (
	codeMessageTooLarge              js.ErrorCode = 10054
	codeHeadersTooLarge              js.ErrorCode = 10097
	codeSecondWorkQueueConsumer      js.ErrorCode = 10099
	codeOverlappingWorkQueueConsumer js.ErrorCode = 10100
)

func unreachable(err error) *driver.Error {
	return &driver.Error{Reason: driver.Unreachable, Err: err, Advice: "check spec.address and that the server is running"}
}

func refused(what, advice string) *driver.Error {
	return &driver.Error{Reason: driver.Refused, Err: errors.New(what), Advice: advice}
}

// lookUp returns the stream with its current state.
func (c *conn) lookUp(ctx context.Context) (js.Stream, error) {
	stream, err := c.api.Stream(ctx, c.stream)
	if err != nil {
		return nil, err
	}
	if cluster := stream.CachedInfo().Cluster; cluster != nil && cluster.RaftGroup != "" && cluster.Leader == "" {
		return nil, &driver.Error{
			Reason: driver.Unreachable, Err: errors.New("the stream " + c.stream + " has no leader"),
			Advice: "start a majority of its servers",
		}
	}
	return stream, nil
}
