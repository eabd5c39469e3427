package certs

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"slices"
	"time"
)

// chain is a key, its certificate, and the certificates above that one.
type chain struct {
	path  string // of the certificates
	certs []*x509.Certificate
	key   crypto.Signer
}

const rightOrder = "put the server's certificate first, and after each certificate the one that has signed it"

// parseChain checks that the key belongs to the first certificate, and that each certificate is signed by the next.
func parseChain(certFile, keyFile pemFile) (c chain, err error) {
	c.path = certFile.path
	if c.certs, err = certFile.certificates(); err != nil {
		return c, err
	}
	if c.key, err = keyFile.key(); err != nil {
		return c, err
	}
	switch i := slices.IndexFunc(c.certs, func(x *x509.Certificate) bool { return certifies(x, c.key) }); {
	case i < 0:
		return c, fmt.Errorf("%s is the wrong key: it does not belong to %s in %s", keyFile.path, c.name(0), c.path)
	case i > 0:
		return c, fmt.Errorf("the chain in %s is in the wrong order: the key belongs to %s; %s", c.path, c.name(i),
			rightOrder)
	}
	for i, cert := range c.certs[:len(c.certs)-1] {
		if signed(cert, c.certs[i+1]) {
			continue
		}
		if j := slices.IndexFunc(c.certs, func(x *x509.Certificate) bool { return x != cert && signed(cert, x) }); j >= 0 {
			return c, fmt.Errorf("the chain in %s is in the wrong order: %s is signed by %s; %s", c.path, c.name(i),
				c.name(j), rightOrder)
		}
		return c, fmt.Errorf("the chain in %s is broken: %s is not signed by %s, but by %q", c.path, c.name(i),
			c.name(i+1), cert.Issuer)
	}
	return c, nil
}

func signed(c, parent *x509.Certificate) bool {
	return parent.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// name identifies a certificate in a message.
func (c chain) name(i int) string {
	subject := c.certs[i].Subject.String()
	if names := c.certs[i].DNSNames; subject == "" && len(names) > 0 {
		subject = names[0]
	}
	return fmt.Sprintf("certificate %d (%q)", i+1, subject)
}

// checkServer refuses a chain that no client would accept from a server.
func (c chain) checkServer() error {
	uses := c.certs[0].ExtKeyUsage
	if len(uses) > 0 && !slices.Contains(uses, x509.ExtKeyUsageServerAuth) && !slices.Contains(uses, x509.ExtKeyUsageAny) {
		return fmt.Errorf("%s in %s is not for servers: its extended key usage lacks serverAuth", c.name(0), c.path)
	}
	return nil
}

// checkIssuer refuses a chain that Authority.Issue has not made.
func (c chain) checkIssuer() error {
	if len(c.certs) != 2 || !c.certs[0].IsCA || len(c.certs[0].PermittedDNSDomains) == 0 ||
		!bytes.Equal(c.certs[1].RawSubject, c.certs[1].RawIssuer) {
		return fmt.Errorf("%s is not an issuer, as `weida tls issue` writes it; name a server's own chain and key "+
			"under `certificate`", c.path)
	}
	return nil
}

// checkDates returns an error if a certificate is not valid at that time.
func (c chain) checkDates(now time.Time) error {
	for i, cert := range c.certs {
		switch {
		case now.After(cert.NotAfter):
			return fmt.Errorf("%s in %s expired at %s", c.name(i), c.path, stamp(cert.NotAfter))
		case now.Before(cert.NotBefore):
			return fmt.Errorf("%s in %s is not valid before %s", c.name(i), c.path, stamp(cert.NotBefore))
		}
	}
	return nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// firstToExpire returns the position of the certificate that ends the chain's validity.
func (c chain) firstToExpire() int {
	first := slices.MinFunc(c.certs, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	return slices.Index(c.certs, first)
}

// forTLS returns the chain as a server sends it.
func (c chain) forTLS() *tls.Certificate {
	out := &tls.Certificate{PrivateKey: c.key, Leaf: c.certs[0]}
	for _, cert := range c.certs {
		out.Certificate = append(out.Certificate, cert.Raw)
	}
	return out
}

// signServer uses an issuer to make a server's key and certificate, for all the DNS names that the issuer permits
// and for the addresses.
func (c chain) signServer(now time.Time, addresses []*net.IPNet) (*tls.Certificate, error) {
	issuer := c.certs[0]
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "weida node"}, // with the space, no client takes it for a host name
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(serverLifetime - clockSkew), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		DNSNames: issuer.PermittedDNSDomains,
	}
	for _, r := range addresses {
		template.IPAddresses = append(template.IPAddresses, r.IP)
	}
	cert, key, err := create(template, issuer, c.key)
	if err != nil {
		return nil, fmt.Errorf("%s cannot sign a certificate: %w", c.path, err)
	}
	return chain{certs: []*x509.Certificate{cert, issuer}, key: key}.forTLS(), nil
}
