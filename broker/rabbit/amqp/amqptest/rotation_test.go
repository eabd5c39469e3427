//go:build full

package amqptest

import (
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// application is the permissions of a program that declares all that it uses.
func application() control.ClientSpec {
	all := []string{"*"}
	return control.ClientSpec{
		Publish: all, Consume: all, Admin: all,
		Exchanges: control.ExchangePermissions{Publish: all, Consume: all, Admin: all},
	}
}

// declareJobs declares the queue jobs behind the exchange work, with dead letters that go to the queue failed.
func (r rig) declareJobs(url string) publisher {
	r.T.Helper()
	p := r.publisher(r.connectTo(url))
	deadLetters := amqp091.Table{"x-dead-letter-exchange": "dead"}
	for _, e := range []struct {
		exchange, queue string
		arguments       amqp091.Table
	}{{"dead", "failed", nil}, {"work", "jobs", deadLetters}} {
		r.Check(p.ExchangeDeclare(e.exchange, "fanout", true, false, false, false, nil))
		_, err := p.QueueDeclare(e.queue, true, false, false, false, e.arguments)
		r.Check(err)
		r.Check(p.QueueBind(e.queue, "", e.exchange, false, nil))
	}
	return p
}

// failJob publishes a job, rejects it, and waits for its dead letter.
func (r rig) failJob(p publisher) {
	r.T.Helper()
	p.store("work", "", amqp091.Publishing{Body: []byte("job")})
	r.Check(receive(r, r.subscribe(p.Channel, "jobs")).Reject(false))
	if d := receive(r, r.subscribe(p.Channel, "failed")); string(d.Body) != "job" {
		r.T.Fatalf("the dead letter is %q", d.Body)
	}
}

// revoke deletes a client, and returns the warnings.
func (r rig) revoke(name string, o adminclient.ChangeOptions) []string {
	r.T.Helper()
	gone, err := r.Admin(0).Delete(r.Ctx, control.KindClient, name, adminclient.DeleteOptions{ChangeOptions: o})
	r.Check(err)
	return gone.Warnings
}

func (r rig) stoppedNotices() (notices []status.Notice, healthy bool) {
	r.T.Helper()
	s, err := r.Admin(0).Cluster(r.Ctx)
	r.Check(err)
	other := func(n status.Notice) bool { return n.Reason != status.ReasonStoppedBindings }
	return slices.DeleteFunc(s.Notices, other), s.Healthy
}

func TestApplicationMovesToAnotherClient(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for _, declare := range []string{"admin", "check"} {
			r := start(t, 1)
			r.declareJobs(r.addClient(0, "old", application()))
			r.Configs[0].AMQP.Declare = declare
			r.Restart(0)

			// This client could not have made the resources, so its declares keep nothing working.
			onlyUses := application()
			onlyUses.Admin = nil
			r.declareJobs(r.addClient(0, "user", onlyUses))
			if stops := r.revoke("old", adminclient.ChangeOptions{DryRun: true}); len(stops) != 3 {
				t.Fatalf("%s: a revocation would stop %q", declare, stops)
			}

			url := r.addClient(0, "new", application())
			r.declareJobs(url)
			version := r.Any().Registry().Version
			if r.declareJobs(url); r.Any().Registry().Version != version {
				t.Errorf("%s: the second declares have changed the registry", declare)
			}
			r.Restart(0)
			if stops := r.revoke("old", adminclient.ChangeOptions{}); len(stops) > 0 {
				t.Errorf("%s: the revocation stops %q", declare, stops)
			}
			r.failJob(r.publisher(r.connectTo(r.addClient(0, "new", application()))))
			if setBy := r.Queue("jobs").Status.SetBy; setBy != "new" {
				t.Errorf("%s: the queue is set by %q", declare, setBy)
			}
		}
	})
}

func TestDeclaresWithoutControlMajorityCountLater(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, func(c *broker.Config) { c.AMQP.StopWait = 1 })
		old := r.declareJobs(r.addClient(0, "old", application()))
		r.Check(old.Close())
		url := r.addClient(0, "new", application())
		r.Stop(1, 2)
		ch := r.channel(r.connectTo(url))
		r.Check(ch.QueueBind("jobs", "", "work", false, nil))
		r.Start(1, 2)
		r.Until("the binding has both creators", func() bool {
			list, err := r.Admin(0).Bindings(r.Ctx, "work", adminclient.ListOptions{})
			return err == nil && slices.Equal(list[0].CreatedBy, []string{"new", "old"})
		})
	})
}

func TestStoppedBindingsAreReported(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.declareJobs(r.addClient(0, "old", application()))
		url := r.addClient(0, "new", application())
		p := r.publisher(r.connectTo(url))
		if stops := r.revoke("old", adminclient.ChangeOptions{Stop: true}); len(stops) != 3 ||
			!slices.Contains(stops, `the binding from "work" to the queue "jobs" with the key "" stops`) {
			t.Errorf("the revocation stops %q", stops)
		}

		p.await(p.begin("work", "", amqp091.Publishing{Body: []byte("refused")}), false)
		if returned := receive(r, p.returns); string(returned.Body) != "refused" {
			t.Errorf("returned: %+v", returned)
		}
		unconfirmed := r.channel(r.connectTo(url))
		r.Check(unconfirmed.Publish("work", "", false, false, amqp091.Publishing{}))
		r.Check(unconfirmed.Qos(1, 0, false)) // it waits for the publish, and the connection is still open
		node, err := r.Admin(0).Status(r.Ctx)
		if r.Check(err); node.Counters.RoutedStopped != 2 {
			t.Errorf("%d messages are counted", node.Counters.RoutedStopped)
		}
		notices, healthy := r.stoppedNotices()
		if healthy || len(notices) != 2 || notices[1].Object != "exchange/work" ||
			!strings.Contains(notices[1].Message, "client old, which does not exist") {
			t.Errorf("healthy is %t, with the notices %+v", healthy, notices)
		}

		worker := r.addClient(0, "worker", control.ClientSpec{
			Consume: []string{"jobs"}, Exchanges: control.ExchangePermissions{Publish: []string{"work"}},
		})
		r.wantException(r.channel(r.connectTo(worker)).QueueBind("jobs", "", "work", false, nil), 403, "binding is stopped")

		r.failJob(r.declareJobs(url))
		if notices, _ := r.stoppedNotices(); len(notices) > 0 {
			t.Errorf("after the declares, the notices are %+v", notices)
		}
	})
}

func TestRevocationPassesToTheCaller(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.declareJobs(r.addClient(0, "old", application()))
		if passed := r.revoke("old", adminclient.ChangeOptions{}); len(passed) != 3 ||
			!slices.Contains(passed, `the binding from "work" to the queue "jobs" with the key "" passes to you`) {
			t.Errorf("the revocation says %q", passed)
		}
		r.failJob(r.publisher(r.connect(0)))
	})
}
