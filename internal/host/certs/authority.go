package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day

	authorityLifetime = 100 * year
	issuerLifetime    = 10 * year
	serverLifetime    = 90 * day
	// clockSkew is how long before its creation a certificate is valid.
	clockSkew = day
)

// SharedName is in the certificate of every node, and never resolves. A proxy such as nginx verifies all its upstream
// servers with one DNS name. It also keeps the issuer of a node without a DNS name from being valid for all of them.
const SharedName = "weida.invalid"

const authorityPrefix = "weida cluster authority "

// Authority is a cluster's root certificate with its key.
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority makes an authority.
func NewAuthority(now time.Time) (*Authority, error) {
	cert, key, err := create(&x509.Certificate{
		Subject:   pkix.Name{CommonName: authorityPrefix + rand.Text()[:8]},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(authorityLifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLen: 1, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, nil, nil)
	return &Authority{cert, key}, err
}

// LoadAuthority reads what Certificate and Key have returned.
func LoadAuthority(certPath, keyPath string) (*Authority, error) {
	keyFile, err := readFile(keyPath)
	if err != nil {
		return nil, err
	}
	key, err := keyFile.key()
	if err != nil {
		return nil, err
	}
	certFile, err := readFile(certPath)
	if err != nil {
		return nil, err
	}
	list, err := certFile.certificates()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list, func(c *x509.Certificate) bool { return c.IsCA && certifies(c, key) })
	if i < 0 {
		return nil, fmt.Errorf("%s is not the key of an authority in %s", keyPath, certPath)
	}
	return &Authority{list[i], key}, nil
}

// Certificate returns the certificate as PEM.
func (a *Authority) Certificate() []byte { return encodeCertificate(a.cert) }

// Key returns the private key as PEM.
func (a *Authority) Key() ([]byte, error) { return encodeKey(a.key) }

// IsAuthority reports whether a file holds only certificates that NewAuthority has made.
func IsAuthority(path string) bool {
	f, err := readFile(path)
	if err != nil {
		return false
	}
	list, _ := f.certificates() // empty after an error
	return len(list) > 0 && !slices.ContainsFunc(list, func(c *x509.Certificate) bool {
		return !strings.HasPrefix(c.Subject.CommonName, authorityPrefix)
	})
}

// Issue returns the content of a node's issuer file: a new key, its certificate, and the authority's certificate. The
// key can sign only for the hosts, which are DNS names or IP addresses, and for SharedName.
func (a *Authority) Issue(node string, hosts []string, now time.Time) ([]byte, error) {
	const nodeNameMax = 40 // a common name has at most 64 characters
	// The constraints are critical, so a client that cannot enforce them refuses the chain. Java's SunX509 is one.
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: fmt.Sprintf("weida issuer %.*s %s", nodeNameMax, node, rand.Text()[:8])},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(issuerLifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, PermittedDNSDomainsCritical: true,
	}
	for _, host := range hosts {
		if ip, err := netip.ParseAddr(host); err == nil {
			template.PermittedIPRanges = append(template.PermittedIPRanges, ipRange(ip, ip.BitLen()))
		} else {
			template.PermittedDNSDomains = append(template.PermittedDNSDomains, strings.TrimSuffix(host, "."))
		}
	}
	template.PermittedDNSDomains = append(template.PermittedDNSDomains, SharedName)
	if template.PermittedIPRanges == nil { // a kind of name without a constraint is unlimited
		template.ExcludedIPRanges = []*net.IPNet{ipRange(netip.IPv4Unspecified(), 0), ipRange(netip.IPv6Unspecified(), 0)}
	}
	cert, key, err := create(template, a.cert, a.key)
	if err != nil {
		return nil, err
	}
	keyPEM, err := encodeKey(key)
	return slices.Concat(keyPEM, encodeCertificate(cert), a.Certificate()), err
}

func ipRange(ip netip.Addr, bits int) *net.IPNet {
	return &net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(bits, ip.BitLen())}
}

// create makes a key and its certificate, which is self-signed if parent is nil. Every browser accepts the curve P-256.
// Package x509 adds a random serial number and the key identifiers.
func create(template, parent *x509.Certificate, signer crypto.Signer) (*x509.Certificate, crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}
