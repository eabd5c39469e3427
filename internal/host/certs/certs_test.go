package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/testca"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// port is a Source with its files, and a clock that the test moves.
type port struct {
	*Source
	t     *testing.T
	files Files
	now   time.Time
	host  string // to which clients are sent
}

func newPort(t *testing.T, own bool) *port {
	p, dir := &port{t: t, now: time.Now()}, t.TempDir()
	if p.files = (Files{Chain: filepath.Join(dir, "chain.pem"), Key: filepath.Join(dir, "key.pem")}); own {
		p.files = Files{Issuer: filepath.Join(dir, "issuer.pem")}
	}
	return p
}

func (p *port) write(path, text string) { must(p.t, os.WriteFile(path, []byte(text), 0o600)) }

func (p *port) writePair(chain, key string) {
	p.write(p.files.Chain, chain)
	p.write(p.files.Key, key)
}

func (p *port) issue(a *Authority, hosts ...string) {
	text, err := a.Issue("n1", hosts, p.now)
	must(p.t, err)
	p.write(p.files.Issuer, string(text))
}

func (p *port) open() (err error) {
	p.Source, err = Open(p.files, func() time.Time { return p.now })
	return err
}

// reload polls as often as a change needs.
func (p *port) reload() bool {
	if p.Poll(p.host) {
		p.t.Error("the files were used after one read")
	}
	return p.Poll(p.host)
}

// handshake returns the certificate that a client with the port's clock has verified.
func (p *port) handshake(roots, host string, version uint16) (*x509.Certificate, error) {
	l, err := tls.Listen("tcp", "127.0.0.1:0", p.TLS())
	must(p.t, err)
	defer l.Close()
	served := make(chan struct{})
	defer func() { <-served }()
	go func() {
		defer close(served)
		if c, err := l.Accept(); err == nil {
			_, _ = c.Read(make([]byte, 1)) // the client reports a failed handshake
			_ = c.Close()
		}
	}()
	client := &tls.Config{
		RootCAs: x509.NewCertPool(), ServerName: host, MinVersion: version, MaxVersion: version,
		Time: func() time.Time { return p.now },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return nil, errors.New("the server asks for a certificate")
		},
	}
	client.RootCAs.AppendCertsFromPEM([]byte(roots))
	c, err := tls.Dial("tcp", l.Addr().String(), client)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0], nil
}

func (p *port) verified(roots, host string) *x509.Certificate {
	p.t.Helper()
	c, err := p.handshake(roots, host, tls.VersionTLS13)
	must(p.t, err)
	return c
}

func (p *port) expectProblem(text string) {
	p.t.Helper()
	if got := p.State().Problem; !strings.Contains(got, text) || text == "" && got != "" {
		p.t.Errorf("the problem is %q, want %q", got, text)
	}
}

func newAuthority(t *testing.T) (a *Authority, roots string) {
	a, err := NewAuthority(time.Now())
	must(t, err)
	return a, string(a.Certificate())
}

func TestNodeRenewsItsCertificate(t *testing.T) {
	a, roots := newAuthority(t)
	p := newPort(t, true)
	p.issue(a, "n1.test.", "10.0.0.1", "2001:db8::1")
	must(t, p.open())
	first := make(map[string]*x509.Certificate)
	for _, host := range []string{"n1.test", "10.0.0.1", "2001:db8::1", SharedName} {
		first[host] = p.verified(roots, host)
	}
	p.now = p.now.Add(renewAfter - time.Second)
	for host, cert := range first {
		if !p.verified(roots, host).Equal(cert) {
			t.Fatal("the certificate was renewed early")
		}
	}
	for _, jump := range []time.Duration{time.Second, 5 * year, -year} {
		p.now = p.now.Add(jump)
		if left := p.verified(roots, "n1.test").NotAfter.Sub(p.now); left < 88*day || left > 90*day {
			t.Errorf("after a jump of %v the certificate has %v left", jump, left)
		}
		p.expectProblem("")
	}

	// The issuer's end is announced, and a new issuer needs no restart.
	p.now = p.State().NotAfter.Add(-warnBefore - time.Second)
	p.expectProblem("")
	p.now = p.now.Add(2 * time.Second)
	p.expectProblem("weida tls issue")
	p.verified(roots, "n1.test")
	p.now = p.now.Add(warnBefore)
	p.expectProblem("expired at")
	must(t, p.open())
	p.issue(a, "other.test")
	if !p.reload() || p.Names("n1.test") {
		t.Error("the new issuer is not in use")
	}
	p.verified(roots, "other.test")
	p.expectProblem("")
}

