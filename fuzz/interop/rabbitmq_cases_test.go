//go:build system

package interop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// rabbitCase is a flow with access to RabbitMQ's management API.
type rabbitCase struct {
	*flow
	server *rabbitServer
}

func (r *rig) newRabbitCase(server *rabbitServer, queueType string, d direction) rabbitCase {
	c := rabbitCase{r.newFlow(rabbitQueues{server, queueType}, d), server}
	r.createQueue(c.spec.Queue, control.QueueSpec{})
	return c
}

func (c rabbitCase) api(method, path, body string) {
	c.t.Helper()
	_, err := c.server.API(method, path, body)
	c.must(err)
}

func (c rabbitCase) declare(arguments string) {
	c.t.Helper()
	c.api(http.MethodPut, "queues/%2F/"+c.remote, `{"durable":true,"arguments":`+arguments+`}`)
}

// viaExchange makes the sink publish to a new direct exchange.
func (c rabbitCase) viaExchange() {
	c.api(http.MethodPut, "exchanges/%2F/"+c.remote, `{"type":"direct","durable":true}`)
	delete(c.spec.Policy, "queue")
	c.spec.Policy["exchange"], c.spec.Policy["routingKey"] = c.remote, "k"
	c.spec.Evidence, c.spec.Loss = "accepted", "duplicates,restart"
}

func (c rabbitCase) bind() {
	c.api(http.MethodPost, "bindings/%2F/e/"+c.remote+"/q/"+c.remote, `{"routing_key":"k"}`)
}

// stopsWith waits until the connector is Degraded with a message that contains text, and returns the message.
func (c rabbitCase) stopsWith(text string) (message string) {
	c.t.Helper()
	c.within(c.name+" stops with "+text, func() error {
		s, err := c.state()
		message = s.Activity.Message
		if err == nil && (s.Activity.Phase != control.Degraded || !strings.Contains(message, text)) {
			err = fmt.Errorf("%+v", s.Activity)
		}
		return err
	})
	return message
}

func (c rabbitCase) hasMovedExactly(n int) {
	c.t.Helper()
	if moved := c.movedNow(); moved != n {
		c.t.Errorf("%s has moved %d messages, want %d", c.name, moved, n)
	}
}

func TestRabbitMQEvidenceFound(t *testing.T) {
	tier.Long(t)
	server, r := useRabbitMQ(t), newRig(t, 1)
	for _, want := range []struct {
		queueType, arguments string
		management           bool
		evidence, basis      string
	}{
		{"classic", `,"x-max-length":5`, true, "stored:written", "drops confirmed messages by max-length"},
		{"quorum", "", true, "stored:flushed", "quorum queue with 1 member"},
		{"stream", "", true, "stored:written", "stream with 1 member"},
		{"classic", "", false, "accepted", "classic queue that may not be durable; set policy.managementURL"},
		{"quorum", "", false, "stored:flushed", "members are unknown"},
		{"stream", "", false, "stored:written", "members are unknown"},
	} {
		c := r.newRabbitCase(server, want.queueType, sink)
		c.declare(`{"x-queue-type":"` + want.queueType + `"` + want.arguments + `}`)
		c.spec.Evidence, c.spec.Loss = "accepted", "duplicates,restart"
		if !want.management {
			delete(c.spec.Policy, "managementURL")
		}
		c.apply()
		r.within("the connector shows its evidence", func() error {
			s, err := c.state()
			if a := s.Activity; err == nil && (a.Evidence != want.evidence || !strings.Contains(a.Basis, want.basis)) {
				err = fmt.Errorf("got %+v, want %+v", a, want)
			}
			return err
		})
	}
}

