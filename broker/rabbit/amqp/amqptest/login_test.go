//go:build full

package amqptest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/testca"
	"weida/fuzz/testbed/virtual"
)

// loginRaw logs in as a client of addClient.
func (r rig) loginRaw(node int, client string) *rawClient {
	r.T.Helper()
	c := r.dialRaw(node)
	c.write(loginFrames(client, tokenOf(client), frame.ConnectionTuneOk{}, "/"))
	awaitMethod[*frame.ConnectionOpenOk](c)
	return c
}

func TestRevocationClosesTheConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		other := unique("other")
		r.addClient(0, other, control.ClientSpec{})
		stays := r.loginRaw(0, other)
		for part, change := range map[string]control.Mutation{
			"revoked":           {Verb: control.Delete},
			"token was revoked": {Verb: control.Apply, Client: &control.ClientSpec{Tokens: []control.Token{}}},
			"rotated": {
				Verb: control.Apply, Client: &control.ClientSpec{Fingerprint: r.Identity(unique("key")).Fingerprint().String()},
			},
		} {
			change.Kind, change.Name = control.KindClient, unique("app")
			r.addClient(0, change.Name, control.ClientSpec{})
			c := r.loginRaw(0, change.Name)
			r.Change(change)
			c.wantClose(frame.ConnectionForced, part)
		}
		stays.write(methodFrames(1, &frame.ChannelOpen{}))
		awaitMethod[*frame.ChannelOpenOk](stays)
	})
}

// The connections of a client share an in-process client, which a revocation must not leave unusable.
func TestClientWorksAfterItIsAddedAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		name, queue := unique("app"), unique("jobs")
		r.MakeQueue(queue, control.QueueSpec{})
		for range 2 {
			conn := r.connectTo(r.addClient(0, name, control.ClientSpec{Publish: []string{queue}, Consume: []string{queue}}))
			closed, ch := conn.NotifyClose(make(chan *amqp091.Error, 1)), r.channel(conn)
			r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{}))
			_, found, err := ch.Get(queue, true)
			if r.Check(err); !found {
				t.Fatal("the queue is empty")
			}
			r.Check(ch.Qos(1, 0, false)) // it waits for the settle
			r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindClient, Name: name})
			r.wantException(receive(r, closed), amqp091.ConnectionForced, "revoked")
		}
	})
}

func TestRefusalsAreAudited(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { log.Close() })
		r := start(t, 1, func(c *broker.Config) { c.Log = slog.New(slog.NewTextHandler(log, nil)) })
		r.Configs[0].AMQP.Guest = false
		r.Restart(0)
		r.addClient(0, "app", control.ClientSpec{})
		app := r.loginRaw(0, "app")
		app.write(frame.AppendHeader(methodFrames(1, &frame.ChannelOpen{}, &frame.BasicPublish{RoutingKey: "q"}), 1, 0, nil))
		awaitMethod[*frame.ChannelClose](app)
		app.socket.Close()
		secret := control.TokenPrefix + strings.Repeat("A", 52)
		for user, password := range map[string]string{"app": secret, "other": tokenOf("app"), "guest": "guest", secret: ""} {
			c := r.dialRaw(0)
			c.write(loginFrames(user, password, frame.ConnectionTuneOk{}, "/"))
			c.wantClose(frame.AccessRefused, "weida client token add")
		}
		r.Until("the node has counted the refusals", func() bool { return r.Nodes[0].Counters().AMQP.Refused == 4 })
		r.Stop(0)
		text, err := os.ReadFile(log.Name())
		r.Check(err)
		if s := string(text); strings.Count(s, `request="AMQP login"`) != 4 || strings.Contains(s, secret) ||
			strings.Contains(s, tokenOf("app")) || !strings.Contains(s, "user=other result=denied") ||
			!strings.Contains(s, `request="AMQP basic.publish" result=denied`) {
			t.Errorf("the log is:\n%s", s)
		}
	})
}

func TestTLSFollowsTheCertificateOfTheHTTPSPort(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		company, dir := testca.New(t), t.TempDir()
		https := broker.HTTPSListener{
			Listen: "127.0.0.1:0", Chain: filepath.Join(dir, "chain"), Key: filepath.Join(dir, "key"),
		}
		renew := func() (certificate []byte) {
			pair := company.Server(x509.ECDSA)
			for path, text := range map[string]string{https.Chain: pair.Cert + company.Intermediate.Cert, https.Key: pair.Key} {
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			block, _ := pem.Decode([]byte(pair.Cert))
			return block.Bytes
		}
		first := renew()
		r := start(t, 1, func(c *broker.Config) { c.HTTPS = https })
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(company.Root.Cert))
		url := strings.Replace(r.addClient(0, "app", control.ClientSpec{}), "amqp:", "amqps:", 1)
		connect := func(want []byte) (*amqp091.Connection, bool) {
			conn, err := dial(url, amqp091.Config{
				TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "mq.test"}, Heartbeat: inprocess.Timeout,
			})
			r.Check(err)
			return conn, string(conn.ConnectionState().PeerCertificates[0].Raw) == string(want)
		}
		before, served := connect(first)
		if !served {
			t.Error("the port has another certificate")
		}
		second := renew()
		r.Until("the port has the new certificate", func() bool {
			conn, served := connect(second)
			r.Check(conn.Close())
			return served
		})
		r.channel(before)
		r.Check(before.Close())
	})
}

