package amqp

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/client"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
)

const testPool = 1 << 20

// shortServer returns a server with small pools that looks for stalled connections.
func shortServer(t *testing.T) *Server {
	s := &Server{ctx: t.Context(), connections: make(map[*connection]struct{}), closedLines: newClosedLines()}
	s.o = Options{Memory: memory.NewBudget(testPool * memory.PoolDivisor), Log: slog.New(slog.DiscardHandler)}
	go s.reclaimMemory()
	return s
}

// connectInMemory lists a connection whose client does nothing, and returns the client's socket.
func connectInMemory(t *testing.T, s *Server) (*connection, net.Conn) {
	remote, socket := net.Pipe()
	c := newConnection(s, socket)
	c.input.conn, c.out.socket, c.out.frameMax = socket, socket, frame.MaxSize
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connections[c] = struct{}{}
	t.Cleanup(c.abort)
	return c, remote
}

// starve lets a holder without any message wait for memory, and returns for how long it did.
func starve(t *testing.T, p *memory.Pool) time.Duration {
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 10*ShortageStall)
	defer cancel()
	_ = p.NewHolder().Take(ctx, testPool, 0) // the time tells whether it failed
	return time.Since(began)
}

func TestClientThatDoesNotReadIsClosedOnlyForAnotherThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := shortServer(t)
		deliver := func(size int64) *connection {
			c, _ := connectInMemory(t, s)
			if err := c.outgoing.Take(t.Context(), size, 0); err != nil {
				t.Fatal(err)
			}
			c.out.sendContent(&outlet{number: 1}, content{
				method: &frame.BasicDeliver{}, body: make([]byte, size), written: func(error) { c.outgoing.Release(size) },
			})
			return c
		}
		small, large := deliver(100<<10), deliver(2*testPool)
		if time.Sleep(time.Hour); large.ctx.Err() != nil {
			t.Fatal("a connection is closed although nobody waits")
		}
		waited := starve(t, s.o.Memory.Outgoing)
		if waited < ShortageStall || waited >= 2*ShortageStall || large.ctx.Err() == nil || small.ctx.Err() != nil {
			t.Errorf("after %v, the large holder has %v, and the small one %v", waited, large.ctx.Err(), small.ctx.Err())
		}
	})
}

func TestStalledConnectionsAreClosedInRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = testPool / 16
		s := shortServer(t)
		for range 12 {
			c, _ := connectInMemory(t, s)
			c.out.sendContent(&outlet{number: 1}, content{method: &frame.BasicDeliver{}, body: make([]byte, size)})
		}
		if err := s.o.Memory.Outgoing.NewHolder().Take(t.Context(), testPool, 0); err != nil { // takes the overdraft
			t.Fatal(err)
		}
		go starve(t, s.o.Memory.Outgoing)
		time.Sleep(2*ShortageStall - reclaimInterval)
		open := slices.DeleteFunc(s.openConnections(), func(c *connection) bool { return c.ctx.Err() != nil })
		if want := 12 - testPool/reclaimDivisor/size; len(open) != want {
			t.Errorf("%d connections are open after the first round, want %d", len(open), want)
		}
	})
}

func TestUnfinishedMessageMustKeepItsPaceWhileAnotherWaits(t *testing.T) {
	for perSecond, closed := range map[int]bool{1: true, sendingPace / 2: false} {
		synctest.Test(t, func(t *testing.T) {
			s := shortServer(t)
			c, remote := connectInMemory(t, s)
			if err := c.awaitUnfinished(t.Context(), 2*testPool); err != nil {
				t.Fatal(err)
			}
			go func() {
				for err, b := error(nil), make([]byte, perSecond); err == nil; _, err = c.input.Read(b) {
				}
				c.releaseUnfinished(2 * testPool)
			}()
			go func() {
				for err := error(nil); err == nil; _, err = remote.Write(make([]byte, perSecond)) {
					select {
					case <-time.After(time.Second + time.Millisecond):
					case <-t.Context().Done():
						return
					}
				}
			}()
			if waited := starve(t, s.o.Memory.Incoming); (c.ctx.Err() != nil) != closed || closed != (waited < 2*ShortageStall) {
				t.Errorf("at %d bytes a second, the other waited for %v, and the sender has %v", perSecond, waited, c.ctx.Err())
			}
		})
	}
}

func TestSettleWaitsForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := connectInMemory(t, shortServer(t))
		ch, began := &consuming{channelLink: &channelLink{conn: c, ctx: c.ctx}}, time.Now()
		ch.settleOne(context.Background(), new(client.Delivery), func(_ *client.Delivery, ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
		if time.Since(began) != subscribeTimeout || c.ctx.Err() == nil {
			t.Errorf("after %v, the connection has %v", time.Since(began), c.ctx.Err())
		}
	})
}

func TestUnansweredMessagesOfAConnectionAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := connectInMemory(t, shortServer(t))
		if c.awaitUnanswered(noWait, ConnectionUnansweredBytesMax) != nil || c.awaitUnanswered(noWait, 1) == nil {
			t.Fatal("a connection does not get exactly its limit")
		}
		go c.releaseUnanswered(ConnectionUnansweredBytesMax)
		err := c.awaitUnanswered(t.Context(), 1)
		if synctest.Wait(); err != nil || c.incoming.Held() != 1 {
			t.Errorf("got %v with %d bytes", err, c.incoming.Held())
		}
	})
}
