//go:build full

package amqptest

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
)

func TestUnsupportedMethodsAreRefusedWithTheReason(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.Check(r.channel(r.connect(0)).Flow(true))
		c := r.openRaw(0, frame.ConnectionTuneOk{})
		c.write(methodFrames(1, &frame.ChannelFlow{}))
		c.wantClose(frame.NotImplemented, "prefetch")
	})
}

func TestServerProperties(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		conn := start(t, 1).connect(0)
		offered, _ := conn.Properties["capabilities"].(amqp091.Table)
		if conn.Properties["product"] != "weida" || offered["publisher_confirms"] != true ||
			offered["consumer_priorities"] != true {
			t.Errorf("the properties are %v", conn.Properties)
		}
	})
}

func TestAnotherProtocolIsAnsweredWithTheHeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		for _, header := range []string{
			"AMQP\x00\x01\x00\x00", "GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\x00\x00\x00\x00\x00",
		} {
			c := r.dialRaw(0)
			c.write([]byte(header))
			if got, err := io.ReadAll(c.socket); err != nil || string(got) != frame.ProtocolHeader {
				t.Errorf("%q: got %q, %v", header, got, err)
			}
		}
	})
}

// badInput is input that closes the connection.
type badInput struct {
	frames []byte
	code   frame.Code
	part   string // of the reply text
}

func TestBadHandshakes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		header, none := []byte(frame.ProtocolHeader), frame.ConnectionTuneOk{}
		startOk := func(mechanism, response string) []byte {
			return slices.Concat(header, methodFrames(0, &frame.ConnectionStartOk{Mechanism: mechanism, Response: response}))
		}
		for _, bad := range []badInput{
			{slices.Concat(header, []byte("\x01\x00\x00\x00\x01\x00\x00")), frame.FrameError, "limit is 20480"},
			{slices.Concat(header, methodFrames(1, &frame.ChannelOpen{})), frame.UnexpectedFrame, "connection.start-ok"},
			{slices.Concat(header, methodFrames(0, &frame.ConnectionOpen{})), frame.CommandInvalid, "connection.start-ok"},
			{startOk("EXTERNAL", ""), frame.AccessRefused, "use PLAIN"},
			{startOk("PLAIN", "guest"), frame.AccessRefused, "mechanism PLAIN"},
			{startOk("PLAIN", "other\x00guest\x00guest"), frame.AccessRefused, "as another"},
			{loginFrames("guest", "other", none, "/"), frame.AccessRefused, "tokens"},
			{loginFrames("guest", "guest", frame.ConnectionTuneOk{FrameMax: 4095}, "/"), frame.NotAllowed, "frame_max"},
			{loginFrames("guest", "guest", frame.ConnectionTuneOk{FrameMax: 1 << 20}, "/"), frame.NotAllowed, "frame_max"},
			{loginFrames("guest", "guest", frame.ConnectionTuneOk{ChannelMax: 2048}, "/"), frame.NotAllowed, "channel_max"},
			{loginFrames("guest", "guest", none, "a\nb"), frame.NotAllowed, "control characters"},
			{loginFrames("guest", "guest", none, strings.Repeat("v", 129)), frame.NotAllowed, "129 bytes"},
		} {
			c := r.dialRaw(0)
			c.write(bad.frames)
			c.wantClose(bad.code, bad.part)
		}
	})
}

