package amqp

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// verdict names the kind of an error.
func verdict(err error) driver.Reason {
	var (
		unfit *driver.UnfitError
		known *driver.Error
	)
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &unfit):
		return "unfit"
	case errors.As(err, &known):
		return known.Reason
	}
	return "unexplained"
}

func openSink(t *testing.T, policy map[string]string) (driver.Sink, *mockLink) {
	b := startBroker(t, new(mockBroker))
	s, err := b.remote(false, policy).OpenSink(deadline(t), options())
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s, await(t, b.links)
}

func send(t *testing.T, s driver.Sink, body string) <-chan error {
	done := make(chan error, 1)
	must(t, s.Send(deadline(t), driver.Sent{Message: driver.Message{Body: []byte(body)}}, func(err error) { done <- err }))
	return done
}

// All messages are sent before the first outcome, and the outcomes come in reverse order.
func TestOnlyAcceptedIsSuccess(t *testing.T) {
	t.Parallel()
	rejected := func(name goamqp.ErrCond) []byte { return composite(codeRejected, condition(name, "why\x1b")) }
	cases := []struct {
		outcome []byte
		want    driver.Reason
	}{
		{composite(codeAccepted), "ok"},
		{composite(codeReleased), driver.Unroutable},
		{composite(codeModified, yes, yes), driver.Refused},
		{composite(codeRejected), driver.Refused},
		{rejected(goamqp.ErrCondResourceLimitExceeded), driver.Refused},
		{rejected(goamqp.ErrCondPreconditionFailed), driver.Refused},
		{rejected(goamqp.ErrCondUnauthorizedAccess), driver.PermissionMissing},
		{rejected(goamqp.ErrCondDecodeError), "unfit"},
		{composite(codeRejected, condition("failed", "AMQ119002: target address q does not exist")), driver.NotFound},
		{composite(codeRejected, condition("failed", "Interceptor rejected message")), driver.Refused},
		{null, driver.Refused},
	}
	s, l := openSink(t, nil)
	var results []<-chan error
	for i := range cases {
		results = append(results, send(t, s, fmt.Sprint(i)))
		if m := l.next(t, codeTransfer).payload; string(m.GetData()) != fmt.Sprint(i) || !m.Header.Durable {
			t.Fatalf("transfer %d is %q with the header %+v", i, m.GetData(), m.Header)
		}
	}
	for i := len(cases) - 1; i >= 0; i-- {
		l.settle(i, cases[i].outcome)
	}
	for i, c := range cases {
		if err := await(t, results[i]); verdict(err) != c.want || strings.Contains(fmt.Sprint(err), "\x1b") {
			t.Errorf("outcome %d gives %s (%v), want %s", i, verdict(err), err, c.want)
		}
	}
}

func TestSinkGoesOnAfterTooLargeMessage(t *testing.T) {
	t.Parallel()
	s, l := openSink(t, map[string]string{"durable": "false"})
	if err := await(t, send(t, s, strings.Repeat("x", mockMessageMax))); verdict(err) != "unfit" {
		t.Fatalf("a message above the limit gives %v", err)
	}
	done := send(t, s, "small")
	if m := l.next(t, codeTransfer).payload; string(m.GetData()) != "small" || m.Header.Durable {
		t.Fatalf("the transfer is %q with the header %+v", m.GetData(), m.Header)
	}
	l.settle(0, composite(codeAccepted))
	must(t, await(t, done))
}

func TestSinkReportsLostConnection(t *testing.T) {
	t.Parallel()
	s, l := openSink(t, nil)
	prober, _ := s.(driver.Prober)
	if g, err := prober.Probe(t.Context()); err != nil || g.Evidence != wire.Accepted() {
		t.Fatalf("the probe gives %+v, %v", g, err)
	}
	done := send(t, s, "m")
	must(t, l.conn.Close())
	if err := await(t, done); verdict(err) != driver.Unreachable {
		t.Errorf("the message gives %v", err)
	}
	if _, err := prober.Probe(t.Context()); verdict(err) != driver.Unreachable {
		t.Errorf("the probe gives %v", err)
	}
}

// receiver calls Receive until it fails.
func receiver(t *testing.T, s driver.Source) (<-chan driver.Received, <-chan error) {
	messages, failed, ctx := make(chan driver.Received, 1000), make(chan error, 1), deadline(t)
	go func() {
		for {
			batch, err := s.Receive(ctx)
			if err != nil {
				failed <- err
				return
			}
			for _, m := range batch {
				messages <- m
			}
		}
	}()
	return messages, failed
}

