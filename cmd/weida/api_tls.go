package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

const (
	httpsPrefix = "https://"
	// connectTimeout bounds a connection's TCP and TLS handshakes.
	connectTimeout = 10 * time.Second
	// chooseDelay is how long a node has to answer before the next one is asked too.
	chooseDelay = 500 * time.Millisecond
)

// remoteNodes is what an api needs to reach nodes over TLS.
type remoteNodes struct {
	options client.Options    // the client's key, and the nodes that it trusts
	list    *admin.MemberList // from the node in use; nil if it refused the key
	chosen  bool              // the first address has answered
}

// newSecureAPI returns a client that shows the key of o on https addresses, and accepts only the nodes that o trusts.
func newSecureAPI(o client.Options, bases ...string) *api {
	a := newAPI(bases...)
	a.remote = &remoteNodes{options: o}
	a.http.Transport = &http.Transport{
		MaxIdleConnsPerHost: batchMax, IdleConnTimeout: apiIdleTimeout, DialTLSContext: a.remote.dial,
	}
	return a
}

// withMembers adds the nodes that the context's admin addresses lack: those of its messaging addresses, and the learnt
// members. A node's api port has the number of its messaging port.
func withMembers(o client.Options, bases []string) (all []string) {
	var hosts []string
	plain := make(map[string]bool)
	for _, base := range bases {
		_, host, _ := strings.Cut(base, "://")
		hosts, plain[host] = append(hosts, host), !isHTTPS(base)
	}
	for _, host := range o.Addrs {
		if _, _, err := net.SplitHostPort(host); err == nil {
			hosts = append(hosts, host)
		}
	}
	for _, host := range o.Members.Addresses(hosts) {
		base := httpsPrefix + host
		if plain[host] {
			base = "http://" + host
		}
		if !slices.Contains(all, base) {
			all = append(all, base)
		}
	}
	return all
}

// learn stores the members that a trusted node has listed, so that later commands can use them too.
func (r *remoteNodes) learn(list *admin.MemberList) {
	var members []client.Member
	for _, m := range list.Members {
		if key, err := endpoint.ParseFingerprint(m.Fingerprint); err == nil {
			members = append(members, client.Member{Key: key, Address: m.Address})
		}
	}
	r.options.Members.Learn(list.ResourceVersion, members)
}

// dial connects and checks the node's key. Every error counts as a failed dial, because no request was sent.
func (r *remoteNodes) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d := tls.Dialer{
		NetDialer: &net.Dialer{Timeout: connectTimeout},
		Config:    endpoint.ClientTLS(r.options.Identity, r.options.Members.Trust(r.options.Trust)),
	}
	conn, err := d.DialContext(ctx, network, address)
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
		err = errors.New("the port does not speak TLS; use the address that the node file names as `api`")
	}
	if err != nil && !dialFailed(err) {
		err = &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return conn, err
}

// greeting is the result of asking one address for the members.
type greeting struct {
	base string
	list *admin.MemberList
	err  error
}

// choose moves to the first node that answers and knows the client's key. It does not wait long for any one node, so a
// host that is down delays a command only by chooseDelay. If all nodes that answer refuse the key, choose moves to one
// of them, which then refuses and logs the command's own request.
func (a *api) choose(ctx context.Context) error {
	r := a.remote
	if r == nil || r.chosen {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	bases := slices.Clone(a.bases)
	results := make(chan greeting, len(bases))
	var failures []error
	var refusing []string
	for asked := 0; len(failures)+len(refusing) < len(bases); {
		var next <-chan time.Time
		if asked < len(bases) {
			go greet(ctx, &api{bases: []string{bases[asked]}, http: a.http}, results)
			asked++
			next = time.After(chooseDelay)
		}
		select {
		case <-next:
		case g := <-results:
			if g.err == nil {
				a.use(g.base, g.list)
				return nil
			}
			if _, refused := errors.AsType[*apiError](g.err); refused {
				refusing = append(refusing, g.base)
			} else {
				failures = append(failures, g.err)
			}
		}
	}
	if len(refusing) == 0 {
		return errors.Join(failures...)
	}
	a.use(refusing[0], nil)
	return nil
}

// greet asks the only address of a for the members.
func greet(ctx context.Context, a *api, results chan<- greeting) {
	g := greeting{base: a.base(), list: &admin.MemberList{}}
	var b []byte
	if b, _, g.err = a.once(ctx, http.MethodGet, "/v1/members", nil, nil); g.err == nil {
		if err := json.Unmarshal(b, g.list); err != nil {
			g.err = a.badResponse(err)
		}
	}
	results <- g
}

// use makes base the address in use. list is its answer, or nil.
func (a *api) use(base string, list *admin.MemberList) {
	i := slices.Index(a.bases, base)
	a.bases = slices.Concat(a.bases[i:], a.bases[:i])
	a.remote.chosen, a.remote.list = true, list
	if list != nil && isHTTPS(base) {
		a.remote.learn(list)
	}
}

// next gives up the address in use.
func (a *api) next() {
	a.bases = append(a.bases[1:], a.bases[0])
	if a.remote != nil {
		a.remote.chosen = false
	}
}

// nodeNames maps node keys to names, as namesByKey does. It returns nil if the names are not available.
func (a *api) nodeNames(ctx context.Context) map[string]string {
	if a.choose(ctx) != nil {
		return nil
	}
	if r := a.remote; r != nil && r.list != nil && !r.list.ClusterAdmin {
		names := make(map[string]string)
		for _, m := range r.list.Members {
			names[m.Fingerprint] = m.Name
		}
		return names
	}
	nodes, err := a.list(ctx, nodeKind)
	if err != nil {
		return nil
	}
	return namesByKey(nodes)
}

// members returns the nodes of the cluster.
func (a *api) members(ctx context.Context) ([]admin.MemberAddress, error) {
	b, _, err := a.do(ctx, http.MethodGet, "/v1/members", nil, nil)
	if err != nil {
		return nil, err
	}
	var list admin.MemberList
	if err := json.Unmarshal(b, &list); err != nil {
		return nil, a.badResponse(fmt.Errorf("decode the members: %w", err))
	}
	return list.Members, nil
}

func isHTTPS(base string) bool { return strings.HasPrefix(base, httpsPrefix) }

// isNotAllowed reports whether a node refused a request for lack of a permission.
func isNotAllowed(err error) bool {
	refused, ok := errors.AsType[*apiError](err)
	return ok && refused.code() == wire.NotAllowed
}
