package channel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/wire"
)

// pipe is one end of a stream in memory. It has no buffer.
type pipe struct{ in, out net.Conn }

func newPipes() (client, node pipe) {
	client.in, node.out = net.Pipe()
	node.in, client.out = net.Pipe()
	return client, node
}

func (p pipe) Read(b []byte) (int, error)         { return p.in.Read(b) }
func (p pipe) Write(b []byte) (int, error)        { return p.out.Write(b) }
func (p pipe) Close() error                       { return p.out.Close() }
func (p pipe) CancelRead(quic.StreamErrorCode)    { _ = p.in.Close() }  // never fails
func (p pipe) CancelWrite(quic.StreamErrorCode)   { _ = p.out.Close() } // never fails
func (p pipe) SetReadDeadline(t time.Time) error  { return p.in.SetDeadline(t) }
func (p pipe) SetWriteDeadline(t time.Time) error { return p.out.SetDeadline(t) }
func (p pipe) Context() context.Context           { return context.Background() }
func (p pipe) SetDeadline(t time.Time) error {
	return errors.Join(p.SetReadDeadline(t), p.SetWriteDeadline(t))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// pair is a client's Mux and a node's, connected. The node's handlers run until the test finishes them.
type pair struct {
	t            *testing.T
	client, node *Mux
	accepted     chan served
	cut          func() // breaks the stream
}

type served struct {
	*Channel
	finish func()
}

// withPair runs f in a synctest bubble. The node allows so many channels, and so many bytes for larger windows.
func withPair(t *testing.T, channels, budget uint64, f func(*testing.T, *pair)) {
	synctest.Test(t, func(t *testing.T) {
		here, there := newPipes()
		ctx, cancel := context.WithCancel(t.Context())
		p := &pair{t: t, accepted: make(chan served), client: New(here, Options{Windows: NewBudget(1 << 30)})}
		p.cut = func() { there.CancelRead(0); there.CancelWrite(0) }
		p.node = New(there, Options{Windows: NewBudget(budget), Channels: channels, Noop: func() {}, Serve: func(c *Channel) {
			serving, finish := context.WithCancel(ctx)
			p.accepted <- served{c, finish}
			<-serving.Done()
		}})
		var running sync.WaitGroup
		running.Go(func() { _ = p.client.Run(wire.NewReader(here)) }) // the channels report the error
		r := wire.NewReader(there)
		if first := must(r.Next()); first.Type() != wire.TypeOpenChannels {
			t.Fatalf("the stream starts with %v", first.Type())
		}
		running.Go(func() { _ = p.node.Run(r) })
		f(t, p)
		cancel()
		p.cut()
		running.Wait()
		if left := p.node.o.Windows.left; left != budget {
			t.Errorf("%d of %d bytes are back in the budget", left, budget)
		}
	})
}

func (p *pair) open() (*Channel, served) { return must(p.client.Open(p.t.Context())), <-p.accepted }

func pattern(n, seed int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i*seed + i>>8)
	}
	return b
}

// Each channel delivers its own bytes in order, at sizes around those of a frame and a window.
func TestChannelsKeepTheirBytesApart(t *testing.T) {
	withPair(t, 8, 64<<20, func(t *testing.T, p *pair) {
		var all sync.WaitGroup
		for i, n := range []int{0, 1, wire.ChannelDataMax - 1, wire.ChannelDataMax, wire.ChannelDataMax + 1, 2 * WindowMax} {
			here, there := p.open()
			sent := pattern(n, i+1)
			all.Go(func() { must(io.Copy(there, there)); there.finish() })
			all.Go(func() { must(must(here.Write(sent)), here.Close()) })
			all.Go(func() {
				if got, err := io.ReadAll(here); err != nil || !bytes.Equal(got, sent) {
					t.Errorf("%d of %d bytes came back, %v", len(got), n, err)
				}
			})
		}
		all.Wait()
	})
}

// A channel that is not read takes one window, and delays no other. Its window grows only within the budget.
func TestUnreadChannelIsBounded(t *testing.T) {
	windows := map[uint64]int{0: wire.ChannelWindowMin, 1 << 20: 2 * wire.ChannelWindowMin, 1 << 30: WindowMax}
	for budget, most := range windows {
		withPair(t, 2, budget, func(t *testing.T, p *pair) {
			slow, slowThere := p.open()
			const read = 4 << 20
			written := make(chan int, 1)
			go func() {
				n, _ := slow.Write(make([]byte, 2*read)) // ends with the deadline
				written <- n
			}()
			must(io.CopyN(io.Discard, slowThere, read))
			synctest.Wait()
			if slow.TryAppend(func(b []byte) []byte { return append(b, 1) }) {
				t.Error("TryAppend put bytes into the middle of a Write")
			}
			other, otherThere := p.open()
			go func() { must(other.Write(make([]byte, 1<<20))) }()
			must(io.CopyN(io.Discard, otherThere, 1<<20))
			must(0, slow.SetWriteDeadline(time.Now().Add(time.Hour)))
			if unread := <-written - read; unread <= most/4 || unread > most {
				t.Errorf("with a budget of %d, %d bytes are unread; want up to %d", budget, unread, most)
			}
		})
	}
}

