package broker

import (
	"slices"

	"weida/broker/access"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint"
)

// apiKeys are the keys that may call the admin API over TLS: those of the access table, and those of the nodes.
// `weida doctor` uses a node's key. That key is an admin on its own node, because whoever can read it has the data
// directory too. On other members it has no permission, and may only ask for the version.
type apiKeys struct {
	*access.Table
	own      endpoint.Fingerprint
	registry *registry.Registry
	logins   *access.Logins
}

func (n *Node) newAPIKeys() *apiKeys {
	k := &apiKeys{Table: n.access, own: n.Fingerprint(), registry: n.cluster.Registry}
	k.logins = access.NewLogins(k)
	return k
}

// Package access finds this interface at run time, so it is checked here.
var _ access.TokenKeys = (*apiKeys)(nil)

// Logins gives all ports one limit on the logins that wait for the registry.
func (k *apiKeys) Logins() *access.Logins { return k.logins }

// Lookup implements access.Keys.
func (k *apiKeys) Lookup(key endpoint.Fingerprint) (access.Principal, bool) {
	if key == k.own {
		return access.Trusted(key, endpoint.RoleAdmin), true
	}
	if who, ok := k.Table.Lookup(key); ok {
		return who, true
	}
	var members []control.Node
	k.registry.Read(func(s *control.State) { members = s.Nodes() })
	text := key.String()
	if slices.ContainsFunc(members, func(n control.Node) bool { return n.Spec.Fingerprint == text }) {
		return access.Trusted(key, endpoint.RoleNode), true
	}
	return access.Principal{}, false
}