// Erlang/OTP 27 fails on a certificate with an IP address below an issuer that has constraints on addresses.
func TestClientThatAsksForANameGetsNoAddress(t *testing.T) {
	a, _ := newAuthority(t)
	p := newPort(t, true)
	p.issue(a, "n1.test", "10.0.0.1")
	must(t, p.open())
	for name, addresses := range map[string]int{"N1.test": 0, SharedName: 0, "": 1, "10.0.0.1": 1, "other.test": 1} {
		served, err := p.TLS().GetCertificate(&tls.ClientHelloInfo{ServerName: name})
		must(t, err)
		if got := served.Leaf; len(got.IPAddresses) != addresses || len(got.DNSNames) != 2 {
			t.Errorf("a client that asks for %q gets %v and %v", name, got.DNSNames, got.IPAddresses)
		}
	}
}

func TestIssuerSignsOnlyForItsNode(t *testing.T) {
	a, _ := newAuthority(t)
	for host, valid := range map[string]x509.Certificate{
		"n1.test": {DNSNames: []string{"n1.test"}}, "10.0.0.1": {IPAddresses: []net.IP{net.ParseIP("10.0.0.1")}},
	} {
		p := newPort(t, true)
		p.issue(a, host)
		must(t, p.open())
		issuer := p.current.chain
		if !issuer.certs[0].PermittedDNSDomainsCritical {
			t.Error("a client may ignore the constraints")
		}
		verify := func(template x509.Certificate) error {
			template.NotAfter = p.now.Add(day)
			cert, _, err := create(&template, issuer.certs[0], issuer.key)
			must(t, err)
			o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
			o.Roots.AddCert(a.cert)
			o.Intermediates.AddCert(issuer.certs[0])
			_, err = cert.Verify(o)
			return err
		}
		must(t, verify(valid))
		for _, other := range []x509.Certificate{
			{DNSNames: []string{"n2.test"}},
			{DNSNames: []string{"localhost"}},
			{IPAddresses: []net.IP{net.ParseIP("10.0.0.2")}},
			{IPAddresses: []net.IP{net.IPv6loopback}},
		} {
			no, _ := errors.AsType[x509.CertificateInvalidError](verify(other))
			if no.Reason != x509.CANotAuthorizedForThisName {
				t.Errorf("the issuer of %s signs for %v%v: %v", host, other.DNSNames, other.IPAddresses, no)
			}
		}
	}
}

func TestProtocolVersions(t *testing.T) {
	company := testca.New(t)
	for _, kind := range []x509.PublicKeyAlgorithm{x509.RSA, x509.ECDSA} {
		p, server := newPort(t, false), company.Server(kind)
		p.writePair(server.Cert+company.Intermediate.Cert, server.Key)
		must(t, p.open())
		for version, want := range map[uint16]bool{tls.VersionTLS11: false, tls.VersionTLS12: true, tls.VersionTLS13: true} {
			if _, err := p.handshake(company.Root.Cert, "mq.test", version); (err == nil) != want {
				t.Errorf("%v over %s: %v", kind, tls.VersionName(version), err)
			}
		}
	}
}

