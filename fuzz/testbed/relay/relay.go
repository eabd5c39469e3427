// Package relay is a network on loopback that can lose, delay and cut the UDP traffic between nodes and their clients.
// It needs no privileges.
//
// Every party has a public address, which belongs to the relay. A datagram to a public address reaches its party from
// the sender's public address. Nodes must therefore know each other by these addresses.
package relay

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weida/internal/host/socket"
)

// Client stands for any client where the index of a node is expected.
const Client = -1

// Faults says what the network does to datagrams. The zero value delivers all at once.
type Faults struct {
	Cut   func(from, to int) bool // drops a datagram silently; optional
	Loss  float64                 // the share of datagrams that are dropped at random
	Delay time.Duration           // in each direction
}

// Isolate returns a Cut that separates a node from the other nodes, and from the clients too unless keepClients is set.
func Isolate(node int, keepClients bool) func(from, to int) bool {
	return func(from, to int) bool {
		return (from == node || to == node) && !(keepClients && (from == Client || to == Client))
	}
}

// Network relays between nodes, and any clients that send to them. Its methods may be called from any goroutine.
type Network struct {
	nodes  []*party
	faults atomic.Pointer[Faults]
	lost   atomic.Uint64
	work   sync.WaitGroup

	mu      sync.Mutex
	parties map[netip.AddrPort]*party // guarded by mu; by own address; nil after Close
}

type party struct {
	index  int
	own    netip.AddrPort
	public net.PacketConn
	dead   atomic.Bool
}

// New opens a public address for each node's own address. The caller must call Close.
func New(nodes []string) (*Network, error) {
	n := &Network{parties: make(map[netip.AddrPort]*party)}
	n.Set(Faults{})
	for i, addr := range nodes {
		own, err := netip.ParseAddrPort(addr)
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		p, err := n.party(own, i, 0)
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.nodes = append(n.nodes, p)
	}
	return n, nil
}

// Addr returns a node's public address.
func (n *Network) Addr(node int) string { return n.nodes[node].public.LocalAddr().String() }

// Set replaces the faults.
func (n *Network) Set(f Faults) { n.faults.Store(&f) }

// Lost returns how many datagrams Faults.Loss has dropped.
func (n *Network) Lost() uint64 { return n.lost.Load() }

// Kill makes a node look dead: its datagrams are dropped, and the kernel answers those for it with the ICMP
// error "port unreachable". The public socket is connected to itself for that, so no other program can take its port.
func (n *Network) Kill(node int) error {
	p := n.nodes[node]
	p.dead.Store(true)
	kernel, ok := p.public.(*net.UDPConn)
	if !ok {
		return p.public.Close() // a simulated port is never given out again
	}
	raw, err := kernel.SyscallConn()
	if err != nil {
		return err
	}
	self := netip.MustParseAddrPort(n.Addr(node))
	var refused error
	err = raw.Control(func(fd uintptr) {
		refused = syscall.Connect(int(fd), &syscall.SockaddrInet4{Addr: self.Addr().As4(), Port: int(self.Port())})
	})
	return errors.Join(err, refused)
}

// Revive undoes Kill on a simulated network. The node must be stopped, and no other method may be running.
func (n *Network) Revive(node int) (err error) {
	own, public := n.nodes[node].own, netip.MustParseAddrPort(n.Addr(node))
	n.mu.Lock()
	delete(n.parties, own)
	n.mu.Unlock()
	n.nodes[node], err = n.party(own, node, public.Port())
	return err
}

// Close closes the public addresses.
func (n *Network) Close() (err error) {
	n.mu.Lock()
	for _, p := range n.parties {
		err = errors.Join(err, p.public.Close())
	}
	n.parties = nil
	n.mu.Unlock()
	n.work.Wait()
	return err
}

// party returns the party with an address. If there is none, it adds one with the index and a public port, or any.
func (n *Network) party(own netip.AddrPort, index int, port uint16) (*party, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.parties == nil {
		return nil, net.ErrClosed
	}
	if p := n.parties[own]; p != nil {
		return p, nil
	}
	public, err := socket.ListenUDP(netip.AddrPortFrom(own.Addr(), port).String())
	if err != nil {
		return nil, err
	}
	if kernel, ok := public.(*net.UDPConn); ok {
		_ = kernel.SetReadBuffer(4 << 20) // a smaller buffer only loses more datagrams
	}
	p := &party{index: index, own: own, public: public}
	n.parties[own] = p
	n.work.Go(func() { n.carryTo(p) })
	return p, nil
}

// carryTo passes on what arrives at a party's public address, until that is closed.
func (n *Network) carryTo(to *party) {
	buf := make([]byte, 64<<10)
	for {
		size, addr, err := to.public.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		if from, err := n.party(addr.(*net.UDPAddr).AddrPort(), Client, 0); err == nil && !from.dead.Load() {
			n.pass(buf[:size], from, to)
		}
	}
}

func (n *Network) pass(b []byte, from, to *party) {
	addr := net.UDPAddrFromAddrPort(to.own)
	send := func(b []byte) { _, _ = from.public.WriteTo(b, addr) } // a failed write is one more loss
	switch f := n.faults.Load(); {
	case f.Cut != nil && f.Cut(from.index, to.index):
	case rand.Float64() < f.Loss:
		n.lost.Add(1)
	case f.Delay > 0:
		held := slices.Clone(b)
		time.AfterFunc(f.Delay, func() { send(held) })
	default:
		send(b)
	}
}