func badFrames() []badInput {
	publish := methodFrames(1, &frame.BasicPublish{RoutingKey: "none"})
	deep := frame.Value{}
	for range frame.MaxNesting {
		deep = frame.Array(deep)
	}
	var unfinished []byte
	for channel := uint16(2); channel < 7; channel++ {
		unfinished = append(unfinished, methodFrames(channel, &frame.ChannelOpen{}, &frame.BasicPublish{})...)
		unfinished = frame.AppendHeader(unfinished, channel, amqp.BodyMax, nil)
	}
	return []badInput{
		{frame.AppendBody(nil, 1, make([]byte, 5000), frame.MaxSize), frame.FrameError, "limit is 4096"},
		{[]byte("\x08\x00\x01\x00\x00\x00\x00\xce"), frame.FrameError, "heartbeat"},
		{[]byte("\x01\x00\x01\x00\x00\x00\x04\x00\x63\x00\x01\xce"), frame.NotImplemented, "class 99"},
		{methodFrames(1, &frame.ChannelOpen{}), frame.ChannelErrorCode, "open already"},
		{methodFrames(2, &frame.BasicQos{}), frame.ChannelErrorCode, "not open"},
		{methodFrames(11, &frame.ChannelOpen{}), frame.NotAllowed, "limit of 10"},
		{methodFrames(0, &frame.BasicQos{}), frame.CommandInvalid, "basic.qos"},
		{methodFrames(1, &frame.BasicDeliver{}), frame.CommandInvalid, "basic.deliver"},
		{methodFrames(1, &frame.QueueDeclare{Arguments: frame.Table{{Value: deep}}}), frame.SyntaxError, "nested"},
		{frame.AppendHeader(nil, 1, 1, nil), frame.UnexpectedFrame, "basic.publish"},
		{slices.Concat(publish, publish), frame.UnexpectedFrame, "end of a message"},
		{frame.AppendBody(slices.Clone(publish), 1, []byte("a"), 4096), frame.UnexpectedFrame, "content header"},
		{
			frame.AppendBody(frame.AppendHeader(slices.Clone(publish), 1, 1, nil), 1, []byte("ab"), 4096),
			frame.FrameError, "longer",
		},
		{unfinished, frame.ResourceError, "unfinished"},
	}
}

var smallLimits = frame.ConnectionTuneOk{ChannelMax: 10, FrameMax: frame.MinSize}

func TestBadFramesCloseTheConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		for _, bad := range badFrames() {
			c := r.openRaw(0, smallLimits)
			c.write(bad.frames)
			c.wantClose(bad.code, bad.part)
			_, _ = c.socket.Write(methodFrames(0, &frame.ConnectionCloseOk{})) // the server may not have waited
			c.awaitEnd()
		}
	})
}

func TestLargeBodyClosesOnlyItsChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := start(t, 1).openRaw(0, smallLimits)
		c.write(frame.AppendHeader(methodFrames(1, &frame.BasicPublish{}), 1, 1<<63, nil),
			frame.AppendBody(nil, 1, make([]byte, 10_000), frame.MinSize))
		m := awaitMethod[*frame.ChannelClose](c)
		if m.ReplyCode != frame.PreconditionFailed || m.Cause.String() != "basic.publish" {
			t.Errorf("got %+v", m)
		}
		// Both sides close the channel at the same time, and its number is free again.
		c.write(methodFrames(1, &frame.ChannelClose{}, &frame.ChannelCloseOk{}, &frame.ChannelOpen{}))
		awaitMethod[*frame.ChannelCloseOk](c)
		awaitMethod[*frame.ChannelOpenOk](c)
	})
}

func TestSilentClientGetsHeartbeatsAndIsClosed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.Until("a heartbeat comes before the close", func() bool { // on a stalled machine, both are due at once
			c := r.dialRaw(0)
			c.write(loginFrames("guest", "guest", frame.ConnectionTuneOk{Heartbeat: 1}, "/"))
			got, err := io.ReadAll(c.socket)
			if err != nil || !bytes.Contains(got, []byte("no heartbeat for 2s")) {
				t.Fatalf("got %q, %v", got, err)
			}
			return bytes.Contains(got, frame.AppendHeartbeat(nil))
		})
	})
}

func TestStoppingNodeClosesItsConnections(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		open, pending := r.openRaw(0, smallLimits), r.dialRaw(0)
		pending.write([]byte(frame.ProtocolHeader))
		awaitMethod[*frame.ConnectionStart](pending)
		r.Stop(0) // neither client answers
		open.wantClose(frame.ConnectionForced, "stopping")
		pending.awaitEnd()
	})
}

