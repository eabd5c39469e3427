package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"time"

	"weida/broker/endpoint"
	"weida/internal/lists"
)

// The backoff between dial attempts doubles from pauseFirst to pauseLast, with jitter over its upper half. A link that
// was up for steadyAfter is redialled at once.
const (
	pauseFirst  = 50 * time.Millisecond
	pauseLast   = 2 * time.Second
	steadyAfter = time.Second
)

// announceGrace is how long a dial attempt may continue after the peer has announced itself. It may be about to
// succeed.
const announceGrace = 100 * time.Millisecond

// announceEvery is how often the side that does not dial announces itself while the link is down.
const announceEvery = 3 * time.Second

// dialEachTimeout limits the attempt at one address when there are several.
const dialEachTimeout = time.Second

// resolvedMax limits the addresses that are used for one name.
const resolvedMax = 8

// run keeps the link up until it ends.
func (k *link) run() {
	k.links.firstAnswers.begin(cmp.Or(k.links.o.hooks.firstAnswersWait, firstAnswersWait))
	if !k.dials {
		k.announce()
		return
	}
	fails, last := 0, ""
	for k.ctx.Err() == nil {
		began := k.links.o.Clock.Now()
		p, err := k.dialPair()
		if err == nil {
			last = ""
			<-p.over
			if k.links.o.Clock.Now().Sub(began) >= steadyAfter {
				fails = 0
				continue
			}
		}
		if err != nil && err.Error() != last && k.pair.Load() == nil {
			last = err.Error()
			k.report(err)
		}
		if err != nil && k.pair.Load() == nil && k.needsTunnel(err) {
			k.dialThroughOthers()
		}
		fails++
		k.pause(fails)
	}
}

// announce runs on the side that does not dial. Without a direct link, it connects to the peer only to show its own
// address: at the start, when the peer's address changes, and every announceEvery. Otherwise the peer might stay in a
// long backoff, or keep dialling an old address.
func (k *link) announce() {
	again := time.NewTicker(announceEvery)
	defer again.Stop()
	var told *RefusedError
	for k.ctx.Err() == nil {
		if k.direct() != nil {
			told = nil
		} else if refused := k.announceOnce(); refused != nil && (told == nil || told.Why != refused.Why) {
			told = refused
			k.reportRefused(refused)
		}
		select {
		case <-k.wake:
		case <-again.C:
		case <-k.ctx.Done():
		}
	}
}

// announceOnce returns the peer's refusal if this node must act on it. An announcement normally ends with DialBack or
// gets no response.
func (k *link) announceOnce() *RefusedError {
	addrs, err := k.resolve()
	if err != nil {
		return nil
	}
	var refused *RefusedError
	if c, _, err := k.greetAt(k.ctx, kindRaft, addrs, 0); err == nil {
		refuse(c, DialBack)
	} else if errors.As(err, &refused) && (refused.displaces() || refused.Why == NotMember || refused.Why == Recovered) {
		return refused
	}
	return nil
}

// report emits the event for a failed attempt.
func (k *link) report(err error) {
	if k.ctx.Err() != nil || errors.Is(err, context.Canceled) {
		return // the link is ending, or the peer announced itself meanwhile
	}
	var refused *RefusedError
	if !errors.As(err, &refused) {
		k.links.o.Event(Event{Kind: Unreachable, Node: k.id, Err: err})
		return
	}
	k.reportRefused(refused)
}

// pause waits out the backoff after the given number of failed attempts, or until the link is woken.
func (k *link) pause(fails int) {
	after := make(chan struct{})
	stop := k.links.o.Clock.AfterFunc(pauseAfter(fails, k.links.o.Rand()), func() { close(after) })
	defer stop()
	select {
	case <-after:
	case <-k.wake:
	case <-k.ctx.Done():
	}
}

// pauseAfter returns the backoff after the given number of failed attempts. spread, in [0, 1), is the jitter.
func pauseAfter(fails int, spread float64) time.Duration {
	d := min(pauseFirst<<min(fails-1, 10), pauseLast)
	return d/2 + time.Duration(spread*float64(d/2))
}

// dialPair opens both connections, to the same address.
func (k *link) dialPair() (*pair, error) {
	attempt := k.links.attempts.Add(1)
	k.count.dials.Add(1)
	addrs, err := k.resolve()
	if err != nil {
		return nil, err
	}
	return k.joinPair(func(kind int) (*endpoint.Conn, hello, error) {
		if kind == kindPayload {
			return k.greetAt(k.ctx, kind, addrs, attempt)
		}
		ctx, stop := k.unlessWoken()
		defer stop()
		c, h, err := k.greetAt(ctx, kind, addrs, attempt)
		if err == nil {
			addrs = []string{c.RemoteAddr().String()}
		}
		return c, h, err
	})
}

