package definitions

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
	"weida/internal/lists"
	"weida/internal/text/pattern"
)

// clientBuilder makes the spec of one client. It grants nothing that the user may not do in RabbitMQ.
type clientBuilder struct {
	*converter
	subject string
	spec    control.ClientSpec
	// bindsByWrite says that the user may bind something on which the client gets no admin.
	bindsByWrite bool
	slashNames   []string // of the default host, on which it gets a permission
	cut          int      // the permissions beyond the limits of a client
}

// right is the names in a virtual host for which a user may do something.
type right struct {
	key     string            // rights with the same key are equal
	entries []entry           // all their names are in the right
	parts   []string          // every name in the right contains one of them
	matches func(string) bool // decides for any name
	flaw    string            // why the entries are not the whole expression, or ""
}

// permitted returns the right that the expression of a permission gives.
func (c *converter) permitted(source string) right {
	r, known := c.rights[source]
	if known {
		return r
	}
	p, ok := pattern.CompileRabbitMQ(cmp.Or(source, "^$")) // RabbitMQ reads the empty expression in this way
	r, complete := rightOfPattern(p, strconv.Quote(source))
	if !ok {
		r.flaw = "cannot be evaluated, and grants nothing"
	} else if !complete {
		r.flaw = "is no name or prefix; it gets only the names in the file that match"
	}
	c.rights[source] = r
	return r
}

// grant adds a user's permissions in one virtual host.
func (b *clientBuilder) grant(h *host, p permission, topics []topicPermission) {
	configure, write, read := b.rightOf(h, "configure", p.configure), b.rightOf(h, "write", p.write),
		b.rightOf(h, "read", p.read)
	// Admin also makes a resource the target of bindings, for which RabbitMQ wants write.
	admin := configure.and(write)
	if slices.ContainsFunc(configure.entries, func(e entry) bool { return !admin.has(e) }) ||
		!admin.includes(configure, &h.queues) || !admin.includes(configure, &h.exchanges) {
		b.noteIn(h, "it gets admin only where it has both configure and write, because admin also allows binding")
	}
	lacksAdmin := slices.ContainsFunc(write.entries, func(e entry) bool { return !admin.has(e) }) ||
		!admin.includes(write, &h.exchanges)
	b.bindsByWrite = b.bindsByWrite || (lacksAdmin && len(read.parts) > 0)
	s, x := &b.spec, &b.spec.Exchanges
	if write.matches(control.DefaultExchange) { // that exchange reaches every queue
		s.Publish = append(s.Publish, b.list(h, b.permitted(".*"), &h.queues)...)
	}
	s.Consume = append(s.Consume, b.list(h, read, &h.queues)...)
	queueAdmin := admin
	if h.limits.forbids(maxQueues) { // an entry would let the client create queues
		queueAdmin = right{key: admin.key + " in the file", parts: admin.parts, matches: admin.matches}
	}
	s.Admin = append(s.Admin, b.list(h, queueAdmin, &h.queues)...)
	for _, t := range topics {
		if t.host == p.host && t.exchange != "" {
			write = b.restrict(h, write, t.exchange, t.write, "publish")
			read = b.restrict(h, read, t.exchange, t.read, "consume")
		}
	}
	x.Publish = append(x.Publish, b.list(h, write, &h.exchanges)...)
	x.Consume = append(x.Consume, b.list(h, read, &h.exchanges)...)
	x.Admin = append(x.Admin, b.list(h, admin, &h.exchanges)...)
}

func (b *clientBuilder) noteIn(h *host, format string, args ...any) {
	b.note(b.subject+" in virtual host "+shown(h.name), format, args...)
}

func (b *clientBuilder) rightOf(h *host, action, source string) right {
	r := b.permitted(source)
	if r.flaw != "" {
		b.noteIn(h, "%s %s %s", action, shown(source), r.flaw)
	}
	return r
}

