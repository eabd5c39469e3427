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
	"time"
)

// An ordinary HTTP client verifies a chain of certificates and a host name. It cannot pin a key. So a node is its own
// certificate authority: one key signs the authority's certificate and the server's, and is also the key of both. A
// client that trusts the authority therefore trusts exactly that key, as a client with the fingerprint does.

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
	}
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
// NamedServerTLS. It depends only on the key.
func (i *Identity) Authority() ([]byte, error) {
	der, err := i.sign(i.authority())
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}

// NamedServerTLS is ServerTLS with a certificate that the identity's Authority has issued. The certificate names the
// host that the client asks for, the address on which the connection arrived, the loopback addresses, and the IP
// addresses among the HOST:PORT addresses given.
func NamedServerTLS(id *Identity, addresses ...string) *tls.Config {
	known := []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address) // a malformed address names no host
		if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() {
			known = append(known, ip)
		}
	}
	c := ServerTLS(id)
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
