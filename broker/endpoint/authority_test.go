package endpoint_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/fsync"
)

// verifyNode makes a handshake with a node's API as a client that trusts the certificates in roots.
func verifyNode(id *endpoint.Identity, roots []byte, host string) error {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(roots) {
		return errors.New("no certificate to trust")
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", endpoint.NamedServerTLS(id))
	if err != nil {
		return err
	}
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = c.Read(make([]byte, 1)) // the client reports a failed handshake
			_ = c.Close()
		}
	}()
	c, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{RootCAs: pool, ServerName: host})
	if err == nil {
		_ = c.Close() // the server may have closed first
	}
	return errors.Join(err, l.Close())
}

func TestAuthorityAndOperatorsCertificate(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), dir, "node")
	check(err)
	authority, err := id.Authority()
	check(err)
	check(verifyNode(id, authority, "weida.test"))
	check(verifyNode(id, authority, "127.0.0.1"))

	keyPEM, err := os.ReadFile(filepath.Join(dir, "node.key"))
	check(err)
	key, err := endpoint.ParseKey(keyPEM)
	check(err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "our broker"}, NotAfter: time.Now().Add(time.Hour),
		DNSNames: []string{"weida.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(err)
	own := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	check(os.WriteFile(filepath.Join(dir, "node.crt"), own, 0o600))
	id, err = endpoint.LoadOrCreateIdentity(fsync.OS(), dir, "node")
	check(err)
	authority, err = id.Authority()
	check(err)
	for _, roots := range [][]byte{own, authority} {
		check(verifyNode(id, roots, "weida.test"))
		check(verifyNode(id, roots, "127.0.0.1"))
	}
}
