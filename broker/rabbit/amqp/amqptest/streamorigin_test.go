//go:build full

package amqptest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/connector/driver"
	"weida/broker/connector/rabbitmq"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
)

// guestDriver is the rabbitmq driver with the login guest.
type guestDriver struct {
	rabbitmq.Driver
	hidesID bool // as RabbitMQ does
}

type guestRemote struct {
	driver.Remote
	hidesID bool
}

func (d guestDriver) Parse(s driver.Spec) (driver.Remote, error) {
	remote, err := d.Driver.Parse(s)
	return guestRemote{remote, d.hidesID}, err
}

func (g guestRemote) OpenSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	o.Credentials.User, o.Credentials.Password = "guest", "guest"
	s, err := g.Remote.OpenSource(ctx, o)
	if g.hidesID && err == nil {
		return struct{ driver.Source }{s}, nil
	}
	return s, err
}

// A source has copied 50 messages. While its node is down, its origin is made anew and gets 100.
func TestSourceCopiesNothingFromANewOrigin(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		first    int // the body of the new origin's first message
		cut      uint64
		hidesID  bool
		restored uint64 // the end of the backup that the new origin is restored from
	}{
		"other messages, no id": {first: 1000, hidesID: true},
		"restored, too short":   {restored: 49},
		"restored":              {restored: 50, cut: 50},
		"equal messages":        {},
		"cut at the position":   {first: 1000, cut: 50},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			origin := start(t, 1, inprocess.AdminRole, inprocess.AdminPort)
			mirror := start(t, 1, func(c *broker.Config) { c.Drivers = []driver.Driver{guestDriver{hidesID: x.hidesID}} })
			from, to := origin.stream(50), mirror.stream(0)
			applySource := func(startAt string) {
				mirror.Change(control.Mutation{
					Verb: control.Apply, Kind: control.KindConnector, Name: "mirror", Connector: &control.ConnectorSpec{
						Protocol: "rabbitmq", Direction: "source", Address: "amqp://" + origin.addr(0), Queue: to,
						Evidence: "stored:flushed", Loss: "none", Policy: map[string]string{"queue": from, "startAt": startAt},
					},
				})
			}
			applySource("begin")
			mirror.Until("50 are copied", func() bool { return mirror.Live(to).In == 50 })
			mirror.Stop(0)

			backup := status.HistoryOrigin{UID: origin.Queue(from).Metadata.UID, End: x.restored}
			conn := origin.connect(0)
			origin.Check(errorOf(origin.channel(conn).QueueDelete(from, false, false, false)))
			origin.Check(errorOf(declareDurable(origin, conn, from, amqp091.Table{"x-queue-type": "stream"})))
			origin.publisher(conn).storeNumbers(from, x.first, x.first+100)
			origin.Check(errorOf(origin.Client().CutHistory(origin.Ctx, from, wire.Cursor{Offset: x.cut})))
			if x.restored > 0 {
				origin.Check(origin.Admin(0).SetHistoryOrigin(origin.Ctx, from, backup))
			}
			mirror.Start(0)
			if x.restored == 50 {
				mirror.Until("the source goes on by itself", func() bool { return mirror.Live(to).In == 100 })
				return
			}
			mirror.Until("the source reports or copies", func() bool {
				return strings.Contains(fmt.Sprint(mirror.Any().Registry().Connectors), "PositionLost") || mirror.Live(to).In > 50
			})
			if h, err := mirror.Client().History(mirror.Ctx, to, ""); err != nil || h.End != 50 {
				t.Fatalf("the mirror has %+v, %v", h, err)
			}
			if !x.hidesID {
				applySource("50")
				mirror.Until("the source goes on as the operator says", func() bool { return mirror.Live(to).In == 100 })
			}
		})
	}
}

// mirrorOf is a cluster with a source that reads a stream of another cluster.
type mirrorOf struct {
	rig
	origin   rig
	from, to string
}

// newMirror starts both clusters. The origin's stream has 50 messages.
func newMirror(t *testing.T) mirrorOf {
	t.Helper()
	origin := start(t, 1, inprocess.AdminRole, inprocess.AdminPort)
	mirror := start(t, 1, func(c *broker.Config) { c.Drivers = []driver.Driver{guestDriver{}} })
	return mirrorOf{mirror, origin, origin.stream(50), mirror.stream(0)}
}

func (m mirrorOf) applySource(startAt string) {
	m.Change(control.Mutation{
		Verb: control.Apply, Kind: control.KindConnector, Name: "mirror", Connector: &control.ConnectorSpec{
			Protocol: "rabbitmq", Direction: "source", Address: "amqp://" + m.origin.addr(0), Queue: m.to,
			Evidence: "stored:flushed", Loss: "none", Policy: map[string]string{"queue": m.from, "startAt": startAt},
		},
	})
}

