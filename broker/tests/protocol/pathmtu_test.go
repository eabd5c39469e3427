//go:build full

package protocol_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// ipv6UDPHeaders is what a datagram needs besides its payload, in the worse of the two address families.
const ipv6UDPHeaders = 40 + 8

// narrowPath relays UDP datagrams on loopback, and silently drops those that exceed its MTU.
type narrowPath struct {
	t   *testing.T
	mtu atomic.Int64
}

// relay returns an address that leads to target until the test ends.
func (p *narrowPath) relay(target string) string {
	front, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	rig.Must(p.t, err)
	var copies sync.WaitGroup
	copies.Go(func() {
		to := netip.MustParseAddrPort(target)
		backs := make(map[netip.AddrPort]*net.UDPConn)
		p.receive(front, func(b []byte, from netip.AddrPort) {
			if backs[from] == nil {
				back, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
				if err != nil {
					p.t.Error(err)
					return
				}
				backs[from] = back
				copies.Go(func() { p.receive(back, func(b []byte, _ netip.AddrPort) { p.send(front, b, from) }) })
			}
			p.send(backs[from], b, to)
		})
		for _, back := range backs {
			p.check(back.Close())
		}
	})
	p.t.Cleanup(func() {
		p.check(front.Close())
		copies.Wait()
	})
	return front.LocalAddr().String()
}

func (p *narrowPath) receive(c *net.UDPConn, handle func([]byte, netip.AddrPort)) {
	p.check(c.SetReadBuffer(4 << 20))
	b := make([]byte, 2048)
	for {
		n, from, err := c.ReadFromUDPAddrPort(b)
		if err != nil {
			p.check(err)
			return
		}
		handle(b[:n], from)
	}
}

func (p *narrowPath) send(c *net.UDPConn, b []byte, to netip.AddrPort) {
	if int64(len(b)+ipv6UDPHeaders) <= p.mtu.Load() {
		_, err := c.WriteToUDPAddrPort(b, to)
		p.check(err)
	}
}

func (p *narrowPath) check(err error) {
	if err != nil && !errors.Is(err, net.ErrClosed) {
		p.t.Error(err)
	}
}

// serveWhileMTUShrinks publishes and consumes at each MTU. The producer and the consumer have no id, so they end if
// their connection does.
func serveWhileMTUShrinks(t *testing.T, r *rig.Cluster, setMTU func(int)) {
	t.Helper()
	r.MakeQueue("q", control.QueueSpec{Replicas: 3})
	ctx, cancel := context.WithTimeout(r.Ctx, stallLimit)
	defer cancel()
	o := client.Options{Identity: r.Key, Trust: r.Trust}
	for _, seed := range r.Configs[0].Seeds {
		o.Addrs = append(o.Addrs, seed.Address)
	}
	c, err := client.Dial(ctx, o)
	rig.Must(t, err)
	defer c.Close()
	defer context.AfterFunc(ctx, c.Close)()
	p, err := c.Producer(ctx, "q", client.ProducerOptions{Want: wire.Replicated(3, wire.Flushed)})
	rig.Must(t, err)
	k, err := c.Consumer(ctx, "q", client.ConsumerOptions{})
	rig.Must(t, err)
	defer k.Close()
	source := newBodySource(t)
	for _, mtu := range []int{1500, 1340, 1280} {
		setMTU(mtu)
		for _, body := range append(source.sized(20, 8<<10), source.sized(2, 300_000)...) {
			m := client.Message{Body: bytes.NewReader(body), Length: int64(len(body)), Within: stallLimit}
			if result, err := p.Publish(ctx, m); err != nil || result.Outcome != client.OK {
				t.Fatalf("at MTU %d: %+v, %v", mtu, result, err)
			}
			for d, err := range k.Deliveries(ctx) {
				if err != nil {
					t.Fatalf("at MTU %d: %v", mtu, err)
				}
				compareBody(t, d, body)
				break
			}
		}
	}
	r.Check(errors.Join(p.Close(ctx), ctx.Err()))
	late, err := client.Dial(ctx, o)
	if err != nil {
		t.Fatalf("a new connection at the smallest MTU: %v", err)
	}
	late.Close()
}

