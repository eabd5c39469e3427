//go:build full

package messages

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"weida/broker/client"
)

// A worker takes three messages and ends, while the settle of the first one is slow.
func TestTakenMessagesAreSettledAfterThePipeBreaks(t *testing.T) {
	worker, pipe, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	out := newSubOutput(t.Context(), pipe)
	out.pipe = pipe
	var settled []uint64
	settling, broken := make(chan struct{}, 4), make(chan struct{})
	loop := newSettleLoop(t.Context(), out.Writer, func(d *client.Delivery, _ context.Context) error {
		settling <- struct{}{}
		<-broken
		settled = append(settled, d.Offset)
		return nil
	}, nil)
	loop.size = out.size
	loop.awaitTaken = func(o output) error { return out.awaitTaken(o.end, true, out.overdue) }
	send := func(i int) error {
		return loop.take(&client.Delivery{Offset: uint64(i)}, func(w *bufio.Writer) error {
			return cmp.Or(lineOf(i)(w), w.Flush())
		})
	}
	for i := range 3 {
		if err := send(i); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(worker, make([]byte, 2)); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			<-settling
		}
	}
	worker.Close()
	if err := send(3); !errors.Is(err, errBrokenPipe) {
		t.Errorf("the fourth message is sent with %v", err)
	}
	close(broken)
	if err := loop.end(); !errors.Is(err, errBrokenPipe) || !slices.Equal(settled, []uint64{0, 1, 2}) {
		t.Errorf("settled %v, and ended with %v", settled, err)
	}
}

// Node.js gives its child a socket, and may close it as soon as it has the message.
func TestClosedSocketHasTakenOnlyWhatItHasRead(t *testing.T) {
	for name, c := range map[string]struct {
		written, read int
		want          error
	}{
		"all is read":      {100, 100, nil},
		"a byte is unread": {100, 99, errBrokenPipe},
		"a write waits":    {8 << 20, 1, errBrokenPipe},
	} {
		ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		parent, child := os.NewFile(uintptr(ends[0]), "parent"), os.NewFile(uintptr(ends[1]), "child")
		out := newSubOutput(t.Context(), child)
		out.pipe = child
		var reading sync.WaitGroup
		reading.Go(func() {
			if _, err := io.ReadFull(parent, make([]byte, c.read)); err != nil {
				t.Error(err)
			}
			parent.Close()
		})
		n, _ := out.write(make([]byte, c.written)) // the large one fails
		reading.Wait()
		if err := out.awaitTaken(int64(n), true, out.overdue); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		child.Close()
	}
}