// FuzzConnection sends a node any bytes, with or without a login before them. The node must answer with valid frames,
// report no internal error, and close the socket after the client has.
func FuzzConnection(f *testing.F) {
	const queue = "fuzzed"
	message := methodFrames(1, &frame.ConfirmSelect{}, &frame.BasicPublish{RoutingKey: queue})
	message = frame.AppendHeader(message, 1, 1, nil)
	f.Add(true, slices.Concat(frame.AppendBody(message, 1, []byte("a"), frame.MinSize), methodFrames(1,
		&frame.QueueDeclare{Queue: queue, Passive: true}, &frame.BasicGet{Queue: queue}, &frame.BasicQos{PrefetchCount: 1},
		&frame.BasicConsume{Queue: queue}, &frame.BasicAck{DeliveryTag: 1}, &frame.ChannelClose{})))
	f.Add(false, loginFrames("nobody", "secret", smallLimits, "/")[len(frame.ProtocolHeader):])
	for _, bad := range badFrames() {
		f.Add(true, bad.frames)
	}
	var login []byte
	f.Fuzz(func(t *testing.T, loggedIn bool, input []byte) {
		r := start(t, 1)
		if login == nil {
			r.MakeQueue(queue, control.QueueSpec{})
			r.addClient(0, "fuzzer", control.ClientSpec{Publish: []string{queue}, Consume: []string{queue}})
			login = append(loginFrames("fuzzer", tokenOf("fuzzer"), smallLimits, "/"), methodFrames(1, &frame.ChannelOpen{})...)
		}
		c, first := r.dialRaw(0), []byte(frame.ProtocolHeader)
		if loggedIn {
			first = login
		}
		go func() { // the node may close before it has read everything
			_, _ = c.socket.Write(slices.Concat(first, input))
			_ = c.socket.CloseWrite()
		}()
		c.checkOutput()
	})
}

// checkOutput reads until the socket ends.
func (c *rawClient) checkOutput() {
	for {
		f, err := c.in.Next()
		if _, malformed := errors.AsType[*frame.Error](err); malformed || errors.Is(err, os.ErrDeadlineExceeded) {
			c.rig.T.Fatal(err)
		}
		if err != nil {
			return
		}
		if f.Type == frame.TypeMethod {
			m, err := frame.ParseMethod(f.Payload)
			c.rig.Check(err)
			if closed, ok := m.(*frame.ConnectionClose); ok && closed.ReplyCode == frame.InternalError {
				c.rig.T.Fatal(closed.ReplyText)
			}
		}
	}
}

// A client that reads nothing holds up no other connection of its own identity, although they share a producer and a
// stream. Its messages then reach it in the small frames that it asked for.
func TestClientThatDoesNotReadDelaysNobody(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		const messages, size = 12, 1 << 20 // more than the sockets buffer
		stuck, other := unique("stuck"), unique("other")
		r.MakeQueue(stuck, control.QueueSpec{})
		r.MakeQueue(other, control.QueueSpec{})
		c := r.openRaw(0, smallLimits)
		c.in.SetLimit(frame.MinSize - frame.Overhead) // the reader allows for the overhead
		c.write(methodFrames(1, &frame.BasicConsume{Queue: stuck}))
		awaitMethod[*frame.BasicConsumeOk](c)

		ch := r.channel(r.connect(0))
		deliveries, err := ch.Consume(other, "", true, false, false, false, nil)
		r.Check(err)
		for range messages {
			r.Check(ch.Publish("", stuck, false, false, amqp091.Publishing{Body: make([]byte, size)}))
			r.Check(ch.Publish("", other, false, false, amqp091.Publishing{}))
			receive(r, deliveries)
		}
		for got := 0; got < messages*size; {
			f, err := c.in.Next()
			if r.Check(err); f.Type == frame.TypeBody {
				got += len(f.Payload)
			}
		}
	})
}

func TestRemovedNodeClosesItsConnections(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 4)
		c := r.openRaw(3, smallLimits)
		r.Change(control.Mutation{Verb: control.NodeDrain, Kind: control.KindNode, Name: "n4"})
		r.Until("the node is removed", func() bool {
			result, err := r.Mutate(control.Mutation{Verb: control.NodeRemove, Kind: control.KindNode, Name: "n4"})
			return err == nil && result.Err == nil
		})
		c.wantClose(frame.ConnectionForced, "stopping")
	})
}
