//go:build system

package clients

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/driver"
	"weida/fuzz/testbed/tier"
)

// team is a client with a queue and a quota, which all have its name.
type team struct {
	*cluster
	t    *testing.T
	name string
}

// TestTeams lets each client meet every limit and the quota of bytes. A publish either fails with the cause or is
// stored once, and the client goes on when there is room.
func TestTeams(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := startCluster(t, 1)
	newTeam := func(t *testing.T, name string) *team {
		t.Parallel()
		c.weida(t, "client", "add", name, "--publish", name, "--consume", name)
		c.create(t, name, control.QueueSpec{})
		return &team{c, t, name}
	}
	for _, form := range driver.Forms {
		t.Run(string(form), func(t *testing.T) { newTeam(t, string(form)).overHTTP(driver.Start(t, form)) })
	}
	t.Run("go", func(t *testing.T) { newTeam(t, "go").overQUIC() })
}

// limit replaces the team's limits with the one of a flag, or with none.
func (m *team) limit(flag ...string) {
	m.weida(m.t, "client", "limit", m.name, "--none")
	if len(flag) > 0 {
		m.weida(m.t, append([]string{"client", "limit", m.name}, flag...)...)
	}
}

func (m *team) awaitUse(holds func(status.ClientUse) bool) {
	m.t.Helper()
	await(m.t, func() error {
		list, err := m.api.ClientUses(m.t.Context(), m.name)
		if err != nil || len(list.Items) == 0 || !holds(list.Items[0]) {
			return errors.Join(err, fmt.Errorf("the use is %+v", list))
		}
		return nil
	})
}

// fillQuota sets a quota, and publishes until that fails. It returns how many messages were stored.
func (m *team) fillQuota(publish func() error) (stored uint64) {
	_, err := m.api.Apply(m.t.Context(), adminclient.NewManifest(control.KindQuota, m.name,
		control.QuotaSpec{Match: m.name, Bytes: 20_000}), adminclient.ChangeOptions{})
	must(m.t, err)
	for err = publish(); err == nil && stored < 10_000; err = publish() {
		stored++
	}
	if !strings.Contains(fmt.Sprint(err), fmt.Sprintf("quota %q is full", m.name)) {
		m.t.Fatalf("after %d messages, a publish got %v", stored, err)
	}
	return stored
}

func (m *team) awaitAccepted(n uint64) {
	m.t.Helper()
	if l := m.awaitLive(m.t, m.name, func(l status.Live) bool { return l.Accepted >= n && l.Present() == 0 }); l.In != n {
		m.t.Fatalf("%d messages were published, and the queue has %+v", n, l)
	}
}

func (m *team) overHTTP(d *driver.Driver) {
	t := m.t
	c, r := d.Open(filepath.Join(m.dir, m.name), driver.Options{})
	must(t, r.Err())
	accept := func(driver.Job) driver.Verdict { return driver.Accept }
	stop := func(w *driver.Worker) {
		w.Stop()
		must(t, next(t, w.Result).Err())
	}
	body := text(strings.Repeat("x", 1000))

	m.limit("--consumers", "1")
	first := c.Work(m.name, driver.Options{Concurrency: 1}, accept)
	m.awaitUse(func(u status.ClientUse) bool { return u.Consumers == 1 })
	second := c.Work(m.name, driver.Options{Concurrency: 1}, accept)
	m.awaitUse(func(u status.ClientUse) bool { return u.RefusedConsumers > 1 })
	stop(first)
	must(t, c.Publish(m.name, body, patient).Err())
	m.awaitAccepted(1)

	m.limit("--connections", "1")
	m.awaitUse(func(u status.ClientUse) bool { return u.Connections == 1 })
	waiting := make(chan driver.Result, 1)
	go func() { waiting <- c.Publish(m.name, body, patient) }()
	m.awaitUse(func(u status.ClientUse) bool { return u.RefusedConnections > 1 })
	stop(second)
	must(t, next(t, waiting).Err())

	// Each batch takes ten seconds' allowance, so the next publish is refused at first.
	batch := make([]driver.Message, 40)
	for i := range batch {
		batch[i] = body
	}
	for _, limit := range [][]string{{"--messages-per-second", "4"}, {"--bytes-per-second", "4000"}} {
		m.limit(limit...)
		began := time.Now()
		must(t, c.PublishBatch(m.name, batch, patient).Err())
		must(t, c.Publish(m.name, body, patient).Err())
		if took := time.Since(began); took < 9*time.Second {
			t.Errorf("with %v, 41 messages took %v", limit, took)
		}
	}
	m.limit()

	publish := func() error { return c.Publish(m.name, body, patient).Err() }
	stored := m.fillQuota(publish)
	last := c.Work(m.name, driver.Options{}, accept)
	await(t, publish)
	m.awaitAccepted(2 + 2*41 + stored + 1)
	stop(last)
	must(t, c.Close().Err())
}

func (m *team) overQUIC() {
	t, ctx, path := m.t, m.t.Context(), filepath.Join(m.dir, m.name, "context.yaml")
	file, err := client.ReadContext(path)
	must(t, err)
	o, err := file.Options(path)
	must(t, err)
	consume := func() (c *client.Client, err error) {
		if c, err = client.Dial(ctx, o); err != nil {
			return nil, err
		}
		if _, err = c.Consumer(ctx, m.name, client.ConsumerOptions{}); err != nil {
			c.Close()
		}
		return c, err
	}
	var c *client.Client
	for _, field := range []string{"connections", "consumers"} {
		m.limit("--"+field, "1")
		first, err := consume()
		must(t, err)
		if _, err := consume(); !strings.Contains(fmt.Sprint(err), "spec.limits."+field) {
			t.Fatalf("beyond the limit of %s: %v", field, err)
		}
		first.Close()
		await(t, func() (err error) { c, err = consume(); return err })
		c.Close()
		m.awaitUse(func(u status.ClientUse) bool { return u.Connections == 0 })
	}

	c, err = client.Dial(ctx, o)
	must(t, err)
	defer c.Close()
	p, err := c.Producer(ctx, m.name, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
	must(t, err)
	publish := func() error {
		res, err := p.Publish(ctx, client.Message{Bytes: make([]byte, 1000)})
		if err == nil && res.Outcome != client.OK {
			return res.Err
		}
		return err
	}
	for _, limit := range [][]string{{"--messages-per-second", "10"}, {"--bytes-per-second", "10000"}} {
		m.limit(limit...)
		began := time.Now()
		for range 40 {
			must(t, publish())
		}
		if took := time.Since(began); took < 2*time.Second {
			t.Errorf("with %v, 40 messages took %v", limit, took)
		}
	}
	m.limit()

	stored := m.fillQuota(publish)
	working, stop := context.WithCancel(ctx)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() {
		if err := c.Work(working, m.name, func(context.Context, client.Job) error { return nil }); working.Err() == nil {
			t.Errorf("the worker has ended with %v", err)
		}
	})
	await(t, publish)
	m.awaitAccepted(2*40 + stored + 1)
}
