package definitions

import (
	"maps"
	"slices"
	"strings"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
)

// convertUsers makes a client of each user, also of one that may do nothing. An apply then ends the access that an
// earlier import has given.
func (c *converter) convertUsers() error {
	users := make(map[string]user)
	for _, u := range c.file.users { // as in RabbitMQ, a later entry replaces an earlier one
		users[u.name] = u
	}
	granted := make(map[string][]permission)
	for _, p := range c.file.permissions {
		// As in RabbitMQ, a later permission for a virtual host replaces an earlier one.
		replaced := func(earlier permission) bool { return earlier.host == p.host }
		granted[p.user] = append(slices.DeleteFunc(granted[p.user], replaced), p)
		if !users[p.user].listed {
			users[p.user] = user{name: p.user}
		}
	}
	topics := make(map[string][]topicPermission)
	for _, t := range c.file.topicPermissions {
		topics[t.user] = append(topics[t.user], t)
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		c.convertUser(users[name], granted[name], topics[name])
	}
	if c.o.Passwords {
		return c.convertPasswords(users)
	}
	c.revokeClearedPasswords(users)
	return nil
}

func (c *converter) convertUser(u user, permissions []permission, topics []topicPermission) {
	b := &clientBuilder{converter: c, subject: wording.Resource(control.KindClient, u.name)}
	b.spec.Fingerprint = control.ImportFingerprint(u.name)
	if invalid := control.ValidateClient(u.name, b.spec); invalid != nil {
		c.note(b.subject, "left out, because its %s", strings.TrimPrefix(invalid.Message, "metadata."))
		return
	}
	switch {
	case u.limits.forbids(maxConnections) || u.limits.forbids(maxChannels):
		c.note(b.subject, "it gets no permission, because a limit of 0 locks its user out")
	case b.takesRoles() && slices.Contains(u.tags, "administrator"):
		b.spec.Role = control.AdminRole
		b.limit(u)
	default:
		b.grantAll(u, permissions, topics)
		b.limit(u)
	}
	c.Clients = append(c.Clients, specset.Resource[control.ClientSpec]{Name: u.name, Spec: b.spec})
}

// Policymaker is the tag that lets a user change the policies of the virtual hosts in which it has a permission.
const Policymaker = "policymaker"

// userRecord is the Definition of a client whose user has rights that no permission stands for.
type userRecord struct {
	control.ClientOrigin

	Tags []string `json:"tags"`
}

func (c *converter) takesRoles() bool { return c.o.TagsAndLimits || c.o.Development }

// grantAll gives the client its user's permissions. Only a client without any can be a viewer.
func (b *clientBuilder) grantAll(u user, permissions []permission, topics []topicPermission) {
	for _, p := range permissions {
		if h := b.hosts.byName[p.host]; h != nil && !h.limits.forbids(maxConnections) {
			b.grant(h, p, topics)
		}
	}
	entries := b.fit()
	if entries == 0 && b.takesRoles() && slices.Contains(u.tags, "monitoring") {
		b.spec.Role = control.ViewerRole
		return
	}
	record := userRecord{control.ClientOrigin{Imported: true, SoleHost: b.o.SoleHost}, []string{"management"}}
	if b.takesRoles() && slices.Contains(u.tags, Policymaker) {
		record.Tags = []string{Policymaker}
		u.tags = slices.DeleteFunc(slices.Clone(u.tags), func(tag string) bool { return tag == Policymaker })
	}
	record.Names = b.slashNames
	isWide := new(control.Mutation{Name: u.name, Client: &b.spec}).NeedsConversion() // the record keeps it so
	if entries > 0 && (b.bindsByWrite || record.Tags[0] == Policymaker || isWide || record.Names != nil) {
		b.spec.Definition = textOf(record)
	}
	if len(u.tags) > 0 {
		hint := "; only the roles viewer and admin see the whole cluster, and a viewer has no permissions"
		if !b.takesRoles() && (slices.Contains(u.tags, "administrator") || slices.Contains(u.tags, "monitoring")) {
			hint = "; --tags-and-limits makes an admin of an administrator, and a viewer of a user that only monitors"
		}
		b.note(b.subject, "its tags are left out: %s; it sees only what it has a permission on%s",
			shown(strings.Join(u.tags, ",")), hint)
	}
	if entries == 0 {
		b.note(b.subject, "it gets no permission")
	}
}

// limit gives the client its user's limit of connections. Empty limits remove those of an earlier import.
func (b *clientBuilder) limit(u user) {
	if !b.o.TagsAndLimits {
		if len(u.limits) > 0 {
			b.note(b.subject, "its limits are left out%s", b.flagHint("--tags-and-limits carries over "+maxConnections))
		}
		return
	}
	if u.listed {
		b.spec.Limits = &control.ClientLimits{Connections: u.limits[maxConnections]}
	}
	for _, name := range slices.Sorted(maps.Keys(u.limits)) {
		if name == maxConnections {
			b.note(b.subject, "its %s counts on each node, and not in the whole cluster", name)
		} else {
			b.note(b.subject, "its limit %s is left out", shown(name))
		}
	}
}

// hasAccess reports whether a client's role or its permissions let it do anything.
func hasAccess(s control.ClientSpec) bool {
	x := s.Exchanges
	return s.WithDefaults().Role != control.ClientRole ||
		len(slices.Concat(s.Publish, s.Consume, s.Admin, x.Publish, x.Consume, x.Admin)) > 0
}

// fit cuts the lists to the limits of a client, and returns how many entries remain. Messages come before admin.
func (b *clientBuilder) fit() (entries int) {
	s, size, cut := &b.spec, 0, b.cut
	for _, list := range []*[]string{
		&s.Consume, &s.Exchanges.Publish, &s.Publish, &s.Exchanges.Consume, &s.Admin, &s.Exchanges.Admin,
	} {
		slices.Sort(*list)
		*list = slices.DeleteFunc(*list, func(pattern string) bool {
			if entries == control.PermissionsMax || size+len(pattern) > control.PermissionBytesMax {
				cut++
				return true
			}
			entries, size = entries+1, size+len(pattern)
			return false
		})
	}
	if cut > 0 {
		b.note(b.subject, "%d of its %d permissions are left out, because a client may have %d with %s; replace names by "+
			"prefixes", cut, cut+entries, control.PermissionsMax, wording.Size(control.PermissionBytesMax))
	}
	return entries
}
