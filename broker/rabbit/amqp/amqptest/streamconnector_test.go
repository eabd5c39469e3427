//go:build full

package amqptest

import (
	"context"
	"errors"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/broker/connector/rabbitmq"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
)

// These tests point the rabbitmq connector at the listener. Its driver dials loopback, so they run in real time.

// source opens a source that has stored the offsets below stored.
func (r rig) source(queue, startAt string, stored uint64) driver.Source {
	r.T.Helper()
	remote, err := rabbitmq.Driver{}.Parse(driver.Spec{
		Source: true, Address: "amqp://" + r.addr(0), Policy: map[string]string{"queue": queue, "startAt": startAt},
	})
	r.Check(err)
	s, err := remote.OpenSource(r.Ctx, driver.Options{
		Window: 1, Credentials: driver.Credentials{User: "guest", Password: "guest"},
		Stored: func(context.Context, string) (driver.Progress, error) {
			return driver.Progress{Complete: stored, Highest: stored}, nil
		},
	})
	r.Check(err)
	r.T.Cleanup(func() { s.Close() })
	return s
}

// wantImport receives and acknowledges one message.
func (r rig) wantImport(s driver.Source, body int, position uint64) driver.Received {
	r.T.Helper()
	got, err := s.Receive(r.Ctx)
	if r.Check(err); string(got[0].Body) != strconv.Itoa(body) || got[0].Position != position {
		r.T.Fatalf("got message %s at position %d, want %d at %d", got[0].Body, got[0].Position, body, position)
	}
	r.Check(s.Acknowledge(r.Ctx, got))
	return got[0]
}

func (r rig) wantStop(s driver.Source, reason driver.Reason, part string) {
	r.T.Helper()
	_, err := s.Receive(r.Ctx)
	e, ok := errors.AsType[*driver.Error](err)
	if !ok || e.Reason != reason || !strings.Contains(e.Err.Error()+e.Advice, part) {
		r.T.Fatalf("got %v, want %v with %q", err, reason, part)
	}
}

func TestConnectorReadsAStreamByOffset(t *testing.T) {
	t.Parallel()
	r := start(t, 1, inprocess.AdminRole)
	q := r.stream(6)
	s := r.source(q, "begin", 0)
	if g := s.Guarantee(); len(g.Losses) > 0 {
		t.Fatalf("the guarantee is %+v", g)
	}
	r.wantImport(s, 0, 1)
	r.wantImport(s, 1, 2)
	r.wantImport(r.source(q, "begin", 3), 2, 3)
	want := r.wantImport(r.source(q, "4", 0), 4, 5)

	r.Check(errorOf(r.Client().CutHistory(r.Ctx, q, wire.Cursor{Offset: 4})))
	r.wantStop(r.source(q, "begin", 3), driver.PositionLost, `startAt to "4"`)
	for _, s := range []driver.Source{r.source(q, "4", 3), r.source(q, "begin", 4), r.source(q, "begin", 0)} {
		if got := r.wantImport(s, 4, 5); !reflect.DeepEqual(got.Headers, want.Headers) {
			t.Errorf("after a cut, the headers are %v, want %v", got.Headers, want.Headers)
		}
	}
}

func TestConnectorWaitsOnlyAtAnEmptiedStream(t *testing.T) {
	t.Parallel()
	r := start(t, 1, inprocess.AdminRole)
	emptied, short := r.stream(2), r.stream(1)
	r.Check(errorOf(r.Client().CutHistory(r.Ctx, emptied, wire.Cursor{Offset: 2})))
	s, ended := r.source(emptied, "begin", 2), make(chan error, 1)
	go func() { ended <- errorOf(s.Receive(r.Ctx)) }()
	time.Sleep(time.Second) // so that this source has checked its stream when the next one gives up
	r.wantStop(r.source(short, "begin", 2), driver.PositionLost, "does not deliver offset 1")
	r.store(emptied, []byte("2"))
	r.Check(receive(r, ended))
}

func TestConnectorConsumesOnlyWorkQueues(t *testing.T) {
	t.Parallel()
	r := start(t, 1)
	r.stream(0) // waits for the cluster version
	for _, spec := range []control.QueueSpec{{}, {History: control.HistoryLimits{Bytes: 1 << 20}}} {
		q := r.backlog(spec, 2)
		for n := range 2 { // the first source has removed its message
			s := r.source(q, "begin", 0)
			r.wantImport(s, n, 0)
			r.Check(s.Close())
		}
		s, conn := r.source(q, "begin", 0), r.connect(0)
		r.Check(errorOf(r.channel(conn).QueueDelete(q, false, false, false)))
		r.Check(errorOf(declareDurable(r, conn, q, amqp091.Table{"x-queue-type": "stream"})))
		r.wantStop(s, driver.Refused, "x-priority")
	}
}
