package cluster

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"
)

// routeTimeout limits the name lookups with which a node finds its own address.
const routeTimeout = 2 * time.Second

// Dialable reports whether another host can use an address: it has a port and names one host.
func Dialable(address string) bool {
	host, _, ok := splitAddress(address)
	return ok && !unspecified(host)
}

func unspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.Unmap().WithZone("").IsUnspecified()
}

// ownAddress decides which address a node has in the registry. It never chooses one that is not dialable.
//
// The first of these applies: the node's entry in the seeds; Config.Advertise; the listening address, if it names one
// host; the address in the registry; the address of the interface that leads to the other nodes.
type ownAddress struct {
	stated  string // from the configuration; "" if that has no dialable address
	guessed string // of the interface; set only if stated is ""
	port    string // on which the node listens; set only if stated is ""

	log    *slog.Logger
	warned sync.Once
}

// findAddress opens the node's port if the system chooses it. seed is the node's address among the seeds, or "".
func findAddress(ctx context.Context, c *Config, seed string, others []string) (*ownAddress, error) {
	a := &ownAddress{log: c.Dir.Log}
	for _, address := range []string{seed, c.Advertise, c.ListenAddress} {
		if Dialable(address) {
			a.stated = address
			return a, nil
		}
	}
	l, err := c.Listen()
	if err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		return nil, err
	}
	if !unspecified(host) {
		a.stated = net.JoinHostPort(host, port)
		return a, nil
	}
	if a.port, host = port, hostTowards(ctx, others); host != "" {
		a.guessed = net.JoinHostPort(host, port)
	}
	return a, nil
}

// hostTowards returns the source address of packets to the first of the addresses that has a route, or "". It sends
// nothing to them.
func hostTowards(ctx context.Context, addresses []string) string {
	ctx, cancel := context.WithTimeout(ctx, routeTimeout)
	defer cancel()
	for _, address := range addresses {
		conn, err := new(net.Dialer).DialContext(ctx, "udp", address)
		if err != nil {
			continue
		}
		host, _, err := net.SplitHostPort(conn.LocalAddr().String())
		if closeErr := conn.Close(); err == nil && closeErr == nil {
			return host
		}
	}
	return ""
}

// given returns the address to register for a node that states none, given the one in the registry. "" keeps that one.
func (a *ownAddress) given(registered string) string {
	if !Dialable(registered) {
		return a.guessed
	}
	if _, port, _ := splitAddress(registered); strconv.Itoa(int(port)) != a.port {
		a.warned.Do(func() {
			a.log.Warn("the node listens on another port than the cluster has registered for it; if it has moved, set "+
				"`advertise` in the node file", "registered", registered, "port", a.port)
		})
	}
	return ""
}
