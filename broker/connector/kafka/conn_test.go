package kafka

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
)

func TestParse(t *testing.T) {
	t.Parallel()
	const good = "kafkas://a.example:9093,[::1]:9093"
	for _, c := range []struct {
		source  bool
		address string
		policy  policy
		field   string
	}{
		{true, good, policy{"topic": "a.b_C-1", "group": "g", "startAt": "end", "sasl": "plain"}, ""},
		{false, good, policy{"topic": "t", "acks": "1", "compression": "zstd"}, ""},
		{true, "a:9092", nil, "spec.address"},
		{true, "http://a:9092", nil, "spec.address"},
		{true, "kafka://a", nil, "spec.address"},
		{true, "kafka://:9092", nil, "spec.address"},
		{true, "kafka://a:0", nil, "spec.address"},
		{true, "kafka://a:9092,", nil, "spec.address"},
		{true, "kafka://a:9092/topic", nil, "spec.address"},
		{true, "kafka://secret@a:9092", nil, "spec.address"},
		{true, good, nil, "spec.policy.topic"},
		{true, good, policy{"topic": "a b"}, "spec.policy.topic"},
		{true, good, policy{"topic": "t", "group": ""}, "spec.policy.group"},
		{true, good, policy{"topic": "t", "sasl": "secret"}, "spec.policy.sasl"},
		{true, good, policy{"topic": "t", "acks": "all"}, "spec.policy"},
		{false, good, policy{"topic": "t", "acks": "0"}, "spec.policy.acks"},
	} {
		_, err := Driver{}.Parse(driver.Spec{Source: c.source, Address: c.address, Policy: c.policy})
		e, _ := errors.AsType[*driver.SpecError](err)
		if (err == nil) != (c.field == "") || err != nil && (e.Field != c.field || strings.Contains(e.Why, "secret")) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestMissingTopicIsNotCreated(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil, kfake.AllowAutoTopicCreation())
	_, err := r.openSource(policy{"topic": "missing"})
	wantReason(t, err, driver.NotFound)
	_, err = r.openSink(policy{"topic": "missing"})
	wantReason(t, err, driver.NotFound)
	s := r.sink(nil)
	must(t, r.DeleteTopic(testTopic))
	wantReason(t, r.send(s, text("a"))[0], driver.NotFound)
}

// switchable is a listener that can drop all new connections, while it keeps its port.
type switchable struct {
	net.Listener
	down *atomic.Bool
}

func (l switchable) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || !l.down.Load() {
			return c, err
		}
		_ = c.Close()
	}
}

func TestLostBrokerIsReported(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	r := newRig(t, 1, nil, kfake.NumBrokers(1), kfake.ListenFn(func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		return switchable{l, &down}, err
	}))
	reader, writer := r.source(nil), r.sink(nil)
	must(t, r.send(writer, text("a"))[0])
	r.expect(reader, "a")
	down.Store(true)
	r.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		return nil, errors.New("down"), true
	})
	received, opened := make(chan error, 1), make(chan error, 1)
	go func() { _, err := reader.Receive(r.ctx); received <- err }()
	go func() { _, err := r.openSink(nil); opened <- err }()
	for _, err := range []error{r.send(writer, text("b"))[0], <-received, <-opened} {
		wantReason(t, err, driver.Unreachable)
	}
}

func TestSilentBrokerEndsWithTheContext(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = (&rig{t: t, ctx: ctx, address: "kafka://" + l.Addr().String()}).openSink(nil)
	wantReason(t, err, driver.Unreachable)
}

func TestPasswords(t *testing.T) {
	t.Parallel()
	for _, mechanism := range []string{saslPlain, saslScram256, saslScram512} {
		t.Run(mechanism, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, 1, nil, kfake.NumBrokers(1), kfake.EnableSASL(),
				kfake.Superuser(strings.ToUpper(mechanism), "ann", "right"))
			p := policy{"sasl": mechanism}
			_, err := r.openSink(p)
			wantReason(t, err, driver.CredentialsWrong)
			r.options.Credentials = driver.Credentials{User: "ann", Password: "wrong"}
			_, err = r.openSink(p)
			wantReason(t, err, driver.CredentialsWrong)
			r.options.Credentials.Password = "right"
			must(t, r.send(r.sink(p), text("a"))[0])
		})
	}
}

func TestMissingCredentialsAndPermissions(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil, kfake.NumBrokers(1), kfake.EnableSASL(), kfake.EnableACLs(),
		kfake.User("PLAIN", "bob", "right"))
	_, err := r.openSource(nil)
	wantReason(t, err, driver.CredentialsWrong)
	r.options.Credentials = driver.Credentials{User: "bob", Password: "right"}
	_, err = r.openSource(policy{"sasl": saslPlain})
	wantReason(t, err, driver.PermissionMissing)
}

// A controller answers ApiVersions, and closes the connection at a request that only brokers serve.
func TestControllerPortIsAmongTheCauses(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil, kfake.NumBrokers(1))
	r.ControlKey(kmsg.Metadata.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		return nil, errors.New("only brokers serve it"), true
	})
	_, err := r.openSource(nil)
	for _, want := range []string{"policy.user", "spec.address", "controller"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error lacks %q: %v", want, err)
		}
	}
}

// kfake has no OAUTHBEARER, so the test answers the two SASL requests as RFC 7628 describes.
func TestToken(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.ControlKey(kmsg.SASLHandshake.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
		if req.(*kmsg.SASLHandshakeRequest).Mechanism != "OAUTHBEARER" {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		}
		return resp, nil, true
	})
	r.ControlKey(kmsg.SASLAuthenticate.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		switch sent := string(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes); {
		case sent == "\x01":
			resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		case !strings.Contains(sent, "\x01auth=Bearer right\x01"):
			resp.SASLAuthBytes = []byte(`{"status":"invalid_token"}`)
		}
		return resp, nil, true
	})
	r.options.Credentials.Token = "wrong"
	_, err := r.openSink(nil)
	wantReason(t, err, driver.CredentialsWrong)
	r.options.Credentials.Token = "right"
	must(t, r.send(r.sink(nil), text("a"))[0])
}

func TestTLS(t *testing.T) {
	t.Parallel()
	public, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	pool, certs := x509.NewCertPool(), []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	pool.AddCert(cert)
	r := newRig(t, 1, nil, kfake.NumBrokers(1),
		kfake.TLS(&tls.Config{Certificates: certs, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}))
	r.address = strings.Replace(r.address, "kafka", "kafkas", 1)
	r.options.Credentials.TLS = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: certs}
	_, err = r.openSink(nil)
	wantReason(t, err, driver.CredentialsWrong)
	r.options.Credentials.TLS = &tls.Config{RootCAs: pool, Certificates: certs}
	must(t, r.send(r.sink(nil), text("a"))[0])
}
