package client

import (
	"slices"
	"sync"

	"weida/broker/endpoint"
	"weida/broker/wire"
)

// Member is a node of a cluster.
type Member struct {
	Key     endpoint.Fingerprint
	Address string // HOST:PORT; empty if unknown
}

// Members holds the members of a cluster, as trusted nodes have reported them. The zero value is empty and ready. It is
// safe for concurrent use, and the clients of one cluster may share it. A nil *Members is always empty.
type Members struct {
	mu      sync.Mutex
	version uint64   // guarded by mu; the highest that was reported
	list    []Member // guarded by mu; never modified

	named []Member // the context file's pairs of key and address

	saving sync.Mutex   // orders the writes of cache
	cache  *memberCache // nil if the members are kept only in memory
}

// knownMax bounds the members that a client knows: a full list, and as many from older lists and redirects.
const knownMax = 2 * wire.MembersMax

// List returns the known members.
func (m *Members) List() []Member {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.list)
}

// Trust returns base, and the keys of the known members as nodes.
func (m *Members) Trust(base *endpoint.Trust) *endpoint.Trust {
	list := m.List()
	if len(list) == 0 {
		return base
	}
	roles := make(map[endpoint.Fingerprint]endpoint.Role, len(list))
	for _, member := range list {
		roles[member.Key] = endpoint.RoleNode
	}
	return base.With(roles)
}

// Learn records the members that a trusted node has at a version of its registry. The list replaces the known members
// unless its version is lower. It then only adds to them: its node may lag, or its cluster may have been recovered from
// an older copy. An empty list is ignored.
func (m *Members) Learn(version uint64, list []Member) {
	if m == nil || len(list) == 0 {
		return
	}
	m.saving.Lock()
	defer m.saving.Unlock()
	m.mu.Lock()
	before := m.list
	if version > 0 && version >= m.version {
		m.version, m.list = version, nil
	}
	m.list = slices.Clone(m.list)
	for _, member := range list {
		if len(m.list) < knownMax && !slices.Contains(m.list, member) {
			m.list = append(m.list, member)
		}
	}
	version, list = m.version, m.list
	m.mu.Unlock()
	if m.cache != nil && !slices.Equal(before, list) {
		m.cache.save(version, list)
	}
}

// Addresses returns the given addresses and those of the known members, in the order in which to try them. The given
// ones come first, except those of nodes that have left the cluster, which come last.
func (m *Members) Addresses(given []string) []string {
	list := m.List()
	if len(list) == 0 {
		return given
	}
	var first, last []string
	for _, addr := range given {
		if m.left(addr, list) {
			last = append(last, addr)
		} else {
			first = append(first, addr)
		}
	}
	for _, member := range list {
		if member.Address != "" && !slices.Contains(first, member.Address) {
			first = append(first, member.Address)
		}
	}
	return append(first, last...)
}

// left reports whether the context file pairs addr with a key, and neither of them is in list.
func (m *Members) left(addr string, list []Member) bool {
	i := slices.IndexFunc(m.named, func(n Member) bool { return n.Address == addr })
	return i >= 0 && !slices.ContainsFunc(list, func(n Member) bool {
		return n.Address == addr || n.Key == m.named[i].Key
	})
}
