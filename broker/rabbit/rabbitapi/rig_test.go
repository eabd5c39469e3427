//go:build full

package rabbitapi_test

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/testca"
	"weida/fuzz/testbed/virtual"
)

// rig is a cluster that serves the API, and has the client root with the role admin.
type rig struct {
	*inprocess.Cluster
	http *http.Client
	log  *syncBuffer
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// run runs a test in virtual time.
func run(t *testing.T, nodes int, body func(rig), options ...inprocess.Option) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		company, file := testca.New(t), filepath.Join(t.TempDir(), "pair.pem")
		pair := company.Server(x509.ECDSA)
		if err := os.WriteFile(file, []byte(pair.Cert+company.Intermediate.Cert+pair.Key), 0o600); err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(company.Root.Cert))
		r := rig{http: virtual.HTTP(&tls.Config{RootCAs: roots, ServerName: "mq.test"}), log: new(syncBuffer)}
		configure := func(c *broker.Config) {
			c.HTTPS, c.RabbitMQAPI = broker.HTTPSListener{Listen: "127.0.0.1:0", Chain: file, Key: file}, true
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", StopWait: 1}
			c.Log = slog.New(slog.NewTextHandler(r.log, nil))
			if nodes == 1 {
				inprocess.Seedless(c)
			}
		}
		var version uint32
		note := func(c *broker.Config) { version = cmp.Or(testhook.Of(c).VersionLimit, control.MaxClusterVersion) }
		all := append([]inprocess.Option{configure, inprocess.AdminPort}, options...)
		r.Cluster = inprocess.Start(t, nodes, append(all, note)...)
		for _, n := range r.Nodes {
			r.Until("the version is raised", func() bool { return n.Registry().ClusterVersion == version })
		}
		r.addClient("root", control.ClientSpec{Role: "admin"})
		r.Until("the first node has a link to each other one", func() bool {
			return !strings.Contains(r.ask("root", "GET nodes?columns=running").body, "false")
		})
		body(r)
	})
}

func tokenOf(client string) string { return "token-of-" + client }

func (r rig) addClient(name string, spec control.ClientSpec) {
	spec.Fingerprint = r.Identity(name).Fingerprint().String()
	spec.Tokens = []control.Token{{Name: "t1", Hash: control.HashToken(tokenOf(name))}}
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: name, Client: &spec})
}

// addOwner adds a client that may do everything in the virtual host of its name.
func (r rig) addOwner(name string) {
	own := []string{name + "/*"}
	r.addClient(name, control.ClientSpec{
		Publish: own, Consume: own, Admin: own,
		Exchanges: control.ExchangePermissions{Publish: own, Consume: own, Admin: own},
	})
}

// app is a connection to the first node, with a channel.
type app struct {
	rig
	conn *amqp091.Connection
	ch   *amqp091.Channel
}

func (r rig) connect(client, host string) app {
	conn, err := amqp091.DialConfig("amqp://"+client+":"+tokenOf(client)+"@"+r.Nodes[0].AMQPAddr().String(),
		amqp091.Config{Dial: virtual.Dial, Vhost: host, Heartbeat: inprocess.Timeout})
	r.Check(err)
	r.T.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	r.Check(err)
	r.Check(ch.Confirm(false))
	return app{r, conn, ch}
}

// fill declares a durable queue, and publishes n messages to it.
func (a app) fill(queue string, n int, arguments amqp091.Table) {
	_, err := a.ch.QueueDeclare(queue, true, false, false, false, arguments)
	a.Check(err)
	a.publish(queue, n)
}

func (a app) publish(queue string, n int) {
	for range n {
		confirm, err := a.ch.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{Body: []byte("body")})
		if a.Check(err); !confirm.Wait() {
			a.T.Fatal("a publish was refused")
		}
	}
}

// hold starts a consumer with the queue's name as its tag, and returns its n deliveries.
func (a app) hold(queue string, n int) (held []amqp091.Delivery) {
	a.Check(a.ch.Qos(n, 0, false))
	deliveries, err := a.ch.Consume(queue, queue, false, false, false, false, nil)
	a.Check(err)
	for range n {
		held = append(held, <-deliveries)
	}
	return held
}

// answer is the response to a request.
type answer struct {
	t       testing.TB
	request string
	status  int
	header  http.Header
	body    string
}

// request returns one such as "GET queues" for the https port of a node, with a client's login. A body
// may follow the path after a space.
func (r rig) request(node int, client, line string) *http.Request {
	method, path, _ := strings.Cut(line, " ")
	path, body, _ := strings.Cut(path, " ")
	address := "https://" + r.Nodes[node].HTTPSAddr().String() + "/api/" + path
	req, err := http.NewRequestWithContext(r.Ctx, method, address, strings.NewReader(body))
	r.Check(err)
	req.SetBasicAuth(client, tokenOf(client))
	return req
}

func (r rig) send(req *http.Request) answer {
	response, err := r.http.Do(req)
	r.Check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	r.Check(err)
	if !json.Valid(body) && response.StatusCode != http.StatusNoContent && response.StatusCode != http.StatusCreated {
		r.T.Fatalf("%s: the response is not JSON: %s", req.URL, body)
	}
	line := req.Method + " " + req.URL.RequestURI()
	return answer{r.T, line, response.StatusCode, response.Header, strings.TrimSpace(string(body))}
}

// ask sends a request to the first node.
func (r rig) ask(client, line string) answer { return r.send(r.request(0, client, line)) }

// is fails the test unless the response has the status 200 and this body.
func (a answer) is(body string) {
	a.t.Helper()
	if a.status != http.StatusOK || a.body != body {
		a.t.Errorf("%s:\ngot  %d %s\nwant 200 %s", a.request, a.status, a.body, body)
	}
}

// has fails the test unless the response has a status, and its body some parts.
func (a answer) has(status int, parts ...string) answer {
	a.t.Helper()
	for _, part := range append(parts, "") {
		if a.status != status || !strings.Contains(a.body, part) {
			a.t.Errorf("%s:\ngot  %d %s\nwant %d with %s", a.request, a.status, a.body, status, part)
			break
		}
	}
	return a
}

func (a answer) lacks(part string) {
	a.t.Helper()
	if strings.Contains(a.body, part) {
		a.t.Errorf("%s: the response has %s: %s", a.request, part, a.body)
	}
}