func (m mirrorOf) reports(text string) bool {
	return strings.Contains(fmt.Sprint(m.Any().Registry().Connectors), text)
}

// replaceOrigin stops the mirror, and gives it a new origin with 100 messages and these earlier queues.
func (m mirrorOf) replaceOrigin(earlier ...status.HistoryOrigin) {
	m.Stop(0)
	o := m.origin
	conn := o.connect(0)
	o.Check(errorOf(o.channel(conn).QueueDelete(m.from, false, false, false)))
	o.Check(errorOf(declareDurable(o, conn, m.from, amqp091.Table{"x-queue-type": "stream"})))
	o.publisher(conn).storeNumbers(m.from, 0, 100)
	for _, origin := range earlier {
		o.Check(o.Admin(0).SetHistoryOrigin(o.Ctx, m.from, origin))
	}
	m.Start(0)
}

// A restored source has a startAt, and has stored nothing.
func TestStartAtCountsForOneOrigin(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]uint64{"new": 0, "restored, too short": 49, "restored": 50} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMirror(t)
			m.applySource("50")
			m.Until("the source is ready", func() bool {
				return m.Any().Registry().Connectors[0].Status.Phase == control.Ready
			})
			var earlier []status.HistoryOrigin
			if end > 0 {
				earlier = append(earlier, status.HistoryOrigin{UID: m.origin.Queue(m.from).Metadata.UID, End: end})
			}
			m.replaceOrigin(earlier...)
			if end == 50 {
				m.Until("the source goes on by itself", func() bool { return m.Live(m.to).In == 50 })
				return
			}
			m.Until("the source reports or copies", func() bool {
				return m.reports("created again") || m.Live(m.to).In > 0
			})
			if n := m.Live(m.to).In; n != 0 {
				t.Fatalf("the source has copied %d messages", n)
			}
			m.applySource("begin")
			m.Until("the source copies all", func() bool { return m.Live(m.to).In == 100 })
		})
	}
}

func TestSourceGoesOnAfterSeveralRestoresOfItsOrigin(t *testing.T) {
	t.Parallel()
	m := newMirror(t)
	m.applySource("begin")
	m.Until("50 are copied", func() bool { return m.Live(m.to).In == 50 })
	uid := m.origin.Queue(m.from).Metadata.UID
	m.replaceOrigin(status.HistoryOrigin{UID: uid, End: 50},
		status.HistoryOrigin{UID: uid + 1000, End: 60, Generation: 1},
		status.HistoryOrigin{UID: uid + 2000, End: 70, Generation: 2})
	m.Until("the source reports or copies", func() bool { return m.reports("PositionLost") || m.Live(m.to).In == 100 })
	if m.reports("PositionLost") {
		t.Errorf("the source has stopped: %v", m.Any().Registry().Connectors)
	}
}

// The origin has had 50 messages, and has cut them all.
func TestSourceCopiesNothingFromBeyondTheEnd(t *testing.T) {
	t.Parallel()
	origin := start(t, 1, inprocess.AdminRole)
	mirror := start(t, 1, func(c *broker.Config) { c.Drivers = []driver.Driver{guestDriver{}} })
	from, beyond, exact := origin.stream(50), mirror.stream(0), mirror.stream(0)
	origin.Check(errorOf(origin.Client().CutHistory(origin.Ctx, from, wire.Cursor{Offset: 50})))
	for to, startAt := range map[string]string{beyond: "51", exact: "50"} {
		mirror.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindConnector, Name: "from" + startAt, Connector: &control.ConnectorSpec{
				Protocol: "rabbitmq", Direction: "source", Address: "amqp://" + origin.addr(0), Queue: to,
				Evidence: "stored:flushed", Loss: "none", Policy: map[string]string{"queue": from, "startAt": startAt},
			},
		})
	}
	reports := func() bool {
		return strings.Contains(fmt.Sprint(mirror.Any().Registry().Connectors), "51, which is beyond the end")
	}
	mirror.Until("the source reports", reports)
	origin.publisher(origin.connect(0)).storeNumbers(from, 50, 60)
	mirror.Until("the other source copies", func() bool { return mirror.Live(exact).In == 10 })
	time.Sleep(2 * time.Second) // for a retry
	if n := mirror.Live(beyond).In; n != 0 || !reports() {
		t.Errorf("the source has copied %d messages: %v", n, mirror.Any().Registry().Connectors)
	}
}
