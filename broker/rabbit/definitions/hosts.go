package definitions

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

// host is a virtual host, which is a prefix of names in weida.
type host struct {
	virtualHost
	prefix            string
	queues, exchanges nameSet // the names that are carried over, without the prefix
}

// hostTable has the virtual hosts that are carried over.
type hostTable struct {
	byName   map[string]*host // nil for one that is left out
	byPrefix map[string]*host
	prefixes []string // the keys of byPrefix, sorted
}

// findHosts fills the table. A file that people have written may use a virtual host without listing it.
func (c *converter) findHosts() {
	c.hosts = hostTable{byName: make(map[string]*host), byPrefix: make(map[string]*host)}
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
	for _, p := range f.policies {
		c.addHost(virtualHost{name: p.host})
	}
	for _, p := range f.parameters {
		if h := c.hosts.byName[p.host]; h != nil && p.component == hostLimits {
			h.limits = p.limits
		}
	}
	c.hosts.prefixes = slices.Sorted(maps.Keys(c.hosts.byPrefix))
	for _, prefix := range c.hosts.prefixes {
		c.noteHostLimits(c.hosts.byPrefix[prefix])
	}
	if f.hostIsGuessed {
		c.note("virtual host", "the file names none, so it is /%s", c.flagHint("--vhost chooses another"))
	}
}

func (c *converter) addHost(v virtualHost) {
	if _, known := c.hosts.byName[v.name]; known {
		return
	}
	prefix, err := rabbitspec.PrefixOf(v.name)
	h := &host{virtualHost: v, prefix: prefix}
	c.hosts.byName[v.name] = nil
	switch subject, other := "virtual host "+shown(v.name), c.hosts.byPrefix[h.prefix]; {
	case err != nil:
		c.note(subject, "left out with all that it has; its name may have %d bytes and no control character",
			rabbitspec.HostMax)
	case other != nil:
		c.note(subject, "left out with all that it has, because it would share its names with %s", shown(other.name))
	default:
		c.hosts.byName[v.name], c.hosts.byPrefix[h.prefix] = h, h
	}
}

// noteHostLimits says what becomes of a host's limits. The permissions stand for those of 0.
func (c *converter) noteHostLimits(h *host) {
	for _, name := range slices.Sorted(maps.Keys(h.limits)) {
		switch subject := "virtual host " + shown(h.name); {
		case name == maxConnections && h.limits.forbids(name):
			c.note(subject, "no client gets a permission in it, because its %s is 0", name)
		case name == maxQueues && h.limits.forbids(name):
			c.note(subject, "clients get admin only on its queues in the file, because its %s is 0", name)
		default:
			c.note(subject, "its limits are left out; a Quota can limit its queues, and a Client its connections")
		}
	}
}

// convertHosts creates the virtual hosts. The default one exists, so it gets a Definition only for a default type.
func (c *converter) convertHosts() {
	for _, prefix := range c.hosts.prefixes {
		h := c.hosts.byPrefix[prefix]
		record := hostRecord{h.description, append([]string{}, h.tags...), typeNamed(h.defaultQueueType)}
		subject := "virtual host " + shown(h.name)
		switch record.DefaultQueueType {
		case classic, quorum, stream:
		case "", "undefined":
			record.DefaultQueueType = ""
		default:
			c.note(subject, "its default_queue_type is left out, because %s is none of classic, quorum and stream",
				shown(h.defaultQueueType))
			record.DefaultQueueType = ""
		}
		isOuter := func(other string) bool { return other != "" && other != prefix && strings.HasPrefix(prefix, other) }
		switch {
		case prefix == "" && cmp.Or(record.DefaultQueueType, classic) == classic:
		case slices.ContainsFunc(c.hosts.prefixes, isOuter):
			c.note(subject, "it is not created, because its names lie within another one; later queues get no default type")
		default:
			name := h.name
			if prefix == "" {
				name = "/"
			}
			c.addDefinition(subject,
				control.DefinitionSpec{Type: routing.HostDefinition, VirtualHost: name, Value: textOf(record)})
		}
	}
}

// hostRecord is the value of a virtual host's Definition.
type hostRecord struct {
	Description      string   `json:"description"`
	Tags             []string `json:"tags"`
	DefaultQueueType string   `json:"default_queue_type,omitempty"`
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
	i, found := slices.BinarySearch(t.prefixes, h.prefix+start)
	if found && start == "" { // that is h itself
		i++
	}
	return (i == len(t.prefixes) || !strings.HasPrefix(t.prefixes[i], h.prefix+start)) && t.owns(h, start)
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
