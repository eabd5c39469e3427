package doctor

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/endpoint"
)

// API is an admin API, and the keys with which to call it. Without an Identity it is a loopback port.
type API struct {
	Address  string
	Identity *endpoint.Identity
	Trust    *endpoint.Trust
}

func (a API) client() *adminclient.Client {
	o := adminclient.Options{Identity: a.Identity, Trust: a.Trust, Timeout: adminTimeout, NoKeepAlive: true}
	if a.Identity == nil {
		return o.New("http://" + a.Address)
	}
	return o.New("https://" + a.Address)
}

// OwnAPI returns the node's admin API over TLS, on which the node's own key is an admin. It returns false if the node
// has no such port, or its key cannot be read.
func (t *Target) OwnAPI() (API, bool) {
	host, port, err := net.SplitHostPort(t.API)
	if err != nil {
		return API{}, false
	}
	key := probeKey(t.Data)
	id, own, err := identity(t, &key)
	if err != nil || !own {
		return API{}, false
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "localhost"
	}
	return API{net.JoinHostPort(host, port), id, trustNode(id.Fingerprint())}, true
}

func trustNode(key endpoint.Fingerprint) *endpoint.Trust {
	return endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{key: endpoint.RoleNode})
}

// askBuilds asks nodes for their versions over TLS, at the port numbers of their messaging ports. It leaves out those
// that do not answer.
func askBuilds(ctx context.Context, id *endpoint.Identity, nodes []Seed) []PeerBuild {
	list := make([]PeerBuild, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			key, err := endpoint.ParseFingerprint(n.Fingerprint)
			if err != nil || n.Address == "" {
				return
			}
			if v, err := (API{n.Address, id, trustNode(key)}).client().Version(ctx); err == nil {
				list[i] = PeerBuild{n.Name, *v}
			}
		})
	}
	all.Wait()
	return slices.DeleteFunc(list, func(b PeerBuild) bool { return b.Name == "" })
}

// Cluster is a cluster that is checked from another host.
type Cluster struct {
	Identity *endpoint.Identity // a client's key
	Nodes    []Seed
}

// gatherCluster probes the ports of each node from this host, and asks for its version.
func gatherCluster(ctx context.Context, t *Target) *Facts {
	c := t.Cluster
	f := &Facts{At: time.Now(), Remote: true, Builds: Builds{Mine: t.Version}}
	for _, n := range c.Nodes {
		f.Peers = append(f.Peers, Peer{Seed: n})
	}
	for _, address := range t.Peers {
		f.Peers = append(f.Peers, Peer{Seed: Seed{Address: address}})
	}
	var all sync.WaitGroup
	for i := range f.Peers {
		if p := &f.Peers[i]; p.Address == "" {
			p.Why = "its address is not known yet"
		} else {
			all.Go(func() { reach(ctx, p, c.Identity) })
		}
	}
	f.Builds.Peers = askBuilds(ctx, c.Identity, c.Nodes)
	all.Wait()
	return f
}
