package amqp

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/wire/amqp/frame"
)

// Channel 1 has two bodies that pause, each with a method behind it. The first goes on, and the second breaks off.
func TestPausedChannelKeepsItsOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		w := &writer{
			socket: server, frameMax: frame.MinSize, broken: func() { server.Close() }, ending: func() bool { return false },
		}
		one, two := &outlet{number: 1}, &outlet{number: 2}
		var sources []*io.PipeWriter
		var results []error
		for range 2 {
			body, source := io.Pipe()
			sources = append(sources, source)
			written := func(err error) { results = append(results, err) }
			w.sendContent(one, content{method: &frame.BasicDeliver{}, stream: body, size: 1, written: written})
			w.send(one, &frame.BasicQosOk{}, false)
		}
		w.send(two, &frame.BasicQosOk{}, false)
		time.AfterFunc(2*pauseAfter, func() {
			if w.hasRoom(one) || !w.hasRoom(two) {
				t.Error("the paused channel takes deliveries, or the other one does not")
			}
			_, _ = sources[0].Write([]byte("a")) // the output shows it
			time.Sleep(2 * pauseAfter)
			sources[1].CloseWithError(io.ErrNoProgress)
		})
		start := frame.AppendHeader(frame.AppendMethod(nil, 1, &frame.BasicDeliver{}), 1, 1, nil)
		want := slices.Concat(start, frame.AppendMethod(nil, 2, &frame.BasicQosOk{}),
			frame.AppendBody(nil, 1, []byte("a"), frame.MinSize), frame.AppendMethod(nil, 1, &frame.BasicQosOk{}), start)
		if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %x, %v; want %x", got, err, want)
		}
		if w.flush(); len(results) != 2 || results[0] != nil || !errors.Is(results[1], io.ErrNoProgress) {
			t.Errorf("the bodies have ended with %v", results)
		}
		if w.bytes.Load() != 0 || w.replies.Load() != 0 {
			t.Errorf("the writer still counts %d bytes, and %d of replies", w.bytes.Load(), w.replies.Load())
		}
	})
}