// All paths, between nodes and to the client, begin to drop large datagrams without notice.
func TestPathMTUShrinks(t *testing.T) {
	tier.System(t)
	t.Parallel()
	path := &narrowPath{t: t}
	path.mtu.Store(1500)
	var once sync.Once
	r := rig.NewCluster(t, 3, func(c *broker.Config) {
		once.Do(func() { // the nodes share one list of seeds
			for i := range c.Seeds {
				c.Seeds[i].Address = path.relay(c.Seeds[i].Address)
			}
		})
	})
	serveWhileMTUShrinks(t, r, func(mtu int) { path.mtu.Store(int64(mtu)) })
}

// publishWhileMTUShrinks lowers the MTU while bodies travel to the followers. Every replica must get every body.
// It returns the longest time that a publish took.
func publishWhileMTUShrinks(t *testing.T, r *rig.Cluster, size int, setMTU func(int)) time.Duration {
	t.Helper()
	r.AwaitNewestVersion()
	r.MakeQueue("load", control.QueueSpec{Replicas: 3})
	p := r.Producer(r.Client(), "load", client.ProducerOptions{Want: wire.Replicated(3, wire.Flushed)})
	bodies := newBodySource(t).sized(10_000_000/size, size)
	took := make([]time.Duration, len(bodies))
	var answers sync.WaitGroup
	inFlight := make(chan struct{}, 3)
	for i, body := range bodies {
		if inFlight <- struct{}{}; i == len(bodies)*2/3 {
			setMTU(1280)
		}
		began, m := time.Now(), client.Message{Body: bytes.NewReader(body), Length: int64(size), Within: stallLimit}
		answers.Add(1)
		err := p.Send(r.Ctx, m, func(result client.Result) {
			defer answers.Done()
			if took[i] = time.Since(began); result.Outcome != client.OK {
				t.Errorf("body %d: %+v", i, result)
			}
			<-inFlight
		})
		rig.Must(t, err)
	}
	answers.Wait()
	r.Check(p.Close(r.Ctx))
	return slices.Max(took)
}

func TestPathMTUShrinksUnderLoad(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	for _, size := range []int{300_000, 1_100_000} {
		virtual.Run(t, strconv.Itoa(size), func(t *testing.T) {
			r := rig.NewCluster(t, 3)
			r.Until("all links are up", func() bool { return !slices.ContainsFunc(r.Nodes, rig.HasLinkDown) })
			dials := func() (sum uint64) {
				for _, n := range r.Nodes {
					for _, link := range rig.LinksOf(n) {
						sum += link.Dials
					}
				}
				return sum
			}
			var before uint64
			longest := publishWhileMTUShrinks(t, r, size, func(mtu int) {
				before = dials()
				virtual.LimitDatagrams(r.Configs[0].Seeds[0].Address, mtu-ipv6UDPHeaders)
			})
			if longest > 1500*time.Millisecond || dials() != before {
				t.Errorf("a publish took %v, and %d links were dialled again", longest, dials()-before)
			}
		})
	}
}

// The MTU of a real interface shrinks, so the kernel refuses large datagrams.
func TestInterfaceMTUShrinks(t *testing.T) {
	tier.System(t, tier.Root)
	if !inOwnNamespace(t) {
		return
	}
	setMTU := func(mtu int) {
		cmd := exec.CommandContext(t.Context(), "ip", "link", "set", "lo", "up", "mtu", strconv.Itoa(mtu))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", cmd, err, out)
		}
	}
	setMTU(1500)
	r := rig.NewCluster(t, 3)
	publishWhileMTUShrinks(t, r, 300_000, setMTU)
	serveWhileMTUShrinks(t, r, setMTU)
}

// inOwnNamespace reports whether the test runs in a network namespace of its own. If not, it runs the test again in a
// new one, and the caller must return.
func inOwnNamespace(t *testing.T) bool {
	const inside = "WEIDA_TEST_NAMESPACE"
	if os.Getenv(inside) != "" {
		return true
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("a network namespace needs the command ip")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	out, err := cmd.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		t.Skipf("this process may not make a network namespace: %v", err)
	}
	if err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	return false
}
