//go:build system

package interop

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// amqpCertificates writes credentials/NAME.pem and NAME.key for a CA, and for a server and a client that it signed.
func amqpCertificates(r *rig) {
	var (
		ca    *x509.Certificate
		caKey *ecdsa.PrivateKey
	)
	for _, name := range []string{"ca", "server", user} {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		r.must(err)
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
			BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		}
		if ca == nil {
			template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
			ca, caKey = template, key
		}
		der, err := x509.CreateCertificate(rand.Reader, template, ca, &key.PublicKey, caKey)
		r.must(err)
		keyDER, err := x509.MarshalPKCS8PrivateKey(key)
		r.must(err)
		r.writeCredential("credentials/"+name+".pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
		keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
		r.writeCredential("credentials/"+name+".key", string(keyPEM))
	}
}

// restartWithTLS restarts the server with a TLS listener and the mechanisms EXTERNAL and ANONYMOUS, and returns the
// listener's address. The server has its usual configuration again at its next start.
func (s amqpSystem) restartWithTLS(r *rig) string {
	ports, err := freePorts(1)
	r.must(err)
	addr := "127.0.0.1:" + ports[0]
	conf, plugins := filepath.Join(s.server.Dir, "rabbitmq.conf"), filepath.Join(s.server.Dir, "plugins")
	replace := func(path string, change func(old []byte) []byte) {
		old, err := os.ReadFile(path)
		r.must(err)
		r.t.Cleanup(func() { r.must(os.WriteFile(path, old, 0o600)) })
		r.must(os.WriteFile(path, change(old), 0o600))
	}
	r.must(s.server.Kill())
	r.t.Cleanup(func() { r.must(s.server.Kill()) })
	replace(plugins, func([]byte) []byte { return []byte("[rabbitmq_management,rabbitmq_auth_mechanism_ssl].\n") })
	replace(conf, func(old []byte) []byte {
		return fmt.Appendf(old, `listeners.ssl.1 = %s
ssl_options.cacertfile = %[2]s/ca.pem
ssl_options.certfile = %[2]s/server.pem
ssl_options.keyfile = %[2]s/server.key
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = false
ssl_cert_login_from = common_name
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
auth_mechanisms.3 = ANONYMOUS
anonymous_login_user = %s
anonymous_login_pass = %s
`, addr, filepath.Join(r.Dir, "files", "credentials"), user, password)
	})
	r.must(s.server.Start())
	return addr
}

func TestAMQPMechanismsOverTLS(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	r := newRig(t, 1)
	amqpCertificates(r)
	addr := sys.restartWithTLS(r)
	flow := func(d direction, mechanism string) *flow {
		f := r.newFlow(sys, d)
		f.spec.Address, f.spec.Policy["caFile"] = "amqps://"+addr, "credentials/ca.pem"
		if mechanism != "plain" {
			delete(f.spec.Policy, "user")
			delete(f.spec.Policy, "passwordFile")
		}
		if mechanism == "external" {
			f.spec.Policy["certFile"], f.spec.Policy["keyFile"] = "credentials/"+user+".pem", "credentials/"+user+".key"
		}
		f.create(control.QueueSpec{})
		f.feed(numbered(0, 3))
		return f
	}
	for mechanism, d := range map[string]direction{"plain": source, "external": sink, "anonymous": source} {
		f := flow(d, mechanism)
		f.apply()
		f.arrived(3)
	}

	// The server's certificate is valid, and names no user.
	f := flow(sink, "external")
	f.spec.Policy["certFile"], f.spec.Policy["keyFile"] = "credentials/server.pem", "credentials/server.key"
	f.apply()
	f.degraded(driver.CredentialsWrong)

	f = flow(source, "plain")
	delete(f.spec.Policy, "caFile")
	f.apply()
	amqpRetries(f, driver.CredentialsWrong, "policy.caFile", 0)
}