func TestRabbitMQSinkKeepsWhatIsNotConfirmed(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	start := func(t *testing.T) rabbitCase { return newRig(t, 1).newRabbitCase(server, "classic", sink) }

	t.Run("returned", func(t *testing.T) {
		c := start(t)
		c.createRemote()
		c.viaExchange()
		c.feed(numbered(0, 50))
		c.apply()
		c.degraded(driver.Unroutable)
		c.hasMovedExactly(0)
		c.bind()
		c.arrived(50)
	})
	t.Run("nacked", func(t *testing.T) {
		c := start(t)
		c.declare(`{"x-max-length":5,"x-overflow":"reject-publish"}`)
		c.spec.Policy["window"] = "1"
		c.feed(numbered(0, 8))
		c.apply()
		c.stopsWith("basic.nack")
		c.within("five messages have moved", c.hasMoved(5))
		c.hasMovedExactly(5)
		y := newTally(8)
		c.step("read", func(ctx context.Context) error {
			return c.sys.Consume(ctx, c.remote, y.add) // the limit does not count unacknowledged messages
		})
		c.must(y.incomplete())
	})
	t.Run("too large", func(t *testing.T) {
		c := start(t)
		c.createRemote()
		c.feed(append(append(numbered(0, 5), message{Body: make([]byte, rabbitBodyMax+1)}), numbered(5, 10)...))
		c.apply()
		c.stopsWith("max_message_size")
		c.spec.Loss += ",unfit"
		c.apply()
		c.arrived(10)
	})
	t.Run("key without a binding", func(t *testing.T) {
		c := start(t)
		c.createRemote()
		c.viaExchange()
		c.bind()
		c.spec.Policy["routeByKey"], c.spec.Loss = "true", c.spec.Loss+",unfit"
		c.feed(append(append(numbered(0, 5), message{Body: []byte("x"), Key: "other"}), numbered(5, 10)...))
		c.apply()
		c.arrived(10)
		c.hasMovedExactly(10)
	})
	t.Run("alarm", func(t *testing.T) {
		c := start(t)
		c.createRemote()
		alarm := func(limit string) {
			_, err := server.Control("set_disk_free_limit", limit)
			c.must(err)
		}
		alarm("1000000GB")
		endAlarm := sync.OnceFunc(func() { alarm("50MB") })
		defer endAlarm()
		c.feed(numbered(0, 10))
		c.apply()
		c.stopsWith("blocked")
		c.hasMovedExactly(0)
		endAlarm()
		c.arrived(10)
	})
}

func TestRabbitMQSourceAfterItsQueueIsDeleted(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	c := newRig(t, 1).newRabbitCase(server, "quorum", source)
	c.createRemote()
	c.feed(numbered(0, 5))
	c.apply()
	c.arrived(5)
	c.api(http.MethodDelete, "queues/%2F/"+c.remote, "")
	c.degraded(driver.NotFound)
	c.createRemote()
	c.feed(numbered(5, 10))
	c.arrived(10)
}

func TestRabbitMQSourceDeadLettersAnUnfitMessage(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	c := newRig(t, 1).newRabbitCase(server, "quorum", source)
	dead := uniqueName("dead")
	c.must(server.Declare(dead, "quorum"))
	c.declare(`{"x-queue-type":"quorum","x-dead-letter-exchange":"","x-dead-letter-routing-key":"` + dead + `"}`)
	unfit := message{Body: []byte("unfit"), Headers: tooManyHeaders()}
	c.feed(append(append(numbered(0, 5), unfit), numbered(5, 10)...))
	c.apply()
	c.stopsWith("header")
	c.spec.Loss += ",unfit"
	c.apply()
	c.arrived(10)
	c.remote = dead
	if got := c.firstRemote(); !bytes.Equal(got.Body, unfit.Body) {
		t.Errorf("the dead letter is %q", got.Body)
	}
}

// Headers above RabbitMQ's frame_max of 128 KiB would close the sink's connection at each attempt.
func TestRabbitMQSinkRejectsHeadersAboveAFrame(t *testing.T) {
	tier.Long(t)
	c := newRig(t, 1).newRabbitCase(useRabbitMQ(t), "classic", sink)
	c.createRemote()
	withTrace := func(size int) message {
		return message{Body: []byte("job"), Headers: map[string]string{"trace": strings.Repeat("x", size)}}
	}
	c.spec.Loss += ",unfit"
	c.feed([]message{withTrace(128 << 10), withTrace(127 << 10)})
	c.apply()
	if got := c.firstRemote(); len(got.Headers["trace"]) != 127<<10 {
		t.Errorf("the first message has a trace of %d bytes", len(got.Headers["trace"]))
	}
}

func TestRabbitMQStreamSourceSkipsOnlyTheUnfitMessage(t *testing.T) {
	tier.Long(t)
	c := newRig(t, 1).newRabbitCase(useRabbitMQ(t), "stream", source)
	c.createRemote()
	unfit := message{Body: []byte("unfit"), Headers: tooManyHeaders()}
	c.feed(slices.Insert(numbered(0, 10), 3, unfit))
	c.apply()
	c.stopsWith("offset 3 of stream")
	c.stopsWith(`set policy.startAt to "4"`)
	c.spec.Policy["startAt"] = "4"
	c.apply()
	c.arrived(10)
}

