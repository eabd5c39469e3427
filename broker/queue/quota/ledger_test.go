package quota

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/control"
)

const (
	limit      = 8 << 20
	nodes      = 3
	roundTrip  = 4 * time.Millisecond
	messageMax = 256 << 10
)

// cluster has one queue for each node, under one quota. Its registry never changes.
type cluster struct {
	ledgers [nodes]*Ledger

	mu      sync.Mutex
	state   *control.State
	sizes   [nodes]Size     // by the queue
	leaders [nodes]int      // by the queue
	silent  [nodes]bool     // by the node
	history [nodes][][]Size // by the node, and then by the position: the sizes that it has led
	sampled int             // the sizes in all reports
}

func (c *cluster) Read(f func(*control.State)) { f(c.state) }

func (c *cluster) Changed() <-chan struct{} { return nil }

func startCluster(t *testing.T) *cluster {
	c := &cluster{state: control.NewState()}
	apply := func(command control.Command) {
		if res := c.state.Apply(c.state.Version()+1, command); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	apply(control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	for i := range nodes {
		apply(control.Command{Mutation: &control.Mutation{
			Verb: control.Create, Kind: control.KindQueue, Name: string(rune('a' + i)), Queue: new(control.QueueSpec), At: 1,
		}})
		c.sizes[i], c.leaders[i] = Size{UID: c.state.Version(), Term: 1}, i
	}
	apply(control.Command{Mutation: &control.Mutation{
		Verb: control.Create, Kind: control.KindQuota, Name: "q", Quota: &control.QuotaSpec{Match: "*", Bytes: limit}, At: 1,
	}})
	for node := range nodes {
		c.ledgers[node] = NewLedger(Options{
			Registry: c, Ask: c.ask,
			Sample: func(since Position, _ func(string) bool) ([]Size, Position) { return c.changedOn(node, since) },
			Peers:  func() []uint64 { return []uint64{uint64(node+1)%nodes + 1, uint64(node+2)%nodes + 1} },
		})
	}
	var running sync.WaitGroup
	for _, l := range c.ledgers {
		running.Go(func() { l.Run(t.Context()) })
	}
	t.Cleanup(running.Wait)
	time.Sleep(Interval)
	return c
}

func (c *cluster) ledBy(node int) (sizes []Size) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for queue, leader := range c.leaders {
		if leader == node {
			sizes = append(sizes, c.sizes[queue])
		}
	}
	return sizes
}

// changedOn is ledBy without the sizes that were the same at a position.
func (c *cluster) changedOn(node int, since Position) (sizes []Size, next Position) {
	now := c.ledBy(node)
	c.change(func() {
		c.history[node] = append(c.history[node], now)
		next.Open = uint64(len(c.history[node]))
		for _, s := range now {
			if since.Open == 0 || !slices.Contains(c.history[node][since.Open-1], s) {
				sizes = append(sizes, s)
			}
		}
		c.sampled += len(sizes)
	})
	return sizes, next
}

// ask takes the number of a node, which is one more than its index.
func (c *cluster) ask(ctx context.Context, number uint64, since Cursor) (Report, error) {
	node := number - 1
	time.Sleep(roundTrip / 2)
	defer time.Sleep(roundTrip / 2)
	var silent bool
	c.change(func() { silent = c.silent[node] })
	if silent {
		<-ctx.Done()
		return Report{}, errors.New("no answer")
	}
	return c.ledgers[node].Report(since), nil
}

func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) stored() (sum int64) {
	c.change(func() {
		for _, s := range c.sizes {
			sum += s.Bytes
		}
	})
	return sum
}

// origin is a publisher that may consume every queue.
type origin Origin

func (o origin) Origin() Origin { return Origin(o) }

func (origin) MayConsume(string) bool { return true }

// publish stores a message a round trip after a node has admitted it, and reports whether the node has.
func (c *cluster) publish(node, queue int, bytes int64, from Origin) bool {
	uid := uint64(queue + 2)
	m := Message{UID: uid, Queue: c.state.QueueName(uid), Bytes: bytes, From: origin(from)}
	charge, why := c.ledgers[node].Admit(m)
	if why == nil {
		time.AfterFunc(roundTrip, func() {
			c.change(func() { c.sizes[queue].Bytes += bytes })
			charge.Release()
		})
	}
	return why == nil
}

// flood publishes through random nodes for ten seconds, about 12 MiB in each. It calls between after each message.
func (c *cluster) flood(seed uint64, from Origin, between func()) {
	random := rand.New(rand.NewPCG(seed, 0))
	for range 1000 {
		c.publish(random.IntN(nodes), random.IntN(nodes), 1+random.Int64N(messageMax), from)
		time.Sleep(10 * time.Millisecond)
		between()
	}
	time.Sleep(2 * Interval)
}

func TestNodesFillAQuotaTogether(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			c.flood(seed, FromProducer, func() {})
			if stored := c.stored(); stored < limit-messageMax || stored > limit+(nodes+1)*messageMax {
				t.Errorf("seed %d: the queues have %d bytes", seed, stored)
			}
		})
	}
}

// Each byte that leaves the queues must make room once, and not once for each node.
func TestReserveDoesNotGrowWithTheDrain(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			c.change(func() { c.sizes[0].Worked = true })
			var most int64
			c.flood(seed, FromDelivery, func() {
				most = max(most, c.stored())
				c.change(func() { c.sizes[0].Bytes = max(c.sizes[0].Bytes-8<<10, 0) })
			})
			if most < limit+limit/reserveDivisor || most > limit+nodes*(limit/reserveDivisor+messageMax) {
				t.Errorf("seed %d: the queues had up to %d bytes", seed, most)
			}
		})
	}
}

func TestSilentNodesQueueCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		expect := func(when string, want uint64) {
			time.Sleep(2 * Interval)
			if got := c.ledgers[0].Bytes(c.state.Version()); got != want {
				t.Errorf("%s, the quota has %d bytes, and not %d", when, got, want)
			}
		}
		c.publish(2, 2, 1000, FromProducer)
		expect("at first", 1000)
		c.change(func() { c.silent[2] = true })
		expect("without the leader", 1000)
		c.change(func() { c.leaders[2], c.sizes[2].Term, c.sizes[2].Bytes = 1, 2, 700 })
		expect("with the next leader", 700)
	})
}

// The first queue gets a new leader. Its old one then reports an outdated size, as from a summary.
func TestSizesAreReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		for _, step := range []struct {
			leader      int
			term        uint64
			bytes, want int64
		}{{0, 1, 100, 100}, {1, 2, 300, 300}, {0, 1, 100, 300}} {
			c.change(func() {
				c.leaders[0] = step.leader
				c.sizes[0] = Size{UID: c.sizes[0].UID, Term: step.term, Bytes: step.bytes}
				c.sampled = 0
			})
			time.Sleep(10 * Interval)
			for node, l := range c.ledgers {
				if got := l.Bytes(c.state.Version()); got != uint64(step.want) {
					t.Errorf("after %+v, node %d counts %d bytes", step, node, got)
				}
			}
			c.change(func() {
				if c.sampled != nodes {
					t.Errorf("after %+v, %d sizes were reported", step, c.sampled)
				}
			})
		}
	})
}
