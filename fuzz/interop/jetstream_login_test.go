//go:build system

package interop

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// natsKey is an NKey of an operator, an account or a user.
type natsKey struct {
	nkeys.KeyPair
	public, seed string
}

func (r *rig) natsKey(kind nkeys.PrefixByte) natsKey {
	pair, err := nkeys.CreatePair(kind)
	r.must(err)
	public, err := pair.PublicKey()
	r.must(err)
	seed, err := pair.Seed()
	r.must(err)
	return natsKey{pair, public, string(seed)}
}

// natsJWT returns the claims about a key without any limits, signed by the issuer.
func (r *rig) natsJWT(issuer, subject natsKey, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"typ":"JWT","alg":"ed25519-nkey"}`)) + "." + encode(fmt.Appendf(nil,
		`{"iat":1,"iss":%q,"sub":%q,"nats":{"version":2,%s}}`, issuer.public, subject.public, claims))
	signature, err := issuer.Sign([]byte(text))
	r.must(err)
	return text + "." + encode(signature)
}

// natsOperator returns the configuration of a server with an operator, and a user's credentials file.
func (r *rig) natsOperator() (config, credentials string) {
	operator, person := r.natsKey(nkeys.PrefixByteOperator), r.natsKey(nkeys.PrefixByteUser)
	system, account := r.natsKey(nkeys.PrefixByteAccount), r.natsKey(nkeys.PrefixByteAccount)
	const limits = `"subs":-1,"data":-1,"payload":-1`
	config = fmt.Sprintf("operator: %q\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %s: %q, %s: %q }",
		r.natsJWT(operator, operator, `"type":"operator"`), system.public,
		system.public, r.natsJWT(operator, system, `"type":"account"`),
		account.public, r.natsJWT(operator, account,
			`"type":"account","limits":{`+limits+`,"conn":-1,"disk_storage":-1,"streams":-1,"consumer":-1}`))
	return config, "-----BEGIN NATS USER JWT-----\n" + r.natsJWT(account, person, `"type":"user",`+limits) +
		"\n------END NATS USER JWT------\n\n-----BEGIN USER NKEY SEED-----\n" + person.seed +
		"\n------END USER NKEY SEED------\n"
}

// natsCertificate writes a self-signed certificate for both sides, and returns the paths of it and its key.
func (r *rig) natsCertificate() (cert, key string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	r.must(err)
	template := &x509.Certificate{
		NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA: true, BasicConstraintsValid: true,
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	r.must(err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	r.must(err)
	r.writeCredential("credentials/cert", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})))
	r.writeCredential("credentials/key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})))
	return filepath.Join(r.Dir, "files/credentials/cert"), filepath.Join(r.Dir, "files/credentials/key")
}

// TestJetStreamLogins uses each kind of credentials, first wrongly.
func TestJetStreamLogins(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 1)
	const n = 3
	begin := func(d direction, config string, login ...nats.Option) *flow {
		f := r.newFlow(&jetStream{servers: []*natsServer{newNATSServer(t, config)}, login: login}, d)
		f.create(control.QueueSpec{})
		f.feed(numbered(0, n))
		return f
	}
	withToken := func(f *flow, token string) {
		file := "credentials/" + f.name
		delete(f.spec.Policy, "user")
		delete(f.spec.Policy, "passwordFile")
		f.spec.Policy["tokenFile"] = file
		r.writeCredential(file, wrongPassword)
		f.apply()
		f.degraded(driver.CredentialsWrong)
		r.writeCredential(file, token)
		f.arrived(n)
	}
	withToken(begin(sink, `authorization { token: "`+password+`" }`, nats.Token(password)), password)
	person := r.natsKey(nkeys.PrefixByteUser)
	withToken(begin(sink, "authorization { users: [{nkey: "+person.public+"}] }", nats.Nkey(person.public, person.Sign)),
		person.seed)
	config, credentials := r.natsOperator()
	withToken(begin(source, config, nats.UserCredentialBytes([]byte(credentials))), credentials)

	cert, key := r.natsCertificate()
	config = fmt.Sprintf("%s\ntls { cert_file: %q, key_file: %q, ca_file: %[2]q, verify: true }", natsLogin, cert, key)
	f := begin(source, config, nats.UserInfo(user, password), nats.RootCAs(cert), nats.ClientCert(cert, key))
	f.spec.Address = strings.Replace(f.spec.Address, "nats:", "tls:", 1)
	f.apply()
	if a := f.degraded(driver.Unreachable).Activity; !strings.Contains(a.Message, "certificate") {
		t.Errorf("an unknown CA: %+v", a)
	}
	f.spec.Policy["caFile"], f.spec.Policy["certFile"] = "credentials/cert", "credentials/cert"
	f.spec.Policy["keyFile"] = "credentials/key"
	f.apply()
	f.arrived(n)

	// The server answers a forbidden publish only with an error on the connection.
	f = begin(sink, fmt.Sprintf(`authorization { users: [{user: admin, password: admin},
		{user: %s, password: %q, permissions: {publish: ["$JS.API.>"]}}] }`, user, password), nats.UserInfo("admin", "admin"))
	f.apply()
	if f.degraded(driver.PermissionMissing); f.movedNow() != 0 {
		t.Error("the sink has accepted messages that it may not publish")
	}
}
