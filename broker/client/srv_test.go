package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// fakeResolver answers from memory. The host "hangs" never answers.
type fakeResolver struct {
	records []*net.SRV
	srvErr  error
	hosts   map[string][]string
}

func (r fakeResolver) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", r.records, r.srvErr
}

func (r fakeResolver) LookupNetIP(ctx context.Context, _, host string) (list []netip.Addr, err error) {
	if host == "hangs" {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for _, ip := range r.hosts[host] {
		list = append(list, netip.MustParseAddr(ip))
	}
	if len(list) == 0 {
		return nil, errors.New("no such host")
	}
	return list, nil
}

var srvHosts = map[string][]string{
	"a": {"127.0.0.1"}, "b": {"127.0.0.2"}, "c": {"127.0.0.3"}, "service": {"127.0.0.9"},
	"many": strings.Fields("127.0.1.1 127.0.1.2 127.0.1.3 127.0.1.4 127.0.1.5 127.0.1.6 127.0.1.7 127.0.1.8"),
}

func resolvingClient(r fakeResolver, addrs ...string) *Client {
	r.hosts = srvHosts
	return &Client{o: Options{Addrs: addrs, Resolver: r}}
}

// Clients choose their first address in proportion to its weight, and each keeps its order.
func TestSRVWeights(t *testing.T) {
	r := fakeResolver{records: []*net.SRV{
		{Target: "c.", Port: 1, Priority: 2, Weight: 60000},
		{Target: "a.", Port: 1, Priority: 1, Weight: 10},
		{Target: "b.", Port: 1, Priority: 1, Weight: 30},
	}}
	const clients = 2000
	heavyFirst := 0
	for range clients {
		c := resolvingClient(r, "service")
		got, err := c.addresses(t.Context())
		if err != nil || len(got) != 3 || got[2] != "127.0.0.3:1" {
			t.Fatalf("got %q, %v", got, err)
		}
		if again, err := c.addresses(t.Context()); err != nil || !slices.Equal(again, got) {
			t.Fatalf("got %q, then %q, %v", got, again, err)
		}
		if got[0] == "127.0.0.2:1" {
			heavyFirst++
		}
	}
	// The mean is 1500 and the standard deviation 19, so chance never leaves these bounds.
	if heavyFirst < 1300 || heavyFirst > 1700 {
		t.Errorf("%d of %d clients begin with the address that has 3/4 of the weight", heavyFirst, clients)
	}
}

func TestSRVPartialAnswers(t *testing.T) {
	byPriority := func(targets ...string) (list []*net.SRV) {
		for i, target := range targets {
			list = append(list, &net.SRV{Target: target + ".", Port: 1, Priority: uint16(i)})
		}
		return list
	}
	for name, c := range map[string]struct {
		resolver fakeResolver
		want     string
	}{
		"some records are malformed": {fakeResolver{records: byPriority("a"), srvErr: errors.New("bad")}, "[127.0.0.1:1]"},
		"a target never answers":     {fakeResolver{records: byPriority("hangs", "a")}, "[127.0.0.1:1]"},
		"eight targets are gone":     {fakeResolver{records: byPriority(strings.Fields("s t u v w x y z a")...)}, "1:1]"},
		"a target fills the list":    {fakeResolver{records: byPriority("many", "a")}, "127.0.1.7:1 127.0.0.1:1]"},
		"no records":                 {fakeResolver{srvErr: errors.New("no such host")}, "[127.0.0.9:7443]"},
		"the service is not offered": {fakeResolver{records: byPriority("")}, "does not offer"},
	} {
		synctest.Test(t, func(t *testing.T) {
			got, err := resolvingClient(c.resolver, "service").addresses(t.Context())
			if !strings.Contains(fmt.Sprint(got, err), c.want) {
				t.Errorf("%s: got %q, %v; want %s", name, got, err, c.want)
			}
		})
	}
}

func TestNameThatNeverResolvesHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, err := resolvingClient(fakeResolver{}, "hangs:1", "a:1").addresses(t.Context())
		if err != nil || !slices.Equal(got, []string{"127.0.0.1:1"}) {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

// Without an SRV record, a name resolves to its own addresses with the default port. An IP address needs no lookup.
func TestDefaultPort(t *testing.T) {
	for addr, want := range map[string]string{
		"a": "127.0.0.1:7443", "127.0.0.2": "127.0.0.2:7443", "::1": "[::1]:7443", "[::1]": "[::1]:7443",
	} {
		got, err := resolvingClient(fakeResolver{}, addr).addresses(t.Context())
		if err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%s is %q, %v; want %s", addr, got, err, want)
		}
	}
}

func TestAtMostEightAddresses(t *testing.T) {
	got, err := resolvingClient(fakeResolver{}, "a:1", "a:1", "many").addresses(t.Context())
	if err != nil || len(got) != AddressesMax || got[0] != "127.0.0.1:1" || got[1] != "127.0.1.1:7443" {
		t.Errorf("%q, %v", got, err)
	}
}