// restrict takes an exchange out of a right, unless its topic permission allows every routing key.
func (b *clientBuilder) restrict(h *host, r right, exchange, keys, action string) right {
	if allowed := b.permitted(keys); allowed.has(entry{prefix: true}) && allowed.matches("") || !r.matches(exchange) {
		return r
	}
	b.noteIn(h, "it gets no %s on the exchange %s, and no prefix that covers it, because a topic permission limits the "+
		"keys to %s", action, shown(exchange), shown(keys))
	return right{
		key: r.key + "-" + strconv.Quote(exchange), parts: r.parts,
		entries: slices.DeleteFunc(slices.Clone(r.entries), func(e entry) bool { return e.covers(entry{text: exchange}) }),
		matches: func(name string) bool { return name != exchange && r.matches(name) },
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
	both := right{key: r.key + "&" + other.key, entries: entries, parts: r.parts}
	if slices.Contains(r.parts, "") {
		both.parts = other.parts
	}
	both.matches = func(name string) bool { return r.matches(name) && other.matches(name) }
	return both
}

// includes reports whether r has those of the names that are in another right.
func (r right) includes(other right, names *nameSet) bool {
	return len(names.matching(r.and(other))) == len(names.matching(other))
}

// permissionList is a right as the permissions of a client.
type permissionList struct {
	patterns []string // at most as many as a client may have
	cut      int      // the further ones
	notes    []string
}

// listKey identifies a permissionList. Many users have the same right.
type listKey struct {
	names *nameSet
	right string
}

// list returns a right on the host's queues or exchanges as permissions.
func (b *clientBuilder) list(h *host, r right, names *nameSet) []string {
	l, known := b.lists[listKey{names, r.key}]
	if !known {
		l = b.newList(h, r, names)
		b.lists[listKey{names, r.key}] = l
	}
	for _, note := range l.notes {
		b.noteIn(h, "%s", note)
	}
	b.cut += l.cut
	if h.prefix == "" && !b.o.SoleHost {
		hasSlash := func(p string) bool { return strings.Contains(p, "/") && !strings.Contains(p, "*") }
		b.slashNames = lists.AppendNew(b.slashNames, lists.Filter(l.patterns, hasSlash)...)
	}
	return l.patterns
}

// newList lets the names stand in for what no entry expresses.
func (c *converter) newList(h *host, r right, names *nameSet) (l permissionList) {
	var prefixes []entry
	defaultHost := h.prefix == "" && !c.o.SoleHost // its prefixes leave out the names with a slash
	add := func(e entry) {
		hasSlash := defaultHost && strings.Contains(e.text, "/")
		covers := func(p entry) bool { return p.covers(e) && !hasSlash }
		if e == (entry{text: control.DefaultExchange}) || // the permissions on queues stand for it
			slices.ContainsFunc(prefixes, covers) {
			return
		}
		granted, note := c.review(h, e, names)
		if note != "" {
			l.notes = append(l.notes, note)
		}
		if granted && defaultHost && e.prefix {
			l.patterns, prefixes = append(l.patterns, e.text+routing.DefaultHostPattern), append(prefixes, e)
		} else if granted && e.prefix {
			l.patterns, prefixes = append(l.patterns, h.prefix+e.text+"*"), append(prefixes, e)
		} else if granted {
			l.patterns = append(l.patterns, h.prefix+e.text)
		}
	}
	serverNames := entry{rabbitspec.ServerNamePrefix, true}
	for _, e := range slices.SortedFunc(slices.Values(r.entries), widestFirst) {
		if names != &h.queues || !reachesReplyQueues(h, e) {
			add(e)
		} else if e.covers(serverNames) {
			add(serverNames)
		}
	}
	for _, name := range names.matching(r) {
		add(entry{text: name})
	}
	slices.Sort(l.patterns)
	l.patterns = slices.Compact(l.patterns)
	l.cut = max(len(l.patterns)-control.PermissionsMax, 0)
	l.patterns = l.patterns[:len(l.patterns)-l.cut]
	return l
}

// reachesReplyQueues reports whether an entry is meant for the server's names, and covers queues of the nodes. Of the
// server's names, a user of RabbitMQ can use only those with rabbitspec.ServerNamePrefix.
func reachesReplyQueues(h *host, e entry) bool {
	replies := entry{routing.ReplyQueuePrefix, true}
	return h.prefix == "" && strings.HasPrefix(e.text, "amq") && (e.covers(replies) || replies.covers(e))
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

// review grants an entry if its permission covers only that entry, and only in its virtual host.
func (c *converter) review(h *host, e entry, names *nameSet) (granted bool, note string) {
	const onlyNames = "it gets only the names in the file, because "
	defaultHost := h.prefix == "" && !c.o.SoleHost
	switch full := h.prefix + e.text; {
	case full == "" && (c.o.SoleHost || c.hosts.hasPrefixes()):
	case full == "":
		return true, "it can create no name that has a slash" + c.flagHint("--sole-vhost allows that, and grants *")
	case defaultHost && strings.Contains(full, "/") && (e.prefix || !names.has(full)):
		return false, onlyNames + shown(full) + " has a slash, and would belong to a virtual host that is added later"
	case e.prefix && !defaultHost && !c.hosts.ownsAll(h, e.text):
		return false, onlyNames + shown(full+"*") + " would cover another virtual host"
	case !c.hosts.owns(h, e.text):
		return false, "it gets no permission on " + shown(full) + ", which belongs to another virtual host"
	case strings.Contains(full, "*") || control.ValidateQueue(full+"*", control.QueueSpec{}) != nil:
		return false, "it gets no permission on " + shown(full) + ", which a permission cannot name"
	}
	return true, ""
}
