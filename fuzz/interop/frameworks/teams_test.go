//go:build system

package frameworks

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/wait"
)

// team is a client with a virtual host of its own. It uses the first node.
type team struct {
	t    *testing.T
	api  *adminclient.Client
	name string
	spec control.ClientSpec
	url  string
}

func newTeam(t *testing.T, c *testbed.Cluster) *team {
	name, token := "team-"+strings.ToLower(rand.Text()[:8]), rand.Text()
	own := []string{name + "/*"}
	m := &team{t: t, api: c.Nodes[0].API, name: name, spec: control.ClientSpec{
		Publish: own, Consume: own, Admin: own,
		Exchanges: control.ExchangePermissions{Publish: own, Consume: own, Admin: own},
		Tokens:    []control.Token{{Name: "test", Hash: control.HashToken(token)}},
	}}
	m.url = amqpURL(url.UserPassword(name, token), c.Nodes[0].AMQP) + name
	m.limit(control.ClientLimits{})
	return m
}

func (m *team) await(what string, check func() error) {
	m.t.Helper()
	if err := wait.Poll(bounded(m.t), 100*time.Millisecond, check); err != nil {
		m.t.Fatalf("waiting until %s: %v", what, err)
	}
}

func (m *team) apply(manifest *adminclient.Manifest) {
	m.t.Helper()
	m.await("the manifest is applied", func() error {
		_, err := m.api.Apply(m.t.Context(), manifest, adminclient.ChangeOptions{})
		return err
	})
}

func (m *team) limit(limits control.ClientLimits) {
	m.spec.Limits = &limits
	m.apply(adminclient.NewManifest(control.KindClient, m.name, m.spec))
}

func (m *team) quota(spec control.QuotaSpec) {
	spec.Match = m.name + "/*"
	m.apply(adminclient.NewManifest(control.KindQuota, m.name, spec))
}

func (m *team) pause(queue string) {
	_, err := m.api.Pause(m.t.Context(), m.name+"/"+queue, 0)
	must(m.t, err)
}

func (m *team) resume(queue string) {
	_, err := m.api.Resume(m.t.Context(), m.name+"/"+queue)
	must(m.t, err)
}

// awaitUse waits until the team's use meets a condition, and returns it.
func (m *team) awaitUse(what string, holds func(status.ClientUse) bool) (use status.ClientUse) {
	m.t.Helper()
	m.await(what, func() error {
		list, err := m.api.ClientUses(m.t.Context(), m.name)
		if err != nil || len(list.Items) == 0 || !holds(list.Items[0]) {
			return errors.Join(err, fmt.Errorf("the use is %+v", list))
		}
		use = list.Items[0]
		return nil
	})
	return use
}

// awaitFullQuota waits until the node holds a publisher, or the team's quota has refused a message.
func (m *team) awaitFullQuota() {
	m.t.Helper()
	m.await("a publisher meets the quota", func() error {
		s, err := m.api.Status(m.t.Context())
		if err == nil && s.Counters.QuotaHeld == 0 && s.Counters.QuotaRefusals[m.name] == 0 {
			err = errors.New("nobody is held or refused")
		}
		return err
	})
}

// occupy opens a connection with one queue, one exchange, one binding and one consumer.
func (m *team) occupy() *amqp091.Connection {
	conn, err := amqp091.Dial(m.url)
	must(m.t, err)
	m.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(m.t, err)
	_, err = ch.QueueDeclare("taken", true, false, false, false, nil)
	must(m.t, errors.Join(err, ch.ExchangeDeclare("taken", "direct", true, false, false, false, nil),
		ch.QueueBind("taken", "", "taken", false, nil)))
	_, err = ch.Consume("taken", "", true, false, false, false, nil)
	must(m.t, err)
	return conn
}

// TestTeams lets applications meet each limit of their client and of their quota. They must handle every message that
// they have sent without an error, and go on when there is room.
func TestTeams(t *testing.T) {
	tier.Long(t)
	c := launchWeida(t)
	for _, a := range []struct {
		traffic
		queue string
	}{
		{traffic{"celery", python("teams_celery.py", "ROLE=traffic")}, "celery"},
		{traffic{"spring", java("spring", "PlainTraffic")}, "boot.traffic"},
		{traffic{"spring with confirms", java("spring", "BootTraffic")}, "boot.traffic"},
	} {
		t.Run(a.name+"/limits", func(t *testing.T) { meetLimits(newTeam(t, c), a.traffic, a.queue) })
		t.Run(a.name+"/counts", func(t *testing.T) { meetCounts(newTeam(t, c), a.traffic) })
	}
	t.Run("celery/chains", func(t *testing.T) { drainChains(newTeam(t, c), 1000, 256<<10, false) })
	t.Run("celery/producer that exits", func(t *testing.T) { drainChains(newTeam(t, c), 30, 8<<10, true) })
	t.Run("celery/burst under a rate", func(t *testing.T) { sendBurst(newTeam(t, c)) })
	t.Run("aio-pika/results at a full quota", func(t *testing.T) { turnJobsIntoResults(newTeam(t, c)) })
}