// A channel counts against the limit until the node's handler has returned.
func TestOpenWaitsForTheLimit(t *testing.T) {
	withPair(t, 2, 0, func(t *testing.T, p *pair) {
		first, there := p.open()
		p.open()
		first.CancelRead(0)
		first.CancelWrite(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := p.client.Open(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a third channel: %v", err)
		}
		there.finish()
		p.open()
		if n := must(p.client.Capacity(t.Context())); n != 2 || len(p.client.channels) != 2 {
			t.Errorf("the capacity is %d, and %d channels are kept", n, len(p.client.channels))
		}
	})
}

func TestResetAndStopCarryTheirCode(t *testing.T) {
	withPair(t, 1, 0, func(t *testing.T, p *pair) {
		here, there := p.open()
		must(here.Write([]byte("discarded")))
		synctest.Wait()
		here.CancelWrite(7)
		here.CancelRead(8)
		<-there.Context().Done()
		synctest.Wait()
		if _, err := there.Read(make([]byte, 1)); !errors.Is(err, &quic.StreamError{ErrorCode: 7, Remote: true}) {
			t.Errorf("Read: %v", err)
		}
		if _, err := there.Write([]byte{1}); !errors.Is(err, &quic.StreamError{ErrorCode: 8, Remote: true}) {
			t.Errorf("Write: %v", err)
		}
	})
}

// When the stream breaks, a channel delivers what has arrived, and then an error that is not a clean end.
func TestBrokenStreamEndsItsChannels(t *testing.T) {
	withPair(t, 2, 0, func(t *testing.T, p *pair) {
		here, there := p.open()
		must(there.Write([]byte("last")))
		synctest.Wait()
		p.cut()
		<-here.Context().Done()
		if got, err := io.ReadAll(here); string(got) != "last" || err == nil {
			t.Errorf("read %q, %v", got, err)
		}
		if _, err := p.client.Open(t.Context()); err == nil {
			t.Error("a channel was opened")
		}
	})
}

// A node that drains sends everything that its channels have written, and then ends the stream.
func TestDrain(t *testing.T) {
	withPair(t, 2, 0, func(t *testing.T, p *pair) {
		here, there := p.open()
		p.node.Drain()
		sent := pattern(3*wire.ChannelWindowMin, 1)
		there.TryAppend(func(b []byte) []byte { return append(b, sent...) })
		there.finish()
		synctest.Wait()
		if got, err := io.ReadAll(here); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("read %d of %d bytes, %v", len(got), len(sent), err)
		}
		synctest.Wait()
		if _, err := p.client.Open(t.Context()); !errors.Is(err, errEnded) {
			t.Errorf("another channel: %v", err)
		}
	})
}

