package endpoint

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"math/big"
	"net"
	"slices"
	"strings"
	"time"
)

// An ordinary HTTP client verifies a chain of certificates and a host name. It cannot pin a key. So a node is its own
// certificate authority: one key signs the authority's certificate and the server's, and is also the key of both. That
// key can sign for any host name, so a client must trust the authority only for its connections to the cluster.
//
// A certificate that names a host comes from the operator. Clients can verify it already, so it is served as it is.

// The certificates are valid whatever the clocks say. Trust ends when the client drops the authority.
var (
	validFrom  = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	validUntil = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // RFC 5280: no expiry
)

// authority returns the template of the identity's authority.
func (i *Identity) authority() *x509.Certificate {
	return &x509.Certificate{
		SerialNumber: big.NewInt(1), SubjectKeyId: i.fingerprint[:20],
		Subject:   pkix.Name{CommonName: "weida authority " + hex.EncodeToString(i.fingerprint[:16])},
		NotBefore: validFrom, NotAfter: validUntil,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, // it cannot vouch for clients or code
	}
}

// namesHost reports whether the identity's own certificate has a host's name or address. A generated one has neither:
// its common name has a space.
func (i *Identity) namesHost() bool {
	c := i.cert.Leaf
	name := c.Subject.CommonName // curl and Python accept it in a certificate without other names
	return len(c.DNSNames)+len(c.IPAddresses) > 0 || name != "" && !strings.Contains(name, " ")
}

// sign returns a certificate for the identity's own key, issued by its authority.
func (i *Identity) sign(template *x509.Certificate) ([]byte, error) {
	key, ok := i.cert.PrivateKey.(crypto.Signer)
	if !ok {
		panic("bug: endpoint: an identity whose key cannot sign")
	}
	return x509.CreateCertificate(rand.Reader, template, i.authority(), key.Public(), key)
}

// Authority returns the certificate, as PEM, with which an ordinary HTTP client verifies a server that uses
// NamedServerTLS. It depends only on the key, unless it is the identity's own certificate.
func (i *Identity) Authority() ([]byte, error) {
	block := &pem.Block{Type: "CERTIFICATE", Bytes: i.cert.Leaf.Raw}
	if !i.namesHost() {
		var err error
		if block.Bytes, err = i.sign(i.authority()); err != nil {
			return nil, err
		}
	}
	return pem.EncodeToMemory(block), nil
}

// NamedServerTLS is ServerTLS with a certificate that the identity's Authority has issued. The certificate names the
// host that the client asks for, the address on which the connection arrived, the loopback addresses, and the IP
// addresses among the HOST:PORT addresses given. Each handshake signs one, and none is kept.
//
// If the identity's own certificate names a host, NamedServerTLS is the same as ServerTLS.
func NamedServerTLS(id *Identity, addresses ...string) *tls.Config {
	c := ServerTLS(id)
	if id.namesHost() {
		return c
	}
	known := []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address) // a malformed address names no host
		if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() {
			known = append(known, ip)
		}
	}
	c.Certificates = nil
	c.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		template := &x509.Certificate{ // it gets a random serial number
			Subject: pkix.Name{CommonName: "weida node"}, NotBefore: validFrom, NotAfter: validUntil,
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
			IPAddresses: slices.Clone(known),
		}
		if local, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok {
			template.IPAddresses = append(template.IPAddresses, local.IP)
		}
		if hello.ServerName != "" {
			template.DNSNames = []string{hello.ServerName}
		}
		der, err := id.sign(template)
		return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: id.cert.PrivateKey}, err
	}
	return c
}
