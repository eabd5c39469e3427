package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weida/broker/endpoint"
	"weida/broker/endpoint/transport"
)

const (
	// PortDefault is the UDP port of an address that names none.
	PortDefault = 7443
	// AddressesMax limits the resolved addresses of all names together.
	AddressesMax = 8
	// targetsMax bounds the targets of SRV records that are looked up for one name.
	targetsMax = 4 * AddressesMax
	// learntLookupMax limits the lookup of a learnt name, which may exist only in the cluster's own network.
	learntLookupMax = 2 * time.Second
)

// Resolver looks up names. *net.Resolver implements it.
type Resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// addresses resolves Options.Addrs and the learnt members, to at most AddressesMax addresses and one more for each
// such member. A name without a port resolves to the targets of _weida._udp.NAME, by priority and weight, or else to
// its own addresses with PortDefault. DNS is not trusted: the node at an address must prove a trusted key.
func (c *Client) addresses(ctx context.Context) ([]string, error) {
	if _, own := c.o.Resolver.(transport.Dialer); own {
		return c.o.Addrs, nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialMax)
	defer cancel()
	names := c.o.Addrs
	if !c.o.Single {
		names = c.o.Members.Addresses(names)
	}
	most := AddressesMax + len(names) - len(c.o.Addrs)
	found, errs := resolveAll(names, func(addr string) ([]string, error) {
		limit := dialMax
		if !slices.Contains(c.o.Addrs, addr) {
			limit = learntLookupMax
		}
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		some, err := resolver{c.o.Resolver, &c.srv}.resolve(ctx, addr)
		if err != nil {
			return nil, &endpoint.UnreachableError{Addr: addr, Err: err}
		}
		return some, nil
	})
	var list []string
	for _, at := range slices.Concat(found...) {
		if len(list) < most && !slices.Contains(list, at) {
			list = append(list, at)
		}
	}
	switch {
	case len(list) > 0:
		return list, nil
	case ctx.Err() != nil && context.Cause(ctx) != nil && !errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return nil, ctx.Err()
	case len(errs) == 1:
		return nil, errs[0]
	}
	return nil, errors.Join(errs...)
}

// resolver turns a name into addresses.
type resolver struct {
	dns Resolver
	srv *srvOrder
}

func (r resolver) resolve(ctx context.Context, addr string) ([]string, error) {
	if ip, err := netip.ParseAddr(strings.Trim(addr, "[]")); err == nil {
		return []string{netip.AddrPortFrom(ip, PortDefault).String()}, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil { // without a port
		return r.discover(ctx, addr)
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return []string{net.JoinHostPort(ip.String(), port)}, nil
	}
	return r.lookup(ctx, host, port)
}

// discover finds the addresses of a name without a port.
func (r resolver) discover(ctx context.Context, name string) ([]string, error) {
	// A resolver returns the valid records together with an error about malformed ones, so only the records count.
	_, records, _ := r.dns.LookupSRV(ctx, "weida", "udp", name)
	if len(records) == 0 {
		return r.lookup(ctx, name, strconv.Itoa(PortDefault))
	}
	records = r.srv.sorted(records)
	found, errs := resolveAll(records[:min(len(records), targetsMax)], func(srv *net.SRV) ([]string, error) {
		if srv.Target == "." {
			return nil, fmt.Errorf("the SRV record of %s says that it does not offer the service", name)
		}
		return r.lookup(ctx, strings.TrimSuffix(srv.Target, "."), strconv.Itoa(int(srv.Port)))
	})
	if len(found) == 0 {
		return nil, errors.Join(errs...)
	}
	// A target with many addresses leaves a place for each later target.
	var list []string
	for i, some := range found {
		places := max(AddressesMax-len(list)-len(found[i+1:]), 1)
		list = append(list, some[:min(len(some), places)]...)
	}
	return list, nil
}

// resolveAll resolves names concurrently, so that one without an answer does not use up the time of the others.
// It returns the results that are not empty, and the errors, in the order of the names.
func resolveAll[Name any](names []Name, resolve func(Name) ([]string, error)) ([][]string, []error) {
	found, errs := make([][]string, len(names)), make([]error, len(names))
	var lookups sync.WaitGroup
	for i, name := range names {
		lookups.Go(func() { found[i], errs[i] = resolve(name) })
	}
	lookups.Wait()
	return slices.DeleteFunc(found, func(some []string) bool { return len(some) == 0 }),
		slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

func (r resolver) lookup(ctx context.Context, host, port string) ([]string, error) {
	found, err := r.dns.LookupNetIP(ctx, "ip", host)
	if err != nil && len(found) == 0 {
		return nil, err
	}
	list := make([]string, 0, len(found))
	for _, ip := range found[:min(len(found), AddressesMax)] {
		list = append(list, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return list, nil
}

// srvOrder orders SRV records as RFC 2782 asks: by priority, and within a priority at random in proportion to weight.
// Each client draws its order once. It gets the same order at every lookup, because it remembers the address that
// answered by its position. The zero value is ready.
type srvOrder struct {
	once sync.Once
	seed maphash.Seed
}

// sorted returns the records in the order in which to try them.
func (o *srvOrder) sorted(records []*net.SRV) []*net.SRV {
	o.once.Do(func() { o.seed = maphash.MakeSeed() })
	return slices.SortedStableFunc(slices.Values(records), func(a, b *net.SRV) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(o.rank(a), o.rank(b)))
	})
}

// zeroWeight replaces weight 0, giving it a very small chance to come before a greater weight.
const zeroWeight = 1e-6

// rank is exponentially distributed with the record's weight as the rate. Among such values, each is the smallest
// with a probability proportional to its rate.
func (o *srvOrder) rank(r *net.SRV) float64 {
	hash := maphash.Comparable(o.seed, net.SRV{Target: r.Target, Port: r.Port})
	uniform := float64(hash>>11+1) / (1 << 53) // in (0, 1]
	return -math.Log(uniform) / max(float64(r.Weight), zeroWeight)
}
