package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"weida/broker/endpoint"
)

const (
	// PortDefault is the UDP port of an address that names none.
	PortDefault = 7443
	// AddressesMax bounds what names resolve to, all together.
	AddressesMax = 8
	// targetsMax bounds the targets of SRV records that are looked up for one name.
	targetsMax = 4 * AddressesMax
)

// Resolver looks names up. *net.Resolver is one.
type Resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// addresses are what Options.Addrs stand for now, at most AddressesMax. A name without a port stands for the targets
// of _weida._udp.NAME, by priority and weight, or else for its own addresses with PortDefault. DNS decides nothing
// about trust: the node at an address has to prove a trusted key.
func (c *Client) addresses(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, dialMax)
	defer cancel()
	found, errs := resolveAll(c.o.Addrs, func(addr string) ([]string, error) {
		some, err := c.resolve(ctx, addr)
		if err != nil {
			return nil, &endpoint.UnreachableError{Addr: addr, Err: err}
		}
		return some, nil
	})
	var list []string
	for _, at := range slices.Concat(found...) {
		if len(list) < AddressesMax && !slices.Contains(list, at) {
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

func (c *Client) resolve(ctx context.Context, addr string) ([]string, error) {
	if ip, err := netip.ParseAddr(strings.Trim(addr, "[]")); err == nil {
		return []string{netip.AddrPortFrom(ip, PortDefault).String()}, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil { // without a port
		return c.discover(ctx, addr)
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return []string{net.JoinHostPort(ip.String(), port)}, nil
	}
	return c.lookup(ctx, host, port)
}

// discover finds the addresses of a name without a port.
func (c *Client) discover(ctx context.Context, name string) ([]string, error) {
	// A resolver returns the valid records together with an error about malformed ones, so only the records count.
	_, records, _ := c.o.Resolver.LookupSRV(ctx, "weida", "udp", name)
	if len(records) == 0 {
		return c.lookup(ctx, name, strconv.Itoa(PortDefault))
	}
	records = c.srv.sorted(records)
	found, errs := resolveAll(records[:min(len(records), targetsMax)], func(srv *net.SRV) ([]string, error) {
		if srv.Target == "." {
			return nil, fmt.Errorf("the SRV record of %s says that it does not offer the service", name)
		}
		return c.lookup(ctx, strings.TrimSuffix(srv.Target, "."), strconv.Itoa(int(srv.Port)))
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

func (c *Client) lookup(ctx context.Context, host, port string) ([]string, error) {
	found, err := c.o.Resolver.LookupNetIP(ctx, "ip", host)
	if err != nil && len(found) == 0 {
		return nil, err
	}
	list := make([]string, 0, len(found))
	for _, ip := range found[:min(len(found), AddressesMax)] {
		list = append(list, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return list, nil
}
