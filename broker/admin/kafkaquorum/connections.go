package kafkaquorum

import (
	"net/netip"
	"slices"
	"sync"
)

// connections keeps the number of connections within ConnectionsMax. A new one is always accepted, so that silent
// clients cannot lock others out.
type connections struct {
	mu   sync.Mutex
	list []*connection // guarded by mu; the longest idle first
}

type connection struct {
	host netip.Addr // of the client
	end  func()
}

// add registers a connection. Above the limit it ends the longest idle connection of the host that has the most.
func (cs *connections) add(host netip.Addr, end func()) *connection {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := &connection{host, end}
	if cs.list = append(cs.list, c); len(cs.list) <= ConnectionsMax {
		return c
	}
	count := make(map[netip.Addr]int)
	most := 0
	for _, x := range cs.list {
		count[x.host]++
		most = max(most, count[x.host])
	}
	i := slices.IndexFunc(cs.list, func(x *connection) bool { return count[x.host] == most })
	cs.list[i].end()
	cs.list = slices.Delete(cs.list, i, i+1)
	return c
}

// touch notes that a connection has sent a request.
func (cs *connections) touch(c *connection) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if i := slices.Index(cs.list, c); i >= 0 {
		cs.list = append(slices.Delete(cs.list, i, i+1), c)
	}
}

func (cs *connections) count() int {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(cs.list)
}

func (cs *connections) remove(c *connection) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.list = slices.DeleteFunc(cs.list, func(x *connection) bool { return x == c })
}
