package accounts

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
)

// The tags that give a client a role.
const (
	administrator = "administrator"
	monitoring    = "monitoring"
)

// userRecord is ClientSpec.Definition. Its permissions have no user.
type userRecord struct {
	control.ClientOrigin

	Tags        Tags         `json:"tags"`
	Limits      Limits       `json:"limits,omitempty"` // those that are not positive
	Permissions []Permission `json:"permissions,omitempty"`
}

// account is a client as a user. It has only those parts of the record that agree with the client's rights.
type account struct {
	client control.Client // has only a name if it does not exist
	tags   Tags
	limits Limits
	grants map[string]*grant // by the prefix of the host
	origin control.ClientOrigin
}

// grant is a user's permission in one virtual host.
type grant struct {
	lists   control.ClientSpec // has only the lists
	written *Permission        // nil unless the lists are its translation
}

func (u *account) exists() bool { return u.client.Metadata.UID != 0 }

// isLockedOut reports whether a limit of 0 takes all rights from the user.
func (u *account) isLockedOut() bool {
	connections, limitsConnections := u.limits[maxConnections]
	channels, limitsChannels := u.limits[maxChannels]
	return (limitsConnections && connections == 0) || (limitsChannels && channels == 0)
}

func (s *Store) findClient(name string) (int, bool) {
	return slices.BinarySearchFunc(s.reg.Clients, name, func(c control.Client, name string) int {
		return strings.Compare(c.Metadata.Name, name)
	})
}

// account reads the client with a name.
func (s *Store) account(name string) *account {
	u := &account{client: control.Client{Metadata: control.Metadata{Name: name}}, grants: make(map[string]*grant)}
	if i, found := s.findClient(name); found {
		u.client = s.reg.Clients[i]
		u.origin.Imported = definitions.IsImported(u.client)
	}
	spec := &u.client.Spec
	record := decodeRecord[userRecord](spec.Definition)
	u.origin.SoleHost = record.SoleHost
	u.origin.Names = record.Names
	s.splitLists(u)
	hasRights := len(u.grants) > 0 || spec.Role != control.ClientRole || spec.SeesStatus
	u.limits = record.Limits
	maps.DeleteFunc(u.limits, func(_ string, value int64) bool { return value > 0 || (value == 0 && hasRights) })
	if n := spec.Limits.OrNone().Connections; n > 0 {
		u.limits = u.limits.with(maxConnections, new(int64(n)))
	}
	u.tags = record.Tags
	if !u.isLockedOut() {
		u.tags = effectiveTags(spec, record.Tags)
	}
	for _, p := range record.Permissions {
		prefix, err := rabbitspec.PrefixOf(p.Host)
		t := s.translate(p)
		if err != nil || t.err != nil {
			continue
		}
		// An admin and a user that is locked out have no lists. They get them back when that ends.
		effective := cmp.Or(u.grants[prefix], new(grant))
		if spec.Role == control.AdminRole || u.isLockedOut() || sameLists(&effective.lists, &t.lists) {
			u.grants[prefix] = &grant{t.lists, &p}
		}
	}
	return u
}

// splitLists sorts the client's permissions by their hosts.
func (s *Store) splitLists(u *account) {
	for i, list := range listsOf(&u.client.Spec) {
		for _, pattern := range *list {
			prefix := s.prefixOfPattern(pattern)
			if u.grants[prefix] == nil {
				u.grants[prefix] = new(grant)
			}
			own := listsOf(&u.grants[prefix].lists)[i]
			*own = append(*own, pattern)
		}
	}
}

func sameLists(a, b *control.ClientSpec) bool {
	return slices.EqualFunc(listsOf(a), listsOf(b), func(x, y *[]string) bool {
		return slices.Equal(slices.Sorted(slices.Values(*x)), slices.Sorted(slices.Values(*y)))
	})
}

// effectiveTags corrects the written tags by the role that the client has.
func effectiveTags(spec *control.ClientSpec, written Tags) Tags {
	isAdmin := spec.Role == control.AdminRole
	monitors := spec.Role == control.ViewerRole || spec.SeesStatus
	tags := slices.DeleteFunc(written, func(tag string) bool {
		return !isAdmin && (tag == administrator || (tag == monitoring && !monitors))
	})
	switch {
	case isAdmin && !slices.Contains(tags, administrator):
		return append(tags, administrator)
	case monitors && !slices.Contains(tags, monitoring):
		return append(tags, monitoring)
	case spec.Definition == "" && len(tags) == 0:
		return Tags{"management"} // every client may use the management API
	}
	return tags
}

// spec returns the client's spec for the account. It keeps the key, the tokens and the other limits.
func (u *account) spec() control.ClientSpec {
	before := &u.client.Spec
	limits := before.Limits.OrNone()
	limits.Connections = uint64(max(u.limits[maxConnections], 0))
	spec := control.ClientSpec{
		Role: control.ClientRole, Fingerprint: before.Fingerprint, Tokens: before.Tokens, Passwords: before.Passwords,
	}
	if before.Limits != nil || limits.Connections > 0 {
		spec.Limits = &limits
	}
	record := userRecord{ClientOrigin: u.origin, Tags: append(Tags{}, u.tags...), Limits: maps.Clone(u.limits)}
	maps.DeleteFunc(record.Limits, func(_ string, value int64) bool { return value > 0 })
	hasLists := !u.isLockedOut() && !slices.Contains(u.tags, administrator)
	for _, prefix := range slices.Sorted(maps.Keys(u.grants)) {
		g := u.grants[prefix]
		if g.written != nil {
			record.Permissions = append(record.Permissions, *g.written)
		}
		for i, list := range listsOf(&spec) {
			if hasLists {
				*list = append(*list, *listsOf(&g.lists)[i]...)
			}
		}
	}
	spec.Definition = encodeRecord(record)
	switch monitors := slices.Contains(u.tags, monitoring); {
	case u.isLockedOut():
	case slices.Contains(u.tags, administrator):
		spec.Role = control.AdminRole
	case monitors && len(patternsOf(&spec)) == 0:
		spec.Role = control.ViewerRole
	default:
		spec.SeesStatus = monitors
	}
	return spec
}

// patternInto returns a permission for another host that covers the host with a prefix, or "".
func (u *account) patternInto(prefix string) string {
	for _, pattern := range patternsOf(&u.client.Spec) {
		if reachesInto(pattern, prefix) {
			return pattern
		}
	}
	return ""
}

// errUnchanged ends a change of an account that has nothing to do.
var errUnchanged = errors.New("nothing is to change")

// changeUser stores the account that change leaves. It calls change again if the client has changed meanwhile.
func (s *Store) changeUser(name string, change func(*account) error) error {
	err := s.retry(func() error {
		u := s.account(name)
		before := u.client.Spec
		s.recordExact(u)
		if err := change(u); err != nil {
			return err
		}
		spec := u.spec()
		if u.exists() && spec.Equal(before) {
			return errUnchanged
		}
		return apply(s, control.KindClient, u.client.Metadata, spec)
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

// changeExisting is changeUser for a user that must exist.
func (s *Store) changeExisting(name string, change func(*account) error) error {
	return s.changeUser(name, func(u *account) error {
		if !u.exists() {
			return noUser(name)
		}
		return change(u)
	})
}