// A receiver gets data only while Read waits, so the two see every byte once and in order.
func TestReceiver(t *testing.T) {
	withPair(t, 1, 0, func(t *testing.T, p *pair) {
		here, there := p.open()
		var seen []string
		there.SetReceiver(func(data []byte) (int, bool) {
			taken, _, _ := strings.Cut(string(data), "|")
			seen = append(seen, "receiver "+taken)
			return len(taken), taken != "full"
		})
		send := func(s string) { must(here.Write([]byte(s))); synctest.Wait() }
		send("early")
		go func() {
			for b := make([]byte, 100); ; {
				switch n, err := there.Read(b); {
				case errors.Is(err, ErrResume):
					seen = append(seen, "resume")
				case err != nil:
					return
				default:
					seen = append(seen, "read "+string(b[:n]))
				}
			}
		}()
		synctest.Wait()
		for _, s := range []string{"a", "b|c", "full|d", "e"} {
			send(s)
		}
		const want = "read early,receiver a,receiver b,read |c,receiver full,resume,read |d,receiver e"
		if got := strings.Join(seen, ","); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

// play sends bytes to a node that allows two channels and reads none. It returns how the node's Run ended, and how many
// frames had no effect.
func play(t *testing.T, input []byte) (noops int, err error) {
	synctest.Test(t, func(t *testing.T) {
		here, there := newPipes()
		node := New(there, Options{
			Windows: NewBudget(0), Channels: 2, Noop: func() { noops++ }, Serve: func(c *Channel) {
				<-c.Context().Done()
				c.mu.Lock()
				defer c.mu.Unlock()
				if n := c.in.unread.len(); n > wire.ChannelWindowMin {
					t.Errorf("a channel holds %d bytes", n)
				}
			},
		})
		go func() { _, _ = io.Copy(io.Discard, here) }() // until the node ends
		go func() {
			time.Sleep(time.Second)  // after the first CHANNEL_LIMIT
			_, _ = here.Write(input) // the node may stop reading
			here.CancelWrite(0)
		}()
		err = node.Run(wire.NewReader(there))
		there.CancelRead(0)
		there.CancelWrite(0)
	})
	return noops, err
}

func encode(frames ...wire.Frame) (b []byte) {
	for _, f := range frames {
		b = wire.Append(b, f)
	}
	return b
}

var (
	one, two = &wire.ChannelOpen{Channel: 1}, &wire.ChannelOpen{Channel: 2}
	oneByte  = &wire.ChannelData{Channel: 1, Data: []byte{1}}
	window   = &wire.ChannelData{Channel: 1, Data: make([]byte, wire.ChannelWindowMin)}

	// violations are inputs that end a node's stream, by a part of the error.
	violations = map[string][]byte{
		"was not opened":       encode(oneByte),
		"follows channel 0":    encode(two),
		"follows channel 1":    encode(one, one),
		"above the limit":      encode(one, two, &wire.ChannelOpen{Channel: 3}),
		"exceeds its window":   encode(one, window, oneByte),
		"channel 1 has ended":  encode(one, &wire.ChannelEnd{Channel: 1}, oneByte),
		"only a node sends it": encode(&wire.ChannelLimit{Limit: 9}),
		"outside a channel":    encode(one, &wire.Credit{Limit: 1}),
		"unknown type":         {0x7f, 0xff, 0},
	}
)

func TestViolationsEndTheStream(t *testing.T) {
	for says, input := range violations {
		_, err := play(t, input)
		if _, ok := errors.AsType[*wire.FormatError](err); !ok || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want a format error that says %q", err, says)
		}
	}
}

func TestFramesWithoutEffectAreReported(t *testing.T) {
	end, useful := &wire.ChannelEnd{Channel: 1}, &wire.ChannelWindow{Channel: 1, Limit: 2 * wire.ChannelWindowMin}
	tiny := &wire.ChannelWindow{Channel: 1, Limit: useful.Limit + 1}
	if noops, err := play(t, encode(one, useful, useful, tiny, end, end)); noops != 3 || !errors.Is(err, errEnded) {
		t.Errorf("%d frames had no effect, and the stream ended with %v", noops, err)
	}
}

// A small piece of data counts as a frame without effect, unless a frame of the channel ends in it.
func TestSmallPiecesAreReported(t *testing.T) {
	credit, long := encode(&wire.Credit{Limit: 1}), encode(&wire.Publish{Seq: 1, Low: 1, Body: make([]byte, 1000)})
	for _, c := range []struct {
		data        []byte
		piece, want int
	}{
		{bytes.Repeat(credit, 100), len(credit), 0},
		{bytes.Repeat(credit, 100), 1, 100 * (len(credit) - 1)},
		{encode(&wire.Done{}, &wire.Done{}), 2, 0},
		{bytes.Repeat(long, 2), 1, 2 * (len(long) - 1)},
		{long, 255, 3},
		{long, 256, 0},
	} {
		input := encode(one)
		for piece := range slices.Chunk(c.data, c.piece) {
			input = wire.Append(input, &wire.ChannelData{Channel: 1, Data: piece})
		}
		if noops, _ := play(t, input); noops != c.want {
			t.Errorf("%d bytes in pieces of %d: %d are reported, want %d", len(c.data), c.piece, noops, c.want)
		}
	}
}

// FuzzChannels sends any bytes to a node. The node keeps its bounds, and ends the stream and all its goroutines.
func FuzzChannels(f *testing.F) {
	for _, input := range violations {
		f.Add(input)
	}
	f.Add(encode(one, oneByte, two, &wire.ChannelStop{Channel: 1}, &wire.ChannelReset{Channel: 2, Code: wire.Stopping}))
	f.Fuzz(func(t *testing.T, input []byte) {
		_, err := play(t, input)
		_, malformed := errors.AsType[*wire.FormatError](err)
		if !malformed && !errors.Is(err, errEnded) && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

// A passed deadline is reported as a stream reports it, because applications find that error in a client's LostError.
func TestDeadlineIsATimeout(t *testing.T) {
	withPair(t, 1, 0, func(t *testing.T, p *pair) {
		c, _ := p.open()
		must(0, c.SetDeadline(time.Now().Add(time.Second)))
		_, readErr := c.Read(make([]byte, 1))
		_, writeErr := c.Write([]byte("x"))
		for _, err := range []error{readErr, writeErr} {
			if e, ok := errors.AsType[net.Error](err); !ok || !e.Timeout() || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%v is not a timeout", err)
			}
		}
	})
}
