// Package testca makes certificates as a company's authority would: a root, an intermediate, and servers.
package testca

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"
)

// Pair is a certificate and its key, as PEM.
type Pair struct {
	Cert, Key string

	cert *x509.Certificate
	key  crypto.Signer
}

// Company is a root and an intermediate. Both are valid from a year ago for ten years.
type Company struct {
	Root, Intermediate Pair
	t                  testing.TB
}

// New makes a company's authorities.
func New(t testing.TB) *Company {
	t.Helper()
	c := &Company{t: t}
	c.Root = c.sign(authority("Company Root"), x509.ECDSA, nil)
	c.Intermediate = c.sign(authority("Company Servers"), x509.ECDSA, &c.Root)
	return c
}

func authority(name string) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().AddDate(-1, 0, 0),
		NotAfter: time.Now().AddDate(9, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
}

// Server returns a certificate for mq.test and 127.0.0.1 with an RSA or ECDSA key. It is valid from a day ago for 90
// days, unless the edits change that.
func (c *Company) Server(kind x509.PublicKeyAlgorithm, edits ...func(*x509.Certificate)) Pair {
	c.t.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "mq.test"}, DNSNames: []string{"mq.test"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now().AddDate(0, 0, -1),
		NotAfter: time.Now().AddDate(0, 0, 89), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, edit := range edits {
		edit(template)
	}
	return c.sign(template, kind, &c.Intermediate)
}

func (c *Company) sign(template *x509.Certificate, kind x509.PublicKeyAlgorithm, parent *Pair) Pair {
	c.t.Helper()
	p, err := newPair(template, kind, parent)
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

// newPair makes a key and its certificate, which is self-signed if parent is nil.
func newPair(template *x509.Certificate, kind x509.PublicKeyAlgorithm, parent *Pair) (p Pair, err error) {
	if p.key, p.Key, err = newKey(kind); err != nil {
		return p, err
	}
	if parent == nil {
		parent = &Pair{cert: template, key: p.key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.cert, p.key.Public(), parent.key)
	if err != nil {
		return p, err
	}
	p.Cert = Encode("CERTIFICATE", der)
	p.cert, err = x509.ParseCertificate(der)
	return p, err
}

// newKey also returns the key as PEM, in the traditional form of its kind.
func newKey(kind x509.PublicKeyAlgorithm) (crypto.Signer, string, error) {
	if kind == x509.RSA {
		key, err := rsa.GenerateKey(rand.Reader, 2048)
		if err != nil {
			return nil, "", err
		}
		return key, Encode("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)), nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, "", err
	}
	der, err := x509.MarshalECPrivateKey(key)
	return key, Encode("EC PRIVATE KEY", der), err
}

// Encode returns a PEM block.
func Encode(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}
