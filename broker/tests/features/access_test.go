package features_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue/quota"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/virtual"
)

// withHTTP runs a test on one node with the HTTP ports and the queue q.
func withHTTP(t *testing.T, test func(*rig.HTTP)) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		test(rig.NewHTTP(t, 1, rig.Declaring, func(c *broker.Config) { c.RabbitMQAPI = true }))
	})
}

func TestTokenOverTLSHasPermissionsPerQueue(t *testing.T) {
	withHTTP(t, func(r *rig.HTTP) {
		r.MakeQueue("other", control.QueueSpec{})
		r.AddClient("app", control.ClientSpec{Publish: []string{"q"}}, "a")
		user := r.Bearer(0, rig.TokenOf("a"))
		user.Post(rig.OnQ, "job")
		user.Want(http.StatusForbidden, wire.NotAllowed, "POST", "/v1/queues/other/messages", "job")
		r.WantBodies("q", "job")
	})
}

func TestSingleSignOnAdmitsTheSubjectsOfItsRules(t *testing.T) {
	withHTTP(t, func(r *rig.HTTP) {
		provider := issuer.Start(r.T)
		r.AddClient("app", control.ClientSpec{Publish: []string{"q"}})
		r.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindIssuer, Name: "company",
			Issuer: provider.Spec(issuer.Rule("sub", "ann", "app")),
		})
		as := func(subject string) *rig.HTTPUser {
			return r.Bearer(0, provider.Token(issuer.Claims{"sub": subject, "exp": time.Now().Add(time.Hour).Unix()}))
		}
		as("ann").Post(rig.OnQ, "job")
		as("eve").Do(http.StatusUnauthorized, "POST", rig.OnQ, "other")
		r.WantBodies("q", "job")
	})
}

func TestQuotaRefusesWhatExceedsIt(t *testing.T) {
	withQueue(t, control.DeliveryPolicy{}, func(a app) {
		const bytes = 1 << 20
		spec := &control.QuotaSpec{Match: "q*", Bytes: bytes}
		a.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "team", Quota: spec})
		time.Sleep(2 * quota.Interval)
		p := a.Producer(a.client, "q", client.ProducerOptions{Want: rig.Flushed})
		var result client.Result
		for range 100 {
			var err error
			result, err = p.Publish(a.Ctx, client.Message{Bytes: make([]byte, 16<<10)})
			a.Check(err)
		}
		if used := a.Live("q").Bytes; result.Outcome != client.Refused || used < bytes/2 || used > bytes {
			a.T.Errorf("the queue has %d bytes, and the last result is %+v", used, result)
		}
	})
}

func TestAMQPClientIsSeenByTheManagementAPI(t *testing.T) {
	withHTTP(t, func(r *rig.HTTP) {
		ch, err := rig.DialGuest(r.Cluster.Cluster, 0).Channel()
		r.Check(err)
		_, err = ch.QueueDeclare("jobs", true, false, false, false, nil)
		r.Check(err)
		r.Check(ch.Confirm(false))
		confirm, err := ch.PublishWithDeferredConfirm("", "jobs", true, false, amqp091.Publishing{Body: []byte("job")})
		r.Check(err)
		if !confirm.Wait() {
			r.T.Fatal("the message is not confirmed")
		}
		if page := get(r, "/api/queues/%2F/jobs"); !strings.Contains(page, `"messages":1`) {
			r.T.Errorf("the queue is %s", page)
		}
		deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
		r.Check(err)
		d := <-deliveries
		if string(d.Body) != "job" {
			r.T.Errorf("the body is %q", d.Body)
		}
		r.Check(d.Ack(false))
		r.Until("the message is accepted", func() bool { return r.Live("jobs").Accepted == 1 })
	})
}
