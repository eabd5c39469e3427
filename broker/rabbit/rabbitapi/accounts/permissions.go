package accounts

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

// Permission is what a user may do in a virtual host.
type Permission struct {
	User      string     `json:"user,omitempty"`
	Host      string     `json:"vhost"`
	Configure Expression `json:"configure"`
	Write     Expression `json:"write"`
	Read      Expression `json:"read"`
}

// Expression is a regular expression. An empty one differs from one that is left out.
type Expression struct {
	text   string
	stated bool
}

// MarshalText implements encoding.TextMarshaler.
func (e Expression) MarshalText() ([]byte, error) { return []byte(e.text), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (e *Expression) UnmarshalText(text []byte) error {
	*e = Expression{string(text), true}
	return nil
}

// approximate is a comment in an expression. It marks rights that no permission of RabbitMQ stands for exactly.
const approximate = "(?#approximate)"

// translation is the result of definitions.PermissionIn. Its lists are shared.
type translation struct {
	lists control.ClientSpec
	err   error
}

func (s *Store) translate(p Permission) translation {
	p.User = ""
	t, known := s.translations[p]
	if known {
		return t
	}
	prefix, _ := rabbitspec.PrefixOf(p.Host) // the callers check the host
	t.lists, t.err = definitions.PermissionIn(prefix, p.Configure.text, p.Write.text, p.Read.text)
	if s.translations == nil {
		s.translations = make(map[Permission]translation)
	}
	s.translations[p] = t
	return t
}

// permissionOf returns a grant as it was written, or else a permission that describes its lists.
func (s *Store) permissionOf(prefix string, g *grant) (_ Permission, exact bool) {
	if g.written != nil {
		return *g.written, true
	}
	l, x := &g.lists, &g.lists.Exchanges
	write := x.Publish
	if len(l.Publish) > 0 {
		write = append(slices.Clip(write), prefix+control.DefaultExchange)
	}
	p := Permission{
		Host: s.NameOf(prefix), Configure: expressionOf(prefix, l.Admin, x.Admin), Write: expressionOf(prefix, write),
		Read: expressionOf(prefix, l.Consume, x.Consume),
	}
	if t := s.translate(p); t.err == nil && sameLists(l, &t.lists) {
		return p, true
	}
	for _, e := range []*Expression{&p.Configure, &p.Write, &p.Read} {
		e.text = approximate + e.text
	}
	return p, false
}

// expressionOf returns the expression for the names of some patterns in the host with a prefix.
func expressionOf(prefix string, patterns ...[]string) Expression {
	var parts []string
	for _, pattern := range slices.Concat(patterns...) {
		name := strings.TrimPrefix(strings.Replace(pattern, routing.DefaultHostPattern, "*", 1), prefix)
		if name == "*" {
			return Expression{".*", true}
		}
		parts = append(parts, strings.Replace(regexp.QuoteMeta(name), `\*`, ".*", 1))
	}
	if len(parts) == 0 {
		return Expression{"^$", true}
	}
	slices.Sort(parts)
	return Expression{"^(" + strings.Join(slices.Compact(parts), "|") + ")$", true}
}

// recordExact records the permissions that were not written through this API and can be expressed in it. They then
// outlast a time in which the client has no lists.
func (s *Store) recordExact(u *account) {
	for prefix, g := range u.grants {
		if p, exact := s.permissionOf(prefix, g); exact {
			g.written = &p
		}
	}
}

// Permissions returns those in a host and of a user. An empty name stands for all.
func (s *Store) Permissions(host, user string) (list []Permission, _ error) {
	wanted, err := s.findHost(host)
	if err != nil && host != "" {
		return nil, err
	}
	users, err := s.Users(user)
	for _, described := range users {
		u := s.account(described.Name)
		for _, prefix := range slices.Sorted(maps.Keys(u.grants)) {
			if host == "" || prefix == wanted {
				p, _ := s.permissionOf(prefix, u.grants[prefix])
				p.User = described.Name
				list = append(list, p)
			}
		}
	}
	return list, err
}

// PolicyHosts returns the prefixes of the virtual hosts in which a user is a policymaker.
func (s *Store) PolicyHosts(user string) []string {
	u := s.account(user)
	if u.isLockedOut() || !slices.Contains(u.tags, definitions.Policymaker) {
		return nil
	}
	return slices.Collect(maps.Keys(u.grants))
}

// PutPermission sets a user's permission in a virtual host.
func (s *Store) PutPermission(p Permission) (created bool, _ error) {
	if !p.Configure.stated || !p.Write.stated || !p.Read.stated {
		return false, httpapi.Bad("a permission needs configure, write and read")
	}
	user := p.User
	p.User = ""
	err := s.changeUser(user, func(u *account) error {
		prefix, err := s.findHost(p.Host)
		if err != nil || !u.exists() {
			return httpapi.Bad("vhost_or_user_not_found")
		}
		created = u.grants[prefix] == nil
		if !created {
			if shown, _ := s.permissionOf(prefix, u.grants[prefix]); shown == p {
				return errUnchanged
			}
		}
		t := s.translate(p)
		if t.err != nil {
			return httpapi.Bad("the permission of the user %s: %v", user, t.err)
		}
		all := Expression{".*", true}
		if full := s.translate(Permission{"", p.Host, all, all, all}); !sameLists(&t.lists, &full.lists) {
			if err := s.checkNoWiderPattern(u, prefix); err != nil {
				return err
			}
		}
		u.grants[prefix] = &grant{t.lists, &p}
		if invalid := control.ValidateClient(user, u.spec()); invalid != nil {
			return httpapi.Bad("%v", invalid)
		}
		if prefix == "" || s.createdHosts()[prefix] != nil {
			return nil
		}
		return s.writeHost(p.Host, func(*hostRecord) {}) // its Definition keeps later hosts out of its names
	})
	return created, err
}

// checkNoWiderPattern refuses to limit a user in a host that its permission for another host covers.
func (s *Store) checkNoWiderPattern(u *account, prefix string) error {
	if pattern := u.patternInto(prefix); pattern != "" {
		return httpapi.Bad("the user %s would keep its access through the permission %s; first set its permission in %s "+
			"again", u.client.Metadata.Name, httpapi.Quoted(pattern), httpapi.Quoted(s.NameOf(s.prefixOfPattern(pattern))))
	}
	return nil
}

// DeletePermission ends a user's permission in a virtual host.
func (s *Store) DeletePermission(host, user string) error {
	return s.changeExisting(user, func(u *account) error {
		prefix, err := s.findHost(host)
		if err != nil {
			return err
		}
		if err := s.checkNoWiderPattern(u, prefix); err != nil {
			return err
		}
		if u.grants[prefix] == nil {
			return notFound("permission of the user %s in %s", user, httpapi.Quoted(host))
		}
		delete(u.grants, prefix)
		return nil
	})
}