func TestRabbitMQStreamSourceNoticesANewStream(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	c := newRig(t, 1).newRabbitCase(server, "stream", source)
	c.createRemote()
	c.feed(numbered(0, 5))
	c.apply()
	c.arrived(5)
	c.api(http.MethodDelete, "queues/%2F/"+c.remote, "")
	c.degraded(driver.NotFound)
	c.createRemote()
	c.feed(numbered(100, 120))
	c.degraded(driver.PositionLost)
	c.hasMovedExactly(5)
}

func TestRabbitMQStreamSourceNoticesRetention(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	c := newRig(t, 1).newRabbitCase(server, "stream", source)
	c.declare(`{"x-queue-type":"stream","x-max-length-bytes":20000,"x-stream-max-segment-size-bytes":5000}`)
	c.feed(numbered(0, 5))
	c.apply()
	c.arrived(5)
	c.must(c.Nodes[0].Stop())
	fed := 5
	c.within("retention has removed unread messages", func() error {
		c.feed(numbered(fed, fed+30))
		fed += 30
		if first, err := strconv.Atoi(string(c.firstRemote().Body[:7])); err != nil || first <= 5 {
			return fmt.Errorf("the oldest message is number %d", first)
		}
		return nil
	})
	c.must(c.Start(c.Nodes[0]))
	advice := regexp.MustCompile(`startAt to "(\d+)"`).FindStringSubmatch(c.stopsWith("retention"))
	c.hasMovedExactly(5)
	if advice == nil {
		t.Fatal("the message names no offset")
	}
	first, err := strconv.Atoi(string(c.firstRemote().Body[:7])) // not the offset: RabbitMQ's own entries have some too
	c.must(err)
	c.spec.Policy["startAt"] = advice[1]
	c.apply()
	var got, want []string
	for _, m := range append(numbered(0, 5), numbered(first, fed)...) {
		want = append(want, string(m.Body[:7]))
	}
	var next uint64
	c.within("the rest has moved", func() error {
		err := c.peek(c.spec.Queue, &next, func(m message) { got = append(got, string(m.Body[:7])) })
		if err == nil && !slices.Contains(got, want[len(want)-1]) {
			err = fmt.Errorf("the queue has %v", got)
		}
		return c.explain(err)
	})
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A restored source has such a startAt if its stream was created again.
func TestRabbitMQStreamSourceStopsBeyondTheEnd(t *testing.T) {
	tier.Long(t)
	c := newRig(t, 1).newRabbitCase(useRabbitMQ(t), "stream", source)
	c.createRemote()
	c.feed(numbered(0, 5))
	c.spec.Policy["startAt"] = "6"
	c.apply()
	c.stopsWith("beyond the end of the stream")
	c.feed(numbered(5, 10))
	time.Sleep(3 * time.Second) // for a retry
	c.stopsWith("beyond the end of the stream")
	c.hasMovedExactly(0)

	c.spec.Policy["startAt"] = "10"
	c.apply()
	time.Sleep(3 * time.Second) // for the check of the start
	c.feed(numbered(10, 13))
	c.within("the new messages have moved", c.hasMoved(3))
	c.hasMovedExactly(3)
}

// The bodies are more than the source holds in memory, so it has to pause and resume its socket.
func TestRabbitMQSourceWithLargeBodies(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	c := newRig(t, 1).newRabbitCase(server, "classic", source)
	c.createRemote()
	list := slices.Repeat([]message{{Body: make([]byte, rabbitBodyMax)}}, 160)
	c.feed(list)
	c.apply()
	c.within("all have moved", c.hasMoved(len(list)))
	c.hasMovedExactly(len(list))
}

func TestRabbitMQPermissionsAndTLS(t *testing.T) {
	tier.Long(t)
	server, r := useRabbitMQ(t), newRig(t, 1)
	amqpCertificates(r)
	addr := amqpSystem{server: server}.restartWithTLS(r)
	secure := func(d direction) rabbitCase {
		c := r.newRabbitCase(server, "quorum", d)
		c.spec.Address, c.spec.Policy["caFile"] = "amqps://"+addr, "credentials/ca.pem"
		delete(c.spec.Policy, "managementURL")
		c.createRemote()
		c.feed(numbered(0, 3))
		return c
	}

	c := secure(sink)
	delete(c.spec.Policy, "user")
	delete(c.spec.Policy, "passwordFile")
	c.spec.Policy["certFile"], c.spec.Policy["keyFile"] = "credentials/"+user+".pem", "credentials/"+user+".key"
	c.apply()
	c.arrived(3)

	c = secure(source)
	delete(c.spec.Policy, "caFile")
	c.apply()
	c.stopsWith("policy.caFile")

	c = secure(source)
	c.spec.Address += "/missing"
	c.apply()
	c.degraded(driver.NotFound)

	writer := uniqueName("writer")
	c.api(http.MethodPut, "users/"+writer, `{"password":"`+password+`","tags":""}`)
	c.api(http.MethodPut, "permissions/%2F/"+writer, `{"configure":"","write":".*","read":""}`)
	c = secure(source)
	c.spec.Policy["user"] = writer
	c.apply()
	c.degraded(driver.PermissionMissing)

	c = secure(sink)
	c.spec.Policy["user"] = writer
	c.apply()
	c.degraded(evidenceOverstated)
	c.spec.Evidence, c.spec.Loss = "accepted", "duplicates,restart"
	c.apply()
	c.arrived(3)
}

// The client library ends the connection at such headers. The queue drops a message at its third return, so the test
// fails if each retry receives the messages.
func TestRabbitMQSourceStopsAtUndecodableHeaders(t *testing.T) {
	tier.Long(t)
	server := useRabbitMQ(t)
	deep := amqp091.Table{}
	for range 40 {
		deep = amqp091.Table{"in": deep}
	}
	c := newRig(t, 1).newRabbitCase(server, "quorum", source)
	c.declare(`{"x-queue-type":"quorum","x-delivery-limit":2}`)
	c.feed(numbered(0, 5))
	c.step("publish", func(ctx context.Context) error {
		return rabbitQueues{server: server}.channel(ctx, func(ch *amqp091.Channel) error {
			if err := ch.Confirm(false); err != nil {
				return err
			}
			confirm, err := ch.PublishWithDeferredConfirm("", c.remote, true, false, amqp091.Publishing{Headers: deep})
			if err == nil && !confirm.Wait() {
				err = errors.New("the message was not confirmed")
			}
			return err
		})
	})
	c.feed(numbered(5, 10))
	c.apply()
	staysStopped(c.flow, "nested more than 32 deep", 2)

	c.spec.Policy["window"] = "1"
	c.apply()
	c.within("the earlier messages have moved", func() error {
		var next uint64
		y := newTally(5)
		return errors.Join(c.peek(c.spec.Queue, &next, func(m message) { y.add(m) }), y.incomplete())
	})
	c.stopsWith("nested more than 32 deep")
	c.within("RabbitMQ has the other six messages", func() error {
		answer, err := server.API(http.MethodGet, "queues/%2F/"+c.remote, "")
		if err == nil && !bytes.Contains(answer, []byte(`"messages_ready":6,`)) {
			err = fmt.Errorf("the queue is %s", answer)
		}
		return err
	})
}

// RabbitMQ ends the connection of a consumer that acknowledges nothing for too long. The queue drops a message at its
// second return, so the test fails if a source consumes again while weida's queue is full.
func TestRabbitMQSourcesSpareTheDeliveryLimit(t *testing.T) {
	tier.Long(t)
	server, r := useRabbitMQ(t), newRig(t, 1)
	var cases []rabbitCase
	for _, sys := range []system{rabbitQueues{server, "quorum"}, newAMQPSystem(server)} {
		c := rabbitCase{r.newFlow(sys, source), server}
		r.createQueue(c.spec.Queue, control.QueueSpec{Limits: control.QueueLimits{Messages: 5}})
		c.declare(`{"x-queue-type":"quorum","x-delivery-limit":1}`)
		c.feed(numbered(0, 20))
		c.apply()
		amqpRetries(c.flow, "QueueFull", "", 1)
		cases = append(cases, c)
	}
	for range 2 {
		cases[0].api(http.MethodDelete, "connections/username/"+rabbitUser, "")
		for _, c := range cases {
			amqpRetries(c.flow, "QueueFull", "", 2)
		}
	}
	for _, c := range cases {
		r.applyQueue(c.spec.Queue, control.QueueSpec{})
	}
	for _, c := range cases {
		c.arrived(20)
	}
}
