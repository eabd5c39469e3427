package amqp

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"weida/broker/connector/driver"
)

func TestParseRefuses(t *testing.T) {
	t.Parallel()
	type policy = map[string]string
	const address = "amqp://broker.example"
	for _, c := range []struct {
		spec  driver.Spec
		field string
	}{
		{driver.Spec{Address: ""}, "spec.address"},
		{driver.Spec{Address: "amqp://"}, "spec.address"},
		{driver.Spec{Address: "amqp://:5672"}, "spec.address"},
		{driver.Spec{Address: "http://broker.example"}, "spec.address"},
		{driver.Spec{Address: address + ":70000"}, "spec.address"},
		{driver.Spec{Address: "amqp://u:secret@broker.example"}, "spec.address"},
		{driver.Spec{Address: address + "?secret"}, "spec.address"},
		{driver.Spec{Address: address}, "spec.policy.target"},
		{driver.Spec{Address: address, Source: true}, "spec.policy.source"},
		{driver.Spec{Address: address, Policy: policy{"source": "q"}}, "spec.policy.source"},
		{driver.Spec{Address: address, Policy: policy{"durable": "secret"}}, "spec.policy.durable"},
		{driver.Spec{Address: address, Source: true, Policy: policy{"durable": "true"}}, "spec.policy.durable"},
		{driver.Spec{Address: address, Policy: policy{"sasl": "scram"}}, "spec.policy.sasl"},
		{driver.Spec{Address: address, Policy: policy{"sasl": "external"}}, "spec.policy.sasl"},
		{driver.Spec{Address: address, Policy: policy{"capabilities": "queue,"}}, "spec.policy.capabilities"},
	} {
		_, err := Driver{}.Parse(c.spec)
		var invalid *driver.SpecError
		if !errors.As(err, &invalid) || invalid.Field != c.field || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v gives %v, want an error about %s", c.spec, err, c.field)
		}
	}
}

// selfSigned returns a certificate for 127.0.0.1, and a pool that trusts it.
func selfSigned(t *testing.T) ([]tls.Certificate, *x509.CertPool) {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	parsed, err := x509.ParseCertificate(der)
	must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(parsed)
	return []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}, pool
}

func TestAuthentication(t *testing.T) {
	t.Parallel()
	cert, pool := selfSigned(t)
	server := &tls.Config{Certificates: cert}
	mutual := &tls.Config{Certificates: cert, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}
	none, wary := new(tls.Config), &tls.Config{RootCAs: x509.NewCertPool()}
	trusting, identified := &tls.Config{RootCAs: pool}, &tls.Config{RootCAs: pool, Certificates: cert}
	type credentials = driver.Credentials
	login := func(config *tls.Config) credentials { return credentials{User: "u", Password: "secret", TLS: config} }
	for name, c := range map[string]struct {
		broker      *mockBroker
		credentials credentials
		sasl        string
		response    string // of a successful login
		advice      string // of a failure
	}{
		"anonymous":      {&mockBroker{}, credentials{TLS: none}, "", "anonymous", ""},
		"plain":          {&mockBroker{mechanism: "PLAIN"}, login(none), "", "\x00u\x00secret", ""},
		"token":          {&mockBroker{mechanism: "PLAIN"}, credentials{Token: "t", TLS: none}, "", "\x00\x00t", ""},
		"plain, TLS":     {&mockBroker{mechanism: "PLAIN", tls: server}, login(trusting), "", "\x00u\x00secret", ""},
		"plain, mutual":  {&mockBroker{mechanism: "PLAIN", tls: mutual}, login(identified), "", "\x00u\x00secret", ""},
		"external":       {&mockBroker{mechanism: "EXTERNAL", tls: mutual}, credentials{TLS: identified}, "", "", ""},
		"chosen":         {&mockBroker{tls: mutual}, credentials{TLS: identified}, "anonymous", "anonymous", ""},
		"wrong password": {&mockBroker{mechanism: "PLAIN", saslCode: 1}, login(none), "", "", "policy.user"},
		"not offered":    {&mockBroker{}, login(none), "", "", "policy.sasl"},
		"unknown CA":     {&mockBroker{tls: server}, credentials{TLS: wary}, "", "", "caFile"},
		"no certificate": {&mockBroker{tls: server}, credentials{TLS: trusting}, "external", "", "policy.certFile"},
		"no password":    {&mockBroker{}, credentials{User: "u", TLS: none}, "", "", "policy.passwordFile"},
		"CA without TLS": {&mockBroker{mechanism: "PLAIN"}, login(trusting), "", "", "amqps://"},
	} {
		t.Run(name, func(t *testing.T) {
			b, o, policy := startBroker(t, c.broker), options(), map[string]string{}
			if o.Credentials = c.credentials; c.sasl != "" {
				policy["sasl"] = c.sasl
			}
			s, err := b.remote(false, policy).OpenSink(deadline(t), o)
			if c.advice != "" {
				if verdict(err) != driver.CredentialsWrong || !strings.Contains(err.Error(), c.advice) ||
					strings.Contains(err.Error(), "secret") {
					t.Fatalf("the error is %v", err)
				}
				return
			}
			must(t, err)
			init := await(t, b.links).init
			if response, _ := init[1].([]byte); init[0] != b.mechanism || string(response) != c.response {
				t.Errorf("sasl-init is %q", init)
			}
			must(t, s.Close())
		})
	}
}

func TestRabbitMQAddresses(t *testing.T) {
	t.Parallel()
	b := startBroker(t, &mockBroker{product: "RabbitMQ"})
	b.address += "/a%2Fb"
	for _, target := range []string{"orders", "/queue/orders", "/exchange/orders", "/topic/orders"} {
		_, err := b.remote(false, map[string]string{"target": target}).OpenSink(deadline(t), options())
		if verdict(err) != driver.NotFound || !strings.Contains(err.Error(), "/queues/NAME") || len(b.links) != 0 {
			t.Errorf("%s gives %v", target, err)
		}
	}
	s, err := b.remote(false, map[string]string{"target": "/exchanges/x/key"}).OpenSink(deadline(t), options())
	must(t, err)
	if host := await(t, b.links).open[1]; host != "vhost:a/b" {
		t.Errorf("the hostname is %q", host)
	}
	must(t, s.Close())
}
