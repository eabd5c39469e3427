package amqptest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/admin/status"
	"weida/internal/connectors/rabbitmq"
	"weida/internal/testbed/inprocess"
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
