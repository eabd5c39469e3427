//go:build system

package interop

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"
	"github.com/google/go-cmp/cmp"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

func useAMQP(t *testing.T) amqpSystem {
	t.Helper()
	t.Parallel()
	return newAMQPSystem(useRabbitMQ(t))
}

func TestAMQPSourceUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useAMQP(t), source)
}

func TestAMQPSinkUnderKills(t *testing.T) {
	tier.Long(t)
	underKills(t, useAMQP(t), sink)
}

func TestAMQPMistakes(t *testing.T) {
	tier.Long(t)
	withMistakes(t, useAMQP(t))
}

func TestAMQPWithoutControlQuorum(t *testing.T) {
	tier.Long(t)
	withoutControlQuorum(t, useAMQP(t))
}

func TestAMQPManual(t *testing.T) {
	tier.Long(t)
	manualManifests(t, useAMQP(t), "AMQP 1.0 connector", "payments", "receipts")
}

// It is not parallel, because it measures rates.
func TestAMQPRoundTripAndRate(t *testing.T) {
	tier.Long(t)
	sys := newAMQPSystem(useRabbitMQ(t))
	roundTrip(t, sys)
	rateBesideBareClient(t, sys, source)
	rateBesideBareClient(t, sys, sink)
}

// declare creates a flow's queue in weida, and a RabbitMQ queue with arguments in JSON.
func (s amqpSystem) declare(f *flow, arguments string) {
	f.t.Helper()
	f.createQueue(f.spec.Queue, control.QueueSpec{})
	_, err := s.server.API(http.MethodPut, "queues/%2F/"+f.remote, `{"durable":true,"arguments":{`+arguments+`}}`)
	f.must(err)
}

// amqpRetries waits until a connector has failed for the reason, and has then tried n times more.
func amqpRetries(f *flow, reason driver.Reason, text string, n uint64) {
	f.t.Helper()
	first := f.degraded(reason).Activity
	if !strings.Contains(first.Message, text) {
		f.t.Fatalf("the message %q does not contain %q", first.Message, text)
	}
	f.within("the connector has tried again", func() error {
		s, err := f.state()
		if err == nil && s.Activity.Attempts < first.Attempts+n {
			err = fmt.Errorf("%+v", s.Activity)
		}
		return err
	})
}

// staysStopped waits until a source is refused with a text, and checks that it makes no attempt beyond so many.
func staysStopped(f *flow, text string, attempts uint64) {
	f.t.Helper()
	f.stopsWith(driver.Refused, text)
	time.Sleep(2 * time.Second) // long enough for four retries
	if a := f.degraded(driver.Refused).Activity; a.Attempts > attempts {
		f.t.Fatalf("the source has tried again: %+v", a)
	}
}

// The queue drops a message at its second return, so the test fails if a retry receives the message.
func TestAMQPDurableMessageWaitsForFlushedEvidence(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	f := newRig(t, 1).newFlow(sys, source)
	sys.declare(f, `"x-queue-type":"quorum","x-delivery-limit":1`)
	f.feed(numbered(0, 5))
	right := f.spec
	f.spec.Evidence, f.spec.Loss = "stored:written", "duplicates,power-cut"
	f.apply()
	staysStopped(f, "amqp:precondition-failed", 1)
	if moved := f.movedNow(); moved != 0 {
		t.Fatalf("%d durable messages were stored", moved)
	}
	f.spec = right
	f.apply()
	f.arrived(5)
}

func TestAMQPTransientMessageNeedsNoFlush(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	f := newRig(t, 1).newFlow(sys, source)
	sys.declare(f, `"x-queue-type":"classic"`)
	m := goamqp.NewMessage(numberedBody(0))
	m.Header = &goamqp.MessageHeader{Durable: false}
	f.step("send", func(ctx context.Context) error { return sys.send(ctx, f.remote, m) })
	f.spec.Evidence, f.spec.Loss = "stored:written", "duplicates,power-cut"
	f.apply()
	f.arrived(1)
}

func TestAMQPSourceRefusesStream(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	f := newRig(t, 1).newFlow(sys, source)
	sys.declare(f, `"x-queue-type":"stream"`)
	f.apply()
	f.within("the source has seen a message of the stream", func() error {
		f.feed(numbered(0, 1))
		s, err := f.state()
		if err == nil && !strings.Contains(s.Activity.Message, "protocol rabbitmq") {
			err = fmt.Errorf("%+v", s.Activity)
		}
		return err
	})
	if moved := f.movedNow(); moved != 0 {
		t.Errorf("%d messages of a stream were stored", moved)
	}
}

func TestAMQPSinkKeepsReleasedAndRejectedMessages(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	r := newRig(t, 1)

	unbound := r.newFlow(sys, sink)
	unbound.create(control.QueueSpec{})
	unbound.spec.Policy["target"] = "/exchanges/amq.direct/" + unbound.remote
	unbound.feed(numbered(0, 5))
	unbound.apply()
	amqpRetries(unbound, driver.Unroutable, "released", 1)
	if moved := unbound.movedNow(); moved != 0 {
		t.Fatalf("%d released messages were accepted", moved)
	}
	_, err := sys.server.API(http.MethodPost, "bindings/%2F/e/amq.direct/q/"+unbound.remote,
		fmt.Sprintf(`{"routing_key":%q}`, unbound.remote))
	r.must(err)
	unbound.arrived(5)

	full := r.newFlow(sys, sink)
	sys.declare(full, `"x-queue-type":"classic","x-max-length":3,"x-overflow":"reject-publish"`)
	full.spec.Loss += ",unfit" // a full queue must not make a message unfit
	full.feed(numbered(0, 5))
	full.apply()
	full.degraded(driver.Refused)
	y := newTally(5)
	r.step("read the full queue", func(ctx context.Context) error { return sys.Consume(ctx, full.remote, y.add) })
	r.must(y.incomplete())
}

