package definitions

import (
	"slices"
	"strings"
	"unicode"

	"weida/broker/control"
	"weida/cmd/weida/internal/wording"
)

// hostMax is the longest virtual host that the AMQP listener takes, in bytes.
const hostMax = 128

// host is a virtual host, which is a prefix of names in weida.
type host struct {
	virtualHost
	prefix            string
	queues, exchanges []string // the names that are carried over, without the prefix
}

// hostTable has the virtual hosts that are carried over.
type hostTable struct {
	byName   map[string]*host // nil for one that is left out
	byPrefix map[string]*host
}

// findHosts fills the table. A file that people have written may use a virtual host without listing it.
func (c *converter) findHosts() {
	c.hosts = hostTable{make(map[string]*host), make(map[string]*host)}
	f := c.file
	for _, h := range f.hosts {
		c.addHost(h)
	}
	for _, q := range f.queues {
		c.addHost(virtualHost{name: q.host})
	}
	for _, e := range f.exchanges {
		c.addHost(virtualHost{name: e.host})
	}
	for _, b := range f.bindings {
		c.addHost(virtualHost{name: b.host})
	}
	for _, p := range f.permissions {
		c.addHost(virtualHost{name: p.host})
	}
	if f.hostIsGuessed {
		c.note("virtual host", "the file names none, so it is /; --vhost chooses another")
	}
}

func (c *converter) addHost(v virtualHost) {
	if _, known := c.hosts.byName[v.name]; known {
		return
	}
	h := &host{virtualHost: v, prefix: strings.TrimPrefix(strings.Trim(v.name, "/")+"/", "/")}
	c.hosts.byName[v.name] = nil
	switch subject, other := "virtual host "+shown(v.name), c.hosts.byPrefix[h.prefix]; {
	case other != nil:
		c.note(subject, "left out with all that it has, because it would share its names with %s", shown(other.name))
	case len(h.prefix) > hostMax+1 || strings.ContainsFunc(h.prefix, unicode.IsControl):
		c.note(subject, "left out with all that it has; its name may have %d bytes and no control character", hostMax)
	default:
		c.hosts.byName[v.name], c.hosts.byPrefix[h.prefix] = h, h
		if v.limited {
			c.noteHostLimits(v.name)
		}
	}
}

func (c *converter) noteHostLimits(name string) {
	c.note("virtual host "+shown(name), "its limits are left out")
}

func (t hostTable) hasPrefixes() bool {
	return len(t.byPrefix) > 1 || len(t.byPrefix) == 1 && t.byPrefix[""] == nil
}

// owns reports whether a name of h is not also one of another host, as "shop/jobs" in the default host would be.
func (t hostTable) owns(h *host, name string) bool {
	for i := range len(name) {
		if name[i] == '/' && t.byPrefix[h.prefix+name[:i+1]] != nil {
			return false
		}
	}
	return true
}

// ownsAll reports whether h owns every name that begins with start.
func (t hostTable) ownsAll(h *host, start string) bool {
	for prefix, other := range t.byPrefix {
		if other != h && strings.HasPrefix(prefix, h.prefix+start) {
			return false
		}
	}
	return t.owns(h, start)
}

// admit reports whether a queue or an exchange can have its name. taken has the full names of the earlier ones.
func (c *converter) admit(h *host, kind control.Kind, name string, taken map[string]bool) bool {
	subject := wording.Resource(kind, h.prefix+name)
	invalid := control.ValidateQueue(h.prefix+name, control.QueueSpec{})
	switch {
	case name == "":
		c.note(subject, "left out, because it has no name")
	case invalid != nil:
		c.note(subject, "left out, because its %s", strings.TrimPrefix(invalid.Message, "metadata."))
	case !c.hosts.owns(h, name):
		c.note(subject, "left out of virtual host %s, because the name belongs to another", shown(h.name))
	case taken[h.prefix+name]:
		c.note(subject, "the file defines it again; the first definition counts")
	default:
		taken[h.prefix+name] = true
		return true
	}
	return false
}

// has reports whether a sorted list has a name.
func has(names []string, name string) bool {
	_, found := slices.BinarySearch(names, name)
	return found
}
