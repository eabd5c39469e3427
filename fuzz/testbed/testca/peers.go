package testca

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"path/filepath"
)

// PeerFiles are the paths of the PEM files with which nodes on loopback verify each other.
type PeerFiles struct{ Root, Cert, Key string }

// WritePeerFiles writes a new root into dir, and one certificate for both ends of a connection.
func WritePeerFiles(dir string) (PeerFiles, error) {
	f := PeerFiles{filepath.Join(dir, "root.pem"), filepath.Join(dir, "peer.pem"), filepath.Join(dir, "peer.key")}
	root, err := newPair(authority("Peers Root"), x509.ECDSA, nil)
	if err != nil {
		return f, err
	}
	peer, err := newPair(&x509.Certificate{
		Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: root.cert.NotBefore, NotAfter: root.cert.NotAfter,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, x509.ECDSA, &root)
	for path, text := range map[string]string{f.Root: root.Cert, f.Cert: peer.Cert, f.Key: peer.Key} {
		err = errors.Join(err, os.WriteFile(path, []byte(text), 0o600))
	}
	return f, err
}