// joinPair makes a pair of the two connections that greet opens.
func (k *link) joinPair(greet func(kind int) (*endpoint.Conn, hello, error)) (*pair, error) {
	c, h, err := greet(kindRaft)
	if err != nil {
		return nil, err
	}
	if err := k.join(c, &h); err != nil {
		return nil, k.reject(c, err)
	}
	c, h, err = greet(kindPayload)
	if err == nil {
		if err = k.join(c, &h); err != nil {
			err = k.reject(c, err)
		}
	}
	p := k.pair.Load()
	if err == nil && p != nil {
		return p, nil
	}
	k.mu.Lock()
	k.drop(Replaced)
	k.mu.Unlock()
	k.notify()
	if err == nil {
		err = fmt.Errorf("peer: dial node %d: the node stopped or restarted during the handshake", k.id)
	}
	return nil, err
}

// unlessWoken returns a context that ends announceGrace after the link is woken, so that an attempt at a dead address
// gives way to the announced one. The caller must call stop.
func (k *link) unlessWoken() (ctx context.Context, stop func()) {
	select {
	case <-k.wake: // discard an earlier wake-up
	default:
	}
	ctx, cancel := context.WithCancel(k.ctx)
	k.links.work.Go(func() {
		select {
		case <-k.wake:
			k.retryNow() // also skip the backoff before the next attempt
			late := k.links.o.Clock.AfterFunc(announceGrace, cancel)
			<-ctx.Done()
			late()
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// greetAt dials the addresses in turn until a handshake succeeds. ctx limits the dialling.
func (k *link) greetAt(
	ctx context.Context, kind int, addrs []string, attempt uint64,
) (*endpoint.Conn, hello, error) {
	var err, refusal error // a refusal is more informative than a timeout at another address
	for _, addr := range addrs {
		c, derr := k.dialOne(ctx, addr, kind, len(addrs) > 1)
		if away, ok := errors.AsType[*endpoint.UnreachableError](derr); ok && away.TurnedAway() {
			refusal = &RefusedError{Peer: k.key, Node: k.id, Addr: addr, Why: NotMember, Remote: true, Err: derr}
			continue
		}
		if derr != nil {
			err = fmt.Errorf("peer: dial node %d: %w", k.id, derr)
			continue
		}
		h, herr := k.links.exchangeHellos(c, k, attempt)
		if herr == nil {
			return c, h, nil
		}
		refused := k.reject(c, herr)
		if refused.Why == DialBack {
			k.noteAnswer(refused)
			return nil, hello{}, refused // the announcement arrived
		}
		refusal = refused
	}
	k.noteAnswer(cmp.Or(refusal, err))
	return nil, hello{}, cmp.Or(refusal, err)
}

// dialOne dials one address, with a shorter timeout if there are others.
func (k *link) dialOne(ctx context.Context, addr string, kind int, others bool) (*endpoint.Conn, error) {
	if others {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, dialEachTimeout)
		defer cancel()
	}
	return k.links.listener.DialPeer(ctx, addr, protocols[kind], k.key)
}

// resolve returns the addresses to dial, or an error if there are none. An address from which the node has just
// announced itself replaces the configured ones. Resolved addresses are added to Links.near.
func (k *link) resolve() ([]string, error) {
	k.mu.Lock()
	given, seenAt := k.node.Addresses, k.seenAt
	k.seenAt = ""
	k.mu.Unlock()
	if seenAt != "" {
		return []string{seenAt}, nil
	}
	err := fmt.Errorf("peer: dial node %d: no address is known; give the node one", k.id)
	found := literal(given)
	if len(found) < len(given) {
		for _, a := range given {
			more, lerr := k.lookUp(a)
			if lerr != nil {
				err = fmt.Errorf("peer: dial node %d: %w; correct the address", k.id, lerr)
			}
			found = append(found, more...)
		}
		k.mu.Lock()
		k.resolved = found
		k.mu.Unlock()
		k.links.mu.Lock()
		k.links.updateNear()
		k.links.mu.Unlock()
	}
	list := lists.Map(found, func(a netip.AddrPort) string { return a.String() })
	if len(list) == 0 {
		return nil, err
	}
	return list, nil
}

// lookUp resolves an address with a host name. It returns nothing for a literal address.
func (k *link) lookUp(addr string) (list []netip.AddrPort, err error) {
	if _, err := netip.ParseAddrPort(addr); err == nil {
		return nil, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(k.ctx, helloTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	for _, ip := range ips[:min(len(ips), resolvedMax)] {
		list = append(list, plainAddr(netip.AddrPortFrom(ip, uint16(n))))
	}
	return list, nil
}

// literal returns the addresses that need no lookup.
func literal(addrs []string) (list []netip.AddrPort) {
	for _, a := range addrs {
		if ap, err := netip.ParseAddrPort(a); err == nil {
			list = append(list, plainAddr(ap))
		}
	}
	return list
}

// plainAddr returns the canonical form of an address.
func plainAddr(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}
