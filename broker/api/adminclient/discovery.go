package adminclient

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/internal/host/socket"
	"weida/internal/lists"
)

const (
	// ConnectTimeout bounds a connection's TCP and TLS handshakes.
	ConnectTimeout = 10 * time.Second
	// chooseDelay is how long a node has to answer before the next one is asked too.
	chooseDelay = 500 * time.Millisecond
)

// IsTLS reports whether an address is that of a node's api port.
func IsTLS(address string) bool { return strings.HasPrefix(address, "https://") }

// discovery is the state of a client that learns the cluster's members. Client.mu guards it.
type discovery struct {
	keys    client.Options     // the client's key, and the nodes that it trusts
	chosen  bool               // the first address has answered
	members *status.MemberList // from the node in use; nil if it refused the key
}

// Discover returns a client that shows the key of a context on https addresses. It uses the first node that answers,
// among the given addresses and the members that the context knows, and stores the members that this node lists.
func Discover(keys client.Options, addresses ...string) *Client {
	c := Options{}.newClient(keys, withMembers(keys, addresses))
	c.discovery = &discovery{keys: keys}
	return c
}

// Addresses returns the client's addresses, followed by those of the members that it has learnt since.
func (c *Client) Addresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.discovery == nil {
		return slices.Clone(c.addresses)
	}
	return withMembers(c.discovery.keys, c.addresses)
}

// withMembers adds the nodes that addresses lack: those of the context's messaging addresses, and the learnt members. A
// node's api port has the number of its messaging port.
func withMembers(keys client.Options, addresses []string) (all []string) {
	var hosts []string
	plain := make(map[string]bool)
	for _, address := range addresses {
		_, host, _ := strings.Cut(address, "://")
		hosts = append(hosts, host)
		plain[host] = !IsTLS(address)
	}
	for _, host := range keys.Addrs {
		if _, _, err := net.SplitHostPort(host); err == nil {
			hosts = append(hosts, host)
		}
	}
	for _, host := range keys.Members.Addresses(hosts) {
		address := "https://" + host
		if plain[host] {
			address = "http://" + host
		}
		all = lists.AppendNew(all, address)
	}
	return all
}

// tlsDialer returns a dialer that checks the node's key. Each of its errors is a failed dial, because no request was
// sent.
func tlsDialer(keys client.Options) func(ctx context.Context, network, address string) (net.Conn, error) {
	if keys.Identity == nil {
		return nil
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
		defer cancel()
		conn, err := socket.DialTLS(ctx, network, address, endpoint.ClientTLS(keys.Identity, keys.Members.Trust(keys.Trust)))
		if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
			err = errors.New("the port does not speak TLS; use the address that the node file names as `api`")
		}
		if err != nil && !DialFailed(err) {
			err = &net.OpError{Op: "dial", Net: network, Err: err}
		}
		return conn, err
	}
}

// choose returns the address for the next request. With discovery, it first moves to a node that answers.
func (c *Client) choose(ctx context.Context) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.discovery
	if d == nil || d.chosen {
		return c.addresses[0], nil
	}
	first := c.firstAnswer(ctx, c.addresses)
	if first.err != nil {
		return "", first.err
	}
	i := slices.Index(c.addresses, first.address)
	c.addresses = slices.Concat(c.addresses[i:], c.addresses[:i])
	d.chosen = true
	d.members = first.members
	if d.members != nil && IsTLS(first.address) {
		d.storeMembers()
		for _, address := range withMembers(d.keys, c.addresses) { // a client that runs for long needs them too
			c.addresses = lists.AppendNew(c.addresses, address)
		}
	}
	return first.address, nil
}

// storeMembers stores the members that a trusted node has listed, so that later commands can use them too.
func (d *discovery) storeMembers() {
	var members []client.Member
	for _, m := range d.members.Members {
		if key, err := endpoint.ParseFingerprint(m.Fingerprint); err == nil {
			members = append(members, client.Member{Key: key, Address: m.Address})
		}
	}
	d.keys.Members.Learn(d.members.ResourceVersion, members)
}

// greeting is the result of asking one address for the members.
type greeting struct {
	address string
	members *status.MemberList
	err     error
}

// firstAnswer returns the first node that answers and knows the client's key. A host that is down delays it only by
// chooseDelay. If all nodes that answer refuse the key, it returns one of them without members. That node then refuses
// and logs the caller's own request.
func (c *Client) firstAnswer(ctx context.Context, addresses []string) greeting {
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	results := make(chan greeting, len(addresses))
	var failures []error
	var refusing []string
	for asked := 0; len(failures)+len(refusing) < len(addresses); {
		var next <-chan time.Time
		if asked < len(addresses) {
			go c.greet(ctx, addresses[asked], results)
			asked++
			next = time.After(chooseDelay)
		}
		select {
		case <-next:
		case g := <-results:
			if g.err == nil {
				return g
			}
			if _, refused := errors.AsType[*Error](g.err); refused {
				refusing = append(refusing, g.address)
			} else {
				failures = append(failures, g.err)
			}
		}
	}
	if len(refusing) == 0 {
		return greeting{err: errors.Join(failures...)}
	}
	return greeting{address: refusing[0]}
}

func (c *Client) greet(ctx context.Context, address string, results chan<- greeting) {
	members, err := c.At(address).Members(ctx)
	results <- greeting{address, members, err}
}

// MembersOfClient returns the members that the node in use listed for a key that may not administer the cluster. It
// returns nil for any other key, which can list the nodes instead.
func (c *Client) MembersOfClient(ctx context.Context) ([]status.MemberAddress, error) {
	if _, err := c.choose(ctx); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.discovery; d != nil && d.members != nil && !d.members.ClusterAdmin {
		return d.members.Members, nil
	}
	return nil, nil
}