func TestChainsAsPeopleSaveThem(t *testing.T) {
	company := testca.New(t)
	server := company.Server(x509.ECDSA)
	leaf, middle := server.Cert, company.Intermediate.Cert
	for name, text := range map[string]string{
		"with the root":       leaf + middle + company.Root.Cert,
		"repeated":            leaf + leaf + middle,
		"no line end":         strings.TrimSpace(leaf) + strings.TrimSpace(middle),
		"Windows":             strings.ReplaceAll("\uFEFF"+leaf+"\uFEFF"+middle, "\n", "\r\n"),
		"indented":            strings.ReplaceAll("\n"+leaf+middle, "\n", " \n\n  "),
		"with openssl's text": "Bag Attributes\n    localKeyID: 01\nsubject=CN = mq.test\n" + leaf + "issuer=x\n" + middle,
	} {
		p := newPort(t, false)
		p.files.Key = p.files.Chain
		p.write(p.files.Chain, text+server.Key)
		if err := p.open(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		p.verified(company.Root.Cert, "mq.test")
	}
}

// Each fault stops a start, and leaves a running port as it is. Both name the fault.
func TestBadFiles(t *testing.T) {
	company := testca.New(t)
	old, server := company.Server(x509.ECDSA), company.Server(x509.ECDSA)
	leaf, middle, root := server.Cert, company.Intermediate.Cert, company.Root.Cert
	client := company.Server(x509.ECDSA, func(c *x509.Certificate) { c.ExtKeyUsage[0] = x509.ExtKeyUsageClientAuth })
	der, _ := pem.Decode([]byte(leaf))
	running := newPort(t, false)
	running.writePair(old.Cert+middle, old.Key)
	must(t, running.open())
	before := running.verified(root, "mq.test")
	for _, c := range []struct{ chain, key, want string }{
		{leaf + middle, old.Key, `key.pem is the wrong key: it does not belong to certificate 1 ("CN=mq.test")`},
		{middle + leaf, server.Key, `wrong order: the key belongs to certificate 2 ("CN=mq.test")`},
		{leaf + root + middle, server.Key, `wrong order: certificate 1 ("CN=mq.test") is signed by certificate 3`},
		{leaf + root, server.Key, `is not signed by certificate 2 ("CN=Company Root"), but by "CN=Company Servers"`},
		{leaf + middle[:len(middle)/2], server.Key, "chain.pem has a PEM block that is cut off"},
		{leaf + middle[:3], server.Key, "chain.pem has a PEM block that is cut off"},
		{leaf + strings.Replace(middle, "\nMI", "\n!I", 1), server.Key, "cut off or damaged"},
		{leaf + middle, server.Key[:100], "key.pem has a PEM block that is cut off"},
		{"", server.Key, "chain.pem holds no certificate"},
		{server.Key, leaf, `holds no certificate; it begins with a block of type "EC PRIVATE KEY"`},
		{leaf + middle, leaf, "key.pem holds no private key"},
		{leaf + middle, strings.ReplaceAll(server.Key, "EC PRIV", "ENCRYPTED PRIV"), "has a password"},
		{string(der.Bytes), server.Key, "convert it to PEM"},
		{client.Cert + middle, client.Key, "not for servers"},
	} {
		starting := newPort(t, false)
		starting.writePair(c.chain, c.key)
		if err := starting.open(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
		running.writePair(c.chain, c.key)
		if running.reload() || !running.State().Refused || !running.verified(root, "mq.test").Equal(before) {
			t.Errorf("%s: the previous chain is not kept", c.want)
		}
		running.expectProblem(c.want)
	}
	must(t, os.Remove(running.files.Key))
	running.reload()
	running.expectProblem("no such file")

	// A chain that is complete only at the second read is never served in part.
	running.writePair(leaf, server.Key)
	running.Poll("")
	running.writePair(leaf+middle, server.Key)
	if !running.reload() || running.State().Refused || running.verified(root, "mq.test").Equal(before) {
		t.Error("the new chain is not served")
	}
	running.expectProblem("")

	own := newPort(t, true)
	own.write(own.files.Issuer, server.Key+leaf+middle)
	if err := own.open(); err == nil || !strings.Contains(err.Error(), "is not an issuer") {
		t.Errorf("a server's chain as an issuer: %v", err)
	}
}

func TestReloadKeepsWhatClientsNeed(t *testing.T) {
	company, p := testca.New(t), newPort(t, false)
	first, middle := company.Server(x509.ECDSA), company.Intermediate.Cert
	p.writePair(first.Cert+middle, first.Key)
	must(t, p.open())
	p.host = "mq.test"
	before, renewed := p.verified(company.Root.Cert, p.host), company.Server(x509.ECDSA)
	renamed := company.Server(x509.ECDSA, func(c *x509.Certificate) { c.DNSNames = []string{"other.test"} })
	for want, pair := range map[string][2]string{
		"lacks the intermediate": {renewed.Cert, renewed.Key},
		"does not name mq.test":  {renamed.Cert + middle, renamed.Key},
	} {
		p.writePair(pair[0], pair[1])
		if p.reload() || !p.State().Refused || !p.verified(company.Root.Cert, p.host).Equal(before) {
			t.Errorf("%s: the previous chain is not kept", want)
		}
		p.expectProblem(want)
	}
	if p.writePair(renewed.Cert+middle, renewed.Key); !p.reload() {
		t.Errorf("the renewed chain is refused: %s", p.State().Problem)
	}
}

func TestDatesOfAChain(t *testing.T) {
	company := testca.New(t)
	p := newPort(t, false)
	install := func(from, until time.Duration) {
		server := company.Server(x509.ECDSA, func(c *x509.Certificate) {
			c.NotBefore, c.NotAfter = p.now.Add(from), p.now.Add(until)
		})
		p.writePair(server.Cert+company.Intermediate.Cert, server.Key)
	}
	install(-2*day, -day)
	must(t, p.open())
	p.expectProblem(`certificate 1 ("CN=mq.test") in ` + p.files.Chain + " expired at")

	install(time.Hour, time.Hour+8*day)
	p.reload()
	p.expectProblem("is not valid before")
	if p.now = p.now.Add(time.Hour + 5*day); !p.Poll(p.host) {
		t.Error("the chain is not taken once it is valid")
	}
	p.expectProblem("")
	p.now = p.now.Add(day + time.Minute)
	p.expectProblem("expires at")

	install(-2*day, -day)
	p.reload()
	p.expectProblem("expired at")
	p.verified(company.Root.Cert, "mq.test")

	install(0, 20*year)
	p.reload()
	p.now = p.State().NotAfter.Add(-day)
	p.expectProblem(`certificate 2 ("CN=Company Servers")`)
}
