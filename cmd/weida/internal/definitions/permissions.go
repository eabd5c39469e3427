package definitions

import (
	"cmp"
	"slices"
	"strings"

	"weida/broker/control"
)

// clientBuilder makes the spec of one client. It grants nothing that the user may not do in RabbitMQ.
type clientBuilder struct {
	*converter
	subject string
	spec    control.ClientSpec
}

// right is the names in a virtual host for which a user may do something.
type right struct {
	entries []entry           // all their names are in the right
	matches func(string) bool // decides for any name
}

var everyName = right{[]entry{{prefix: true}}, func(string) bool { return true }}

// grant adds a user's permissions in one virtual host.
func (b *clientBuilder) grant(h *host, p permission) {
	configure, write, read := b.rightOf(h, "configure", p.configure), b.rightOf(h, "write", p.write),
		b.rightOf(h, "read", p.read)
	// Admin also makes a resource the target of bindings, for which RabbitMQ wants write.
	admin := configure.and(write)
	if !admin.includes(configure, slices.Concat(h.queues, h.exchanges)) {
		b.noteIn(h, "it gets admin only where it has both configure and write, because admin also allows binding")
	}
	s, x := &b.spec, &b.spec.Exchanges
	if write.matches(control.DefaultExchange) { // that exchange reaches every queue
		s.Publish = append(s.Publish, b.list(h, everyName, h.queues)...)
	}
	s.Consume = append(s.Consume, b.list(h, read, h.queues)...)
	s.Admin = append(s.Admin, b.list(h, admin, h.queues)...)
	for _, t := range b.file.topicPermissions {
		if t.user == p.user && t.host == p.host && t.exchange != "" {
			write = b.restrict(h, write, t.exchange, t.write, "publish")
			read = b.restrict(h, read, t.exchange, t.read, "consume")
		}
	}
	x.Publish = append(x.Publish, b.list(h, write, h.exchanges)...)
	x.Consume = append(x.Consume, b.list(h, read, h.exchanges)...)
	x.Admin = append(x.Admin, b.list(h, admin, h.exchanges)...)
}

func (b *clientBuilder) noteIn(h *host, format string, args ...any) {
	b.note(b.subject+" in virtual host "+shown(h.name), format, args...)
}

func (b *clientBuilder) rightOf(h *host, action, source string) right {
	p, ok := compilePattern(cmp.Or(source, "^$")) // RabbitMQ reads the empty expression in this way
	entries, complete := p.entries()
	if !ok {
		b.noteIn(h, "%s %s cannot be evaluated, and grants nothing", action, shown(source))
	} else if !complete {
		b.noteIn(h, "%s %s is no name or prefix; it gets only the names in the file that match", action, shown(source))
	}
	return right{entries, p.matches}
}

// restrict takes an exchange out of a right, unless its topic permission allows every routing key.
func (b *clientBuilder) restrict(h *host, r right, exchange, keys, action string) right {
	p, _ := compilePattern(cmp.Or(keys, "^$"))
	entries, _ := p.entries()
	if slices.Contains(entries, entry{prefix: true}) && p.matches("") || !r.matches(exchange) {
		return r
	}
	b.noteIn(h, "it gets no %s on the exchange %s, and no prefix that covers it, because a topic permission limits the "+
		"keys to %s", action, shown(exchange), shown(keys))
	return right{
		slices.DeleteFunc(slices.Clone(r.entries), func(e entry) bool { return e.covers(entry{text: exchange}) }),
		func(name string) bool { return name != exchange && r.matches(name) },
	}
}

// has reports whether all names of an entry are in the right.
func (r right) has(e entry) bool {
	return !e.prefix && r.matches(e.text) || slices.ContainsFunc(r.entries, func(own entry) bool { return own.covers(e) })
}

// and returns the names that are in both rights.
func (r right) and(other right) right {
	entries := slices.DeleteFunc(slices.Concat(r.entries, other.entries), func(e entry) bool {
		return !r.has(e) || !other.has(e)
	})
	return right{entries, func(name string) bool { return r.matches(name) && other.matches(name) }}
}

// includes reports whether r has the entries of another right, and those of the names that are in it.
func (r right) includes(other right, names []string) bool {
	return !slices.ContainsFunc(other.entries, func(e entry) bool { return !r.has(e) }) &&
		!slices.ContainsFunc(names, func(name string) bool { return other.matches(name) && !r.matches(name) })
}

// list returns a right as a list of permissions. names are the host's queues or exchanges. They stand in for what no
// entry expresses.
func (b *clientBuilder) list(h *host, r right, names []string) (list []string) {
	var prefixes []entry
	add := func(e entry) {
		if slices.ContainsFunc(prefixes, func(p entry) bool { return p.covers(e) }) || !b.isGrantable(h, e) {
			return
		}
		if list = append(list, h.prefix+e.text); e.prefix {
			list[len(list)-1] += "*"
			prefixes = append(prefixes, e)
		}
	}
	for _, e := range slices.SortedFunc(slices.Values(r.entries), widestFirst) {
		add(e)
	}
	for _, name := range names {
		if r.matches(name) {
			add(entry{text: name})
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func widestFirst(a, b entry) int {
	rank := func(e entry) int {
		if e.prefix {
			return len(e.text)
		}
		return FileMax
	}
	return cmp.Compare(rank(a), rank(b))
}

// isGrantable reports whether a permission for an entry covers only that entry, and only in its virtual host.
func (b *clientBuilder) isGrantable(h *host, e entry) bool {
	full := h.prefix + e.text
	switch {
	case e == entry{text: control.DefaultExchange}: // the permissions on queues stand for it
	case full == "" && !b.o.SoleHost:
		hint := ""
		if !b.hosts.hasPrefixes() {
			hint = "; --sole-vhost grants *"
		}
		b.noteIn(h, "it gets only the names in the file, because * would cover other virtual hosts too%s", hint)
	case e.prefix && !b.hosts.ownsAll(h, e.text):
		b.noteIn(h, "it gets only the names in the file, because %s would cover another virtual host", shown(full+"*"))
	case !b.hosts.owns(h, e.text):
		b.noteIn(h, "it gets no permission on %s, which belongs to another virtual host", shown(full))
	case strings.Contains(full, "*") ||
		control.ValidateQueue(full+"*", control.QueueSpec{}) != nil:
		b.noteIn(h, "it gets no permission on %s, which a permission cannot name", shown(full))
	default:
		return true
	}
	return false
}
