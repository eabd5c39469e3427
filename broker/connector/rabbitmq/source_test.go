package rabbitmq

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
)

// serveUntilChannel opens a connection without heartbeats and one channel, and then answers nothing.
func serveUntilChannel(conn net.Conn) {
	method := func(channel, class, id byte, arguments ...byte) {
		size := binary.BigEndian.AppendUint32(nil, uint32(4+len(arguments)))
		_, _ = conn.Write(slices.Concat([]byte{1, 0, channel}, size, []byte{0, class, 0, id}, arguments, []byte{0xce}))
	}
	request := func() { // the client's error ends the test
		var header [7]byte
		_, _ = io.ReadFull(conn, header[:])
		_, _ = io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(header[3:]))+1)
	}
	_, _ = io.CopyN(io.Discard, conn, 8)
	method(0, 10, 10, []byte("\x00\x09\x00\x00\x00\x00\x00\x00\x00\x05PLAIN\x00\x00\x00\x00")...) // connection.start
	request()
	method(0, 10, 30, make([]byte, 8)...) // connection.tune
	request()
	request()
	method(0, 10, 41, 0) // connection.open-ok
	request()
	method(1, 20, 11, 0, 0, 0, 0) // channel.open-ok
	_, _ = io.Copy(io.Discard, conn)
}

// silentConsumer has a channel of serveUntilChannel.
func silentConsumer(t *testing.T) *consumer {
	t.Helper()
	near, far := net.Pipe()
	go serveUntilChannel(far)
	conn := &connection{socket: newPausableConn(near)}
	conn.alive, conn.fail = context.WithCancelCause(t.Context())
	context.AfterFunc(conn.alive, func() { _ = conn.socket.Close() })
	var err error
	conn.Connection, err = amqp.Open(conn.socket, amqp.Config{SASL: []amqp.Authentication{new(amqp.PlainAuth)}})
	if err != nil {
		t.Fatal(err)
	}
	c := &consumer{remote: &remote{queue: "q"}, conn: conn, inbox: newInbox(conn.socket), ahead: map[uint64]bool{}}
	if c.ch, err = conn.Channel(); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestGapInAWeidaStreamStopsTheSourceAfterTheEarlierMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &streamSource{consumer: silentConsumer(t), acknowledged: make(chan struct{}, 1)}
		s.conn.Properties = amqp.Table{"product": "weida"}
		for i, offset := range []int64{0, 1, 5} {
			d := &amqp.Delivery{DeliveryTag: uint64(i + 1), Headers: amqp.Table{offsetName: offset}}
			s.inbox.put(receivedFromStream(d, "s"))
		}
		before, err := s.Receive(t.Context())
		if len(before) != 2 || err != nil {
			t.Fatalf("got %v and %v, want two messages", before, err)
		}
		stopped := make(chan error, 1)
		go func() {
			_, err := s.Receive(t.Context())
			stopped <- err
		}()
		synctest.Wait()
		if err := s.Acknowledge(t.Context(), before); err != nil {
			t.Fatal(err)
		}
		err = <-stopped
		e, ok := errors.AsType[*driver.Error](err)
		if !ok || e.Reason != driver.PositionLost || !strings.Contains(e.Advice, `startAt to "5"`) {
			t.Errorf("got %v", err)
		}
	})
}

func TestSourceReportsAQueueThatStartsNoConsumer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &queueSource{consumer: silentConsumer(t)}
		_, err := s.Receive(t.Context())
		if e, ok := errors.AsType[*driver.Error](err); !ok || !strings.Contains(e.Advice, "has a leader") {
			t.Errorf("got %v", err)
		}
	})
}