func TestMistakesInTheSettings(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.New(t, 1, inprocess.Seedless)
		for part, settings := range map[string]broker.AMQPListener{
			"amqp.listen is missing":   {Declare: "admin"},
			`"5672" is not of`:         {Listen: "5672"},
			`"amqp://host:5672" is no`: {Listen: "amqp://host:5672"},
			`"127.0.0.1:70000" is not`: {Listen: "127.0.0.1:70000"},
			"neither check nor admin":  {Listen: "127.0.0.1:0", Declare: "true"},
			"31s is not from 0s to":    {Listen: "127.0.0.1:0", StopWait: 31 * time.Second},
			"must be a loopback":       {Listen: ":0", Plaintext: true, Guest: true},
			"no certificate for TLS":   {Listen: "0.0.0.0:0"},
		} {
			c.Configs[0].AMQP = settings
			if _, err := broker.Open(c.Configs[0]); err == nil || !strings.Contains(err.Error(), part) {
				t.Fatalf("%+v: got %v, want %q", settings, err, part)
			}
		}
	})
}

func TestLoginByAMQPLAIN(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		url := r.addClient(0, "php", control.ClientSpec{})
		login := func(password string) (*amqp091.Connection, error) {
			return dial(url, amqp091.Config{SASL: []amqp091.Authentication{&amqplain{"php", password}}})
		}
		conn, err := login(tokenOf("php"))
		r.Check(err)
		r.Check(conn.Close())
		if _, err := login("wrong"); err == nil {
			t.Error("a wrong password is accepted")
		}
	})
}

// amqplain is the mechanism as php-amqplib has it.
type amqplain struct{ user, password string }

func (*amqplain) Mechanism() string { return "AMQPLAIN" }

func (a *amqplain) Response() string {
	text := func(s string) string { return "S" + string(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) + s }
	return "\x05LOGIN" + text(a.user) + "\x08PASSWORD" + text(a.password)
}

func TestUpdateSecretOutlastsTheFormerToken(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connectTo(r.addClient(0, "app", control.ClientSpec{}))
		r.addClient(0, "other", control.ClientSpec{})
		setTokens := func(names ...string) {
			spec := control.ClientSpec{Fingerprint: r.Identity("app").Fingerprint().String()}
			for _, name := range names {
				spec.Tokens = append(spec.Tokens, control.Token{Name: name, Hash: control.HashToken(tokenOf(name))})
			}
			r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "app", Client: &spec})
		}
		setTokens("app", "next")
		r.Check(conn.UpdateSecret(tokenOf("next"), "rotation"))
		setTokens("next")
		time.Sleep(time.Second)
		r.channel(conn)
		r.wantException(conn.UpdateSecret(tokenOf("other"), ""), amqp091.NotAllowed, "no token of the client app")
	})
}

func TestRevocationEndsEveryProtocolOfAClient(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, func(c *broker.Config) { c.API = "127.0.0.1:0" })
		name, queue := unique("app"), unique("jobs")
		r.MakeQueue(queue, control.QueueSpec{})
		conn := r.connectTo(r.addClient(0, name, control.ClientSpec{Consume: []string{queue}}))
		closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
		_, err := r.channel(conn).Consume(queue, "", false, false, false, false, nil)
		r.Check(err)

		o := r.ClientOptions()
		o.Identity = r.Identity(name)
		native, streamEnd := r.Consumer(r.Dial(o), queue, client.ConsumerOptions{}), make(chan error, 1)
		go func() {
			for _, err := range native.Deliveries(r.Ctx) {
				streamEnd <- err
				return
			}
		}()

		url := fmt.Sprint("https://", r.Nodes[0].APIAddr(), "/v1/queues?watch=1")
		request, err := http.NewRequest(http.MethodGet, url, nil)
		r.Check(err)
		request.Header.Set("Authorization", "Bearer "+tokenOf(name))
		watch, err := virtual.HTTP(&tls.Config{InsecureSkipVerify: true}).Do(request)
		r.Check(err)
		defer watch.Body.Close()
		watchEnd := make(chan error, 1)
		go func() {
			_, err := io.Copy(io.Discard, watch.Body)
			watchEnd <- err
		}()

		time.Sleep(3 * time.Second)
		if watch.StatusCode != http.StatusOK || len(closed)+len(streamEnd)+len(watchEnd) > 0 {
			t.Fatalf("a use has ended before the revocation; the watch has the status %d", watch.StatusCode)
		}
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindClient, Name: name})
		time.Sleep(3 * time.Second)
		if len(closed)+len(streamEnd)+len(watchEnd) != 3 {
			t.Fatalf("ended: AMQP %d, the stream %d, the watch %d", len(closed), len(streamEnd), len(watchEnd))
		}
		r.wantException(<-closed, amqp091.ConnectionForced, "revoked")
		if no, _ := errors.AsType[*wire.Error](<-streamEnd); no == nil || no.Code != wire.NotAllowed {
			t.Errorf("the stream ends with %v", no)
		}
		if <-watchEnd == nil {
			t.Error("the watch ends as if it were complete")
		}
	})
}