func (m *team) launch(a traffic) *sender {
	s := &sender{name: a.name, program: launch(m.t, a.command, m.url)}
	s.logOnFailure(m.t)
	return s
}

// flows fails the test unless the application sends and handles fresh messages, and has handled all earlier ones.
func (m *team) flows(s *sender, when string) {
	m.t.Helper()
	awaitTraffic(m.t, []*sender{s}, recovery, when)
	must(m.t, s.failure)
}

func meetLimits(m *team, a traffic, queue string) {
	m.limit(control.ClientLimits{Connections: 1})
	taken := m.occupy()
	s := m.launch(a)
	m.awaitUse("connections are refused", func(u status.ClientUse) bool { return u.RefusedConnections > 3 })
	m.limit(control.ClientLimits{Consumers: 1})
	m.awaitUse("consumers are refused", func(u status.ClientUse) bool { return u.RefusedConsumers > 1 })
	m.limit(control.ClientLimits{Consumers: 10})
	must(m.t, taken.Close())
	m.flows(s, "after the limits of connections and consumers")
	meetRates(m, s)
	meetQuota(m, s, queue)
}

func meetRates(m *team, s *sender) {
	failed := s.count(m.t).failed
	for _, limits := range []control.ClientLimits{{MessagesPerSecond: 3}, {BytesPerSecond: 100}} {
		before := m.awaitUse("the use is known", func(status.ClientUse) bool { return true })
		m.limit(limits)
		m.awaitUse("it is slowed", func(u status.ClientUse) bool { return u.SlowedSeconds > before.SlowedSeconds+3 })
		m.limit(control.ClientLimits{Consumers: 10})
		m.flows(s, fmt.Sprintf("after the rate %+v", limits))
	}
	if n := s.count(m.t); n.failed != failed || n.repeated > 0 {
		m.t.Errorf("the rates made %d sends fail, and %d messages were handled again", n.failed-failed, n.repeated)
	}
}

// meetQuota pauses the application's queue until its quota is full. The quota stays.
func meetQuota(m *team, s *sender, queue string) {
	m.quota(control.QuotaSpec{Bytes: 4 << 10})
	m.pause(queue)
	m.awaitFullQuota()
	time.Sleep(3 * time.Second) // a held publisher gets connection.blocked
	m.resume(queue)
	m.flows(s, "after the quota of bytes")
}

// meetCounts starts an application that has no room for its queue. Celery waits. Spring Boot fails to start, as it does
// at RabbitMQ's limit of queues, and is started again.
func meetCounts(m *team, a traffic) {
	m.occupy()
	m.quota(control.QuotaSpec{Queues: 1, Exchanges: 1, Bindings: 1})
	s, waits := m.launch(a), a.name == "celery"
	m.await("the application reports the quota", func() error {
		out := s.read(m.t, "stdout") + s.read(m.t, "stderr")
		if !strings.Contains(out, "the quota") || (!waits && !strings.Contains(out, "Application run failed")) {
			return errors.New("its output does not say so")
		}
		return nil
	})
	time.Sleep(10 * time.Second) // Celery's worker starts, and tries several times
	if sent := s.count(m.t).sent; len(sent) > 0 {
		m.t.Fatalf("the messages %v were sent without a queue", sent)
	}
	m.quota(control.QuotaSpec{Queues: 20, Bindings: 20})
	if !waits {
		s = m.launch(a)
	}
	m.flows(s, "after the quota of queues")
}

// drainChains fills a quota with chained tasks before a worker starts. Each task but the last publishes another. With
// exits, the producer has ended by then, and a part of its tasks is on debt.
func drainChains(m *team, chains int, bytes uint64, exits bool) {
	m.quota(control.QuotaSpec{Bytes: bytes})
	producer := m.launch(traffic{"producer", python("teams_celery.py", "ROLE=chains", fmt.Sprint("CHAINS=", chains))})
	if exits {
		<-producer.exited
	} else {
		m.awaitFullQuota()
	}
	time.Sleep(2 * time.Second) // the producer gets connection.blocked
	worker := m.launch(traffic{"worker", python("teams_celery.py", "ROLE=worker")})
	m.await("every chain has ended", func() error {
		all := producer.count(m.t)
		all.handled = worker.count(m.t).handled
		return all.check(chains)
	})
}
