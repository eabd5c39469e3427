//go:build full

package amqptest

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/access/sso"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/virtual"
)

// ssoRig has the queue jobs, which allows one attempt, and an issuer whose subjects ann and bob are the client app.
type ssoRig struct {
	rig
	provider *issuer.Provider
}

func startSSO(t *testing.T, nodes int, options ...inprocess.Option) ssoRig {
	provider := issuer.Start(t)
	r := ssoRig{start(t, nodes, options...), provider}
	r.MakeQueue("jobs", control.QueueSpec{Replicas: nodes, Delivery: control.DeliveryPolicy{MaxAttempts: 1}})
	r.addClient(0, "app", control.ClientSpec{Publish: []string{"jobs"}, Consume: []string{"jobs"}})
	r.addClient(0, "other", control.ClientSpec{})
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindIssuer, Name: "company", Issuer: provider.Spec(
		issuer.Rule("sub", "ann", "app"), issuer.Rule("sub", "bob", "app"), issuer.Rule("sub", "eve", "other"),
		issuer.Rule("sub", "tom", "missing"),
	)})
	return r
}

func (r ssoRig) jwt(subject string, lasts time.Duration) string {
	return r.provider.Token(issuer.Claims{"sub": subject, "exp": time.Now().Add(lasts).Unix()})
}

// login uses an empty user, as RabbitMQ's Java client does.
func (r ssoRig) login(node int, token string) (*amqp091.Connection, <-chan *amqp091.Error) {
	r.T.Helper()
	conn := r.connectTo("amqp://:" + token + "@" + r.addr(node) + "/")
	return conn, conn.NotifyClose(make(chan *amqp091.Error, 1))
}

// hold publishes a message, and receives it without an ack.
func (r ssoRig) hold(conn *amqp091.Connection) amqp091.Delivery {
	r.T.Helper()
	ch := r.channel(conn)
	deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
	r.Check(err)
	r.Check(ch.Publish("", "jobs", false, false, amqp091.Publishing{UserId: "app", Body: []byte("held")}))
	return receive(r.rig, deliveries)
}

func TestJWTIsRenewedThroughARotation(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const lifetime = 20 * time.Second
		r := startSSO(t, 1)
		conn, closed := r.login(0, r.jwt("ann", lifetime))
		held := r.hold(conn)
		for i := range 20 {
			time.Sleep(lifetime / 2)
			switch i {
			case 2:
				r.provider.Rotate()
			case 4:
				r.provider.Withdraw()
			}
			r.Check(conn.UpdateSecret(r.jwt("ann", lifetime), "renewal"))
		}
		r.Check(held.Ack(false))
		r.Until("the message is accepted", func() bool { return r.Live("jobs").Accepted == 1 })
		r.wantException(conn.UpdateSecret(r.jwt("eve", lifetime), ""), amqp091.NotAllowed, "no token of the client app")
		r.wantException(receive(r.rig, closed), amqp091.NotAllowed, "")
	})
}

// The queue allows one attempt, so a message that has used one would not return.
func TestEndOfAJWTUsesNoAttempt(t *testing.T) {
	for why, end := range map[string]func(ssoRig){
		"expired": func(ssoRig) {},
		"revoked": func(r ssoRig) { r.provider.Withdraw() },
	} {
		virtual.Run(t, why, func(t *testing.T) {
			r := startSSO(t, 1)
			conn, closed := r.login(0, r.jwt("ann", 2*sso.RefreshInterval))
			r.provider.Rotate()
			stays, _ := r.login(0, r.jwt("bob", time.Hour))
			r.hold(conn)
			end(r)
			r.wantException(receive(r.rig, closed), amqp091.ConnectionForced, why)
			deliveries, err := r.channel(stays).Consume("jobs", "", false, false, false, false, nil)
			r.Check(err)
			if d := receive(r.rig, deliveries); string(d.Body) != "held" {
				t.Errorf("got %q", d.Body)
			}
		})
	}
}

func TestJWTWorksWithoutTheProviderAndTheControlGroup(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := startSSO(t, 3)
		token := r.jwt("ann", time.Hour)
		for node := range r.Nodes {
			r.login(node, token)
		}
		r.provider.SetDown(true)
		r.Until("the status has a notice", func() bool {
			time.Sleep(time.Second)
			cluster, err := r.Admin(0).Cluster(r.Ctx)
			return err == nil && slices.ContainsFunc(cluster.Notices, func(n status.Notice) bool {
				return n.Object == "issuer/company" && strings.Contains(n.Message, "503") && !n.Unhealthy
			})
		})
		r.StopAll()
		r.Start(0)
		r.login(0, token)
		r.connectTo("amqp://app:" + tokenOf("app") + "@" + r.addr(0) + "/")
		if moved, _ := filepath.Glob(filepath.Join(r.Configs[0].Dir, "quarantine", "*")); len(moved) > 0 {
			t.Errorf("the start has moved %v", moved)
		}
		r.Start(1, 2)
		_, closed := r.login(2, token)
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindIssuer, Name: "company"})
		r.wantException(receive(r.rig, closed), amqp091.ConnectionForced, "revoked")
	})
}

func TestRefusedJWTIsExplainedOnlyInTheLog(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { log.Close() })
		r := startSSO(t, 1, func(c *broker.Config) { c.Log = slog.New(slog.NewTextHandler(log, nil)) })
		good := r.jwt("ann", time.Hour)
		cases := map[string]string{
			"expired at": r.jwt("ann", 0), "not signed": issuer.Unsigned(good), "signature is wrong": issuer.Altered(good),
			"matches no rule": r.jwt("joe", time.Hour), "missing, which does not exist": r.jwt("tom", time.Hour),
		}
		for _, token := range cases {
			c := r.dialRaw(0)
			c.write(loginFrames(good, token, frame.ConnectionTuneOk{}, "/"))
			c.wantClose(frame.AccessRefused, "the login is refused: the user is")
		}
		conn, _ := r.login(0, good)
		_, _, err = r.channel(conn).Get("secret", true)
		r.wantException(err, amqp091.AccessRefused, "")
		r.Stop(0)
		text, err := os.ReadFile(log.Name())
		r.Check(err)
		cases[`client app (subject \"ann\")`] = good
		for why, token := range cases {
			if !strings.Contains(string(text), why) || strings.Contains(string(text), strings.Split(token, ".")[1]) {
				t.Errorf("the log lacks %q, or has the token:\n%s", why, text)
			}
		}
	})
}

func TestClusterWithoutIssuersStoresNoKeys(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		c := r.dialRaw(0)
		c.write(loginFrames("app", issuer.Start(t).Token(issuer.Claims{"sub": "ann"}), frame.ConnectionTuneOk{}, "/"))
		c.wantClose(frame.AccessRefused, "the login is refused")
		r.Restart(0)
		if _, err := os.Stat(filepath.Join(r.Configs[0].Dir, sso.File)); !os.IsNotExist(err) {
			t.Errorf("an older build would quarantine the file: %v", err)
		}
	})
}