// Messages go from RabbitMQ through weida to RabbitMQ. One is unfit for weida, and RabbitMQ dead-letters it.
func TestAMQPBodiesAndTypesSurviveOrAreUnfit(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	r := newRig(t, 1)
	in, dead := r.newFlow(sys, source), uniqueName("dead")
	r.must(sys.server.Declare(dead, "classic"))
	sys.declare(in, fmt.Sprintf(`"x-dead-letter-exchange":"","x-dead-letter-routing-key":%q`, dead))
	sys.bodiesAndTypes(in, dead)
}

// bodiesAndTypes passes messages through a source and back through a sink. The broker moves the unfit one to dead.
func (c amqpClient) bodiesAndTypes(in *flow, dead string) {
	r, t := in.rig, in.t
	in.spec.Loss += ",unfit"
	out := r.flowBetween(in.sys, sink, in.spec.Queue, uniqueName("back"))
	out.createRemote()

	when := time.UnixMilli(1_700_000_000_123)
	fit := []*goamqp.Message{
		{Value: "Zürich", Properties: &goamqp.MessageProperties{MessageID: uint64(1)}},
		{Data: [][]byte{[]byte("ab"), []byte("c")}, Properties: &goamqp.MessageProperties{MessageID: []byte{2}}},
		{
			Data: [][]byte{make([]byte, 300<<10)},
			Properties: &goamqp.MessageProperties{
				MessageID: goamqp.UUID{3}, CorrelationID: "c", CreationTime: &when, GroupID: new("g"), ReplyTo: new("r"),
			},
			ApplicationProperties: map[string]any{"Count": int32(-1), "at": when, "ok": true, "content-type": "own"},
		},
	}
	unfit := &goamqp.Message{Value: map[string]any{"a": "b"}}
	r.step("send", func(ctx context.Context) error { return c.send(ctx, in.remote, fit[0], unfit, fit[1], fit[2]) })
	in.apply()
	out.apply()

	expect := func(queue string, want ...*goamqp.Message) {
		r.step("read "+queue, func(ctx context.Context) error {
			return c.receive(ctx, queue, func(m *goamqp.Message) bool {
				content := func(m *goamqp.Message) []any { return []any{m.Data, m.Value, m.Properties, m.ApplicationProperties} }
				if diff := cmp.Diff(content(want[0]), content(m)); diff != "" {
					t.Errorf("in %s:\n%.2000s", queue, diff)
				}
				want = want[1:]
				return len(want) > 0
			})
		})
	}
	expect(out.remote, fit...)
	expect(dead, unfit)
}

func TestAMQPSinkRejectsTooLargeMessage(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	f := newRig(t, 1).newFlow(sys, sink)
	f.create(control.QueueSpec{})
	f.spec.Loss += ",unfit"
	file := filepath.Join(f.Dir, "large")
	f.must(os.WriteFile(file, make([]byte, rabbitBodyMax), 0o600))
	f.command("pub", f.spec.Queue, "--file", file)
	f.feed(numbered(0, 3))
	f.apply()
	f.arrived(3)
	f.within("one message is rejected", func() error {
		s, err := f.state()
		if err == nil && s.Activity.Rejected != 1 {
			err = fmt.Errorf("%+v", s.Activity)
		}
		return err
	})
}

// One message is nested too deeply, and one is too large. RabbitMQ dead-letters both.
func TestAMQPSourceRejectsWhatItCannotDecode(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	f, dead := newRig(t, 1).newFlow(sys, source), uniqueName("dead")
	f.must(sys.server.Declare(dead, "classic"))
	sys.declare(f, fmt.Sprintf(`"x-dead-letter-exchange":"","x-dead-letter-routing-key":%q`, dead))
	sys.rejectsUndecodable(f, dead)
}

// rejectsUndecodable gives a source two messages that it must not decode. The broker moves them to dead.
func (c amqpClient) rejectsUndecodable(f *flow, dead string) {
	deep := &goamqp.Message{Value: []any{}}
	for range 1000 {
		deep.Value = []any{deep.Value}
	}
	// Artemis fails to dead-letter a large message that has only a body.
	large := &goamqp.Message{Header: &goamqp.MessageHeader{Durable: true}, Data: [][]byte{make([]byte, 200<<10)}}
	unfit := []*goamqp.Message{deep, large}
	f.step("send", func(ctx context.Context) error { return c.send(ctx, f.remote, unfit...) })
	f.feed(numbered(0, 5))
	f.spec.Policy["maxMessageBytes"] = "100000"
	f.spec.Loss += ",unfit"
	f.apply()
	f.arrived(5)
	left := len(unfit)
	f.step("read the dead letters", func(ctx context.Context) error {
		return c.receive(ctx, dead, func(*goamqp.Message) bool { left--; return left > 0 })
	})
}

// The bodies are more than the source holds in memory, so it has to pause and resume its socket.
func TestAMQPSourceWithLargeBodies(t *testing.T) {
	tier.Long(t)
	sys := useAMQP(t)
	f := newRig(t, 1).newFlow(sys, source)
	sys.declare(f, `"x-queue-type":"classic"`)
	// The small messages earn credit for all the large ones.
	list := append(numbered(0, 5), slices.Repeat([]message{{Body: make([]byte, rabbitBodyMax-1000)}}, 160)...)
	f.feed(list)
	f.apply()
	f.within("all have moved", f.hasMoved(len(list)))
	if moved := f.movedNow(); moved != len(list) {
		t.Errorf("%d of %d messages have moved", moved, len(list))
	}
}
