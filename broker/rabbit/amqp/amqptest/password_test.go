//go:build full

package amqptest

import (
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/control/password"
	"weida/fuzz/testbed/virtual"
)

func (r rig) hashed(text string) control.Password {
	hash, err := password.Hash(text)
	r.Check(err)
	return control.Password{Hash: hash}
}

func (r rig) applyClient(name string, spec control.ClientSpec) {
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: name, Client: &spec})
}

func (r rig) loginURL(node int, name, secret string) string {
	return "amqp://" + url.UserPassword(name, secret).String() + "@" + r.addr(node) + "/"
}

func (r rig) wantRefusedLogin(node int, name, secret string) {
	r.T.Helper()
	_, err := dial(r.loginURL(node, name, secret), amqp091.Config{})
	r.wantException(err, amqp091.AccessRefused, "the login is refused")
}

func TestPasswordOfAClientWithoutAKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		name, queue := unique("app"), unique("jobs")
		r.MakeQueue(queue, control.QueueSpec{Replicas: 3})
		former, latest := r.hashed(" former "), r.hashed("latest")
		spec := control.ClientSpec{Publish: []string{queue}, Consume: []string{queue}, Passwords: []control.Password{former}}
		r.applyClient(name, spec)
		var closed []chan *amqp091.Error
		for node := range 3 { // two of them forward to the leader
			conn := r.connectTo(r.loginURL(node, name, " former "))
			closed = append(closed, conn.NotifyClose(make(chan *amqp091.Error, 1)))
			ch := r.channel(conn)
			r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{}))
			_, found, err := ch.Get(queue, true)
			r.Check(err)
			if !found {
				t.Fatal("the message is missing")
			}
		}
		r.wantRefusedLogin(0, name, "former")
		r.wantRefusedLogin(0, name, "latest")
		r.wantRefusedLogin(0, name, former.Hash)
		r.wantRefusedLogin(0, "nobody", " former ")

		spec.Passwords = []control.Password{latest, former}
		r.applyClient(name, spec)
		stays := r.connectTo(r.loginURL(0, name, "latest"))
		time.Sleep(time.Second)
		if len(closed[0]) > 0 {
			t.Fatal("an overlap has closed a connection")
		}
		spec.Passwords = spec.Passwords[:1]
		r.applyClient(name, spec)
		for node, c := range closed {
			r.wantException(<-c, amqp091.ConnectionForced, "the password was changed")
			r.wantRefusedLogin(node, name, " former ")
		}
		r.channel(stays)
	})
}

func TestPasswordInTheFormOfAJWT(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		const secret = "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJ4In0.c2lnbmF0dXJl"
		name := unique("app")
		r.applyClient(name, control.ClientSpec{Passwords: []control.Password{r.hashed(secret)}})
		r.wantRefusedLogin(0, name, secret+"x")
		r.wantRefusedLogin(0, "nobody", secret)
		r.channel(r.connectTo(r.loginURL(0, name, secret)))
	})
}

// The client publishes all the time, so a refused publish would close its channel before the connection.
func TestExpiryEndsOnlyItsTokenAndUsesNoAttempt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		name, queue, other := unique("app"), unique("jobs"), unique("other")
		r.MakeQueue(queue, control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}})
		r.MakeQueue(other, control.QueueSpec{})
		end := time.Now().Add(25 * time.Second).Truncate(time.Second)
		r.applyClient(name, control.ClientSpec{Publish: []string{"*"}, Consume: []string{"*"}, Tokens: []control.Token{
			{Name: "ends", Hash: control.HashToken("ends"), Expires: end.Format(time.RFC3339)},
			{Name: "stays", Hash: control.HashToken("stays")},
		}})
		ends, stays := r.connectTo(r.loginURL(0, name, "ends")), r.connectTo(r.loginURL(0, name, "stays"))
		closed, ch := ends.NotifyClose(make(chan *amqp091.Error, 1)), r.channel(ends)
		r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{}))
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		r.Check(err)
		<-deliveries
		time.Sleep(time.Until(end) - 10*time.Millisecond)
		for time.Now().Before(end.Add(time.Second)) && ch.Publish("", other, false, false, amqp091.Publishing{}) == nil {
			time.Sleep(time.Millisecond)
		}
		r.wantException(<-closed, amqp091.ConnectionForced, "the token expired")
		if late := time.Since(end); late < 0 || late > 100*time.Millisecond {
			t.Errorf("the connection ends %v after its token", late)
		}
		deliveries, err = r.channel(stays).Consume(queue, "", false, false, false, false, nil)
		r.Check(err)
		select {
		case <-deliveries:
		case <-time.After(time.Minute):
			t.Fatal("the message has used its only attempt")
		}
		r.wantRefusedLogin(0, name, "ends")
		status, err := r.Admin(0).Cluster(r.Ctx)
		r.Check(err)
		notices := status.Notices
		if len(notices) != 1 || !strings.Contains(notices[0].Message, "its token ends expired at") {
			t.Errorf("the notices are %+v", notices)
		}
	})
}

func TestExpiryDropsNoMessageAtAMaximumLength(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const held = 5
		r := start(t, 1)
		name, queue, admin := unique("app"), unique("jobs"), r.connect(0)
		_, err := r.channel(admin).QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-max-length": 1})
		r.Check(err)
		end := time.Now().Add(25 * time.Second).Format(time.RFC3339)
		r.applyClient(name, control.ClientSpec{Consume: []string{"*"}, Tokens: []control.Token{
			{Name: "ends", Hash: control.HashToken("ends"), Expires: end},
		}})
		worker := r.connectTo(r.loginURL(0, name, "ends"))
		closed := worker.NotifyClose(make(chan *amqp091.Error, 1))
		deliveries, publisher := r.subscribe(r.channel(worker), queue), r.publisher(admin)
		for range held {
			publisher.store("", queue, amqp091.Publishing{})
			receive(r, deliveries)
		}
		r.wantException(<-closed, amqp091.ConnectionForced, "the token expired")
		time.Sleep(time.Second)
		if ready := r.Live(queue).Ready; ready != held {
			t.Errorf("%d of %d messages have returned", ready, held)
		}
	})
}
