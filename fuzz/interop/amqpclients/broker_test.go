//go:build system

package amqpclients

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/rabbitmq"
	"weida/fuzz/testbed/testca"
	"weida/internal/host/certs"
)

// hang detects a hung step. It is not a performance limit.
const hang = 3 * time.Minute

// guest is the user and the password that most of amqp091-go's tests send, whatever their URL says.
const guest = "guest"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bounded returns a context that ends if a step hangs.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), hang)
	t.Cleanup(cancel)
	return ctx
}

// broker is a running cluster of weida or RabbitMQ, as its clients see it.
type broker struct {
	login  *url.Userinfo
	nodes  []node
	caFile string // empty without TLS
}

// node is one process of a broker.
type node struct {
	*testbed.Process
	addr string // HOST:PORT of AMQP
}

// url returns the URL of the first node.
func (b *broker) url(scheme string) string {
	return (&url.URL{Scheme: scheme, User: b.login, Host: b.nodes[0].addr}).String()
}

// addresses returns the addresses of all nodes, separated by commas.
func (b *broker) addresses() string {
	var list []string
	for _, x := range b.nodes {
		list = append(list, x.addr)
	}
	return strings.Join(list, ",")
}

// stop shuts the node down as a service manager does.
func (x node) stop() error { return x.StopBy(syscall.SIGTERM) }

// authority is a certificate authority as `weida init` makes it.
type authority struct {
	*certs.Authority
	t      *testing.T
	caFile string
}

func newAuthority(t *testing.T) *authority {
	a, err := certs.NewAuthority(time.Now())
	must(t, err)
	return &authority{Authority: a, t: t, caFile: writeFile(t, "ca.pem", string(a.Certificate()))}
}

// issuer returns the path of a new issuer.pem for a node on loopback.
func (a *authority) issuer(node string) string {
	issuer, err := a.Issue(node, []string{"127.0.0.1"}, time.Now())
	must(a.t, err)
	return writeFile(a.t, "issuer.pem", string(issuer))
}

// serverFiles returns the paths of a chain and its key, made as a node makes its own.
func (a *authority) serverFiles() (chainFile, keyFile string) {
	source, err := certs.Open(certs.Files{Issuer: a.issuer("server")}, time.Now)
	must(a.t, err)
	served, err := source.TLS().GetCertificate(&tls.ClientHelloInfo{})
	must(a.t, err)
	var chain strings.Builder
	for _, der := range served.Certificate {
		chain.WriteString(testca.Encode("CERTIFICATE", der))
	}
	key, err := x509.MarshalPKCS8PrivateKey(served.PrivateKey)
	must(a.t, err)
	return writeFile(a.t, "chain.pem", chain.String()), writeFile(a.t, "key.pem", testca.Encode("PRIVATE KEY", key))
}

// writeFile writes a file into a new temporary directory, and returns its path.
func writeFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func buildWeida(t *testing.T) string {
	bin, err := testbed.Build(t.TempDir())
	must(t, err)
	return bin
}

// startWeida starts three nodes. With an authority, their listeners use TLS. Otherwise they also accept guest.
func startWeida(t *testing.T, bin string, a *authority) (*broker, *testbed.Cluster) {
	b, o := &broker{}, testbed.Options{Bin: bin, Nodes: 3, AMQP: true}
	o.Configure = func(x *testbed.Node, file testbed.NodeFile) {
		if a == nil {
			file["amqp"] = testbed.NodeFile{"listen": x.AMQP, "declare": "admin", "guest": true}
			return
		}
		file["https"], file["issuer"] = freeAddress(t), a.issuer(x.Name)
		b.caFile = a.caFile
	}
	c := testbed.Launch(t, o)
	var err error
	b.login, err = c.AddAMQPClient(bounded(t))
	must(t, err)
	for _, x := range c.Nodes {
		b.nodes = append(b.nodes, node{x.Process, x.AMQP})
	}
	return b, c
}

// startRabbitMQ starts one node, and returns its listeners without and with TLS.
func startRabbitMQ(t *testing.T, a *authority) (plain, secure *broker) {
	installation, err := rabbitmq.Find()
	must(t, err)
	tlsAddr := freeAddress(t)
	chainFile, keyFile := a.serverFiles()
	c, err := installation.New(rabbitmq.Options{
		Dir: t.TempDir(), Nodes: 1, User: guest, Password: guest,
		Config: fmt.Sprintf("listeners.ssl.1 = %s\nssl_options.certfile = %s\nssl_options.keyfile = %s\n"+
			"ssl_options.verify = verify_none", tlsAddr, chainFile, keyFile),
	})
	must(t, err)
	t.Cleanup(func() { must(t, c.End()) })
	must(t, c.Start(t.Context()))
	x, login := c.Nodes[0], url.UserPassword(guest, guest)
	plain = &broker{login: login, nodes: []node{{x.Process, x.Addr}}}
	secure = &broker{login: login, nodes: []node{{x.Process, tlsAddr}}, caFile: a.caFile}
	return plain, secure
}

func freeAddress(t *testing.T) string {
	ports, err := testbed.FreePorts(1)
	must(t, err)
	return ports[0].TCP
}