// granted returns how many deliveries a flow frame allows since the attach.
func granted(f frame) int {
	count, _ := f.fields[5].(uint32)
	credit, _ := f.fields[6].(uint32)
	return int(count + credit)
}

func TestSourceSettlesWhenToldWithinWindow(t *testing.T) {
	t.Parallel()
	b, o := startBroker(t, new(mockBroker)), options()
	s, err := b.remote(true, nil).OpenSource(deadline(t), o)
	must(t, err)
	defer func() { must(t, s.Close()) }()
	l := await(t, b.links)
	messages, _ := receiver(t, s)
	var list []driver.Received
	for len(list) < o.Window {
		limit := granted(l.next(t, codeFlow))
		if limit > o.Window {
			t.Fatalf("the credit allows %d unsettled messages", limit)
		}
		for l.sent < limit {
			l.deliver(t, goamqp.NewMessage([]byte("m")))
			list = append(list, await(t, messages))
		}
	}
	rejecter, _ := s.(driver.Rejecter)
	must(t, s.Acknowledge(deadline(t), list[1:2]))
	must(t, rejecter.Reject(deadline(t), list[0], errors.New("unfit \xff")))
	first, second := l.next(t, codeDisposition).fields, l.next(t, codeDisposition).fields
	_, accepted := first[4].(*goamqp.StateAccepted)
	_, rejected := second[4].(*goamqp.StateRejected)
	if first[1] != uint32(1) || !accepted || second[1] != uint32(0) || !rejected {
		t.Errorf("the dispositions are %v and %v", first, second)
	}
	must(t, s.Acknowledge(deadline(t), list[2:]))
	for granted(l.next(t, codeFlow)) < o.Window+o.Window/2 {
		t.Log("waiting for the credit of the settled messages")
	}
}

func TestDurableMessageNeedsFlushedEvidence(t *testing.T) {
	t.Parallel()
	durable := &goamqp.Message{Header: &goamqp.MessageHeader{Durable: true}, Data: [][]byte{[]byte("durable")}}
	for _, weak := range []wire.Evidence{wire.Stored(wire.Written), wire.Replicated(3, wire.Written)} {
		b, o := startBroker(t, new(mockBroker)), options()
		r := b.remote(true, nil)
		o.Evidence = weak
		s, err := r.OpenSource(deadline(t), o)
		must(t, err)
		l := await(t, b.links)
		messages, failed := receiver(t, s)
		l.next(t, codeFlow)
		l.deliver(t, goamqp.NewMessage([]byte("transient")))
		first := await(t, messages)
		l.next(t, codeFlow)
		l.deliver(t, durable)
		select {
		case err := <-failed:
			t.Fatalf("the source failed before the earlier message was settled: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
		must(t, s.Acknowledge(deadline(t), []driver.Received{first}))
		err = await(t, failed)
		if e, ok := errors.AsType[*driver.Error](err); !ok || e.Reason != driver.Refused || !e.Final ||
			!strings.Contains(err.Error(), "precondition-failed") {
			t.Fatalf("%v: a durable message gives %v", weak, err)
		}
		must(t, s.Close())
		for f := range l.frames {
			if f.code == codeDisposition && f.fields[1] != uint32(0) {
				t.Errorf("the durable message was settled: %v", f.fields)
			}
		}
		if _, err := r.OpenSource(deadline(t), o); verdict(err) != driver.Refused || b.connections.Load() != 1 {
			t.Errorf("a retry gives %v after %d connections", err, b.connections.Load())
		}

		s, err = r.OpenSource(deadline(t), options())
		must(t, err)
		l = await(t, b.links)
		messages, _ = receiver(t, s)
		l.next(t, codeFlow)
		l.deliver(t, durable)
		if m := await(t, messages); string(m.Body) != "durable" || m.Unfit != nil {
			t.Errorf("with flushed evidence, the source gives %+v", m)
		}
		must(t, s.Close())
	}
}

func TestCreditIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	b, o := startBroker(t, new(mockBroker)), options()
	o.Window = 1000
	opened, err := b.remote(true, nil).OpenSource(deadline(t), o)
	must(t, err)
	defer func() { must(t, opened.Close()) }()
	s, _ := opened.(*source)
	s.size = prefetchBytes / 4
	must(t, s.issueCredit())
	if n := granted(await(t, b.links).next(t, codeFlow)); n != 4 {
		t.Errorf("the credit is %d messages", n)
	}
}
