package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/broker/wire/routing"
)

// Bounds of clients (docs/reference/limits.md).
const (
	ClientsMax         = 10_000
	ClientNameMax      = 128     // bytes
	PermissionsMax     = 256     // entries of one client's lists together
	PermissionBytesMax = 8 << 10 // bytes of these entries
)

// The roles of a client.
const (
	ClientRole = "client" // has the permissions that its spec lists
	AdminRole  = "admin"  // has all permissions, and administers the cluster
	ViewerRole = "viewer" // sees the status of the cluster, and no messages; it needs MaintenanceVersion
)

// ClientSpec is a client's key and its rights. An entry of a list is a queue's name, or a prefix followed by "*".
type ClientSpec struct {
	// Fingerprint identifies the key. A change of an existing client that omits it keeps the current key. From
	// cluster version 10 on, a new client that omits it has no key.
	Fingerprint string   `json:"fingerprint"`
	Role        string   `json:"role"` // ClientRole if empty
	Publish     []string `json:"publish,omitempty"`
	Consume     []string `json:"consume,omitempty"`
	Admin       []string `json:"admin,omitempty"`
	// Exchanges are the rights on exchanges. The lists above are about queues.
	Exchanges ExchangePermissions `json:"exchanges,omitzero"`
	// Tokens are the client's bearer tokens. In a change, nil keeps the current ones and an empty list revokes them.
	Tokens []Token `json:"tokens,omitzero"`
	// Passwords go with the client's name. In a change, nil keeps the current ones and an empty list revokes them.
	Passwords []Password `json:"passwords,omitzero"`
	// Limits bound what the client uses on each node. In a change, nil keeps the current ones and empty ones remove them.
	Limits *ClientLimits `json:"limits,omitempty"`
	// SeesStatus lets the role client also see all that a viewer sees. It needs cluster version 11.
	SeesStatus bool `json:"seesStatus,omitzero"`
	// Definition is the text of a JSON object with a user's tags and permissions, as they were written through
	// RabbitMQ's management API. It grants nothing. It needs cluster version 11.
	Definition string `json:"definition,omitzero"`
}

// Client is one client as the registry knows it. No reconciler works on it, so it is ready as soon as it is committed,
// and its deletion is a single entry.
type Client struct {
	Kind     Kind       `json:"kind"`
	Metadata Metadata   `json:"metadata"`
	Spec     ClientSpec `json:"spec"`
	Status   Status     `json:"status"`
}

func newClient(m Metadata, spec ClientSpec) *Client {
	if len(spec.Tokens) == 0 {
		spec.Tokens = nil
	}
	if len(spec.Passwords) == 0 {
		spec.Passwords = nil
	}
	if spec.Limits.OrNone() == (ClientLimits{}) {
		spec.Limits = nil
	}
	status := Status{ObservedGeneration: m.Generation, Phase: Ready}
	return &Client{Kind: KindClient, Metadata: m, Spec: spec, Status: status}
}

// clone returns a deep copy, or nil if c is nil.
func (c *Client) clone() *Client {
	if c == nil {
		return nil
	}
	return newClient(c.Metadata, c.Spec.WithDefaults())
}

// WithDefaults returns a copy of the spec as it is stored.
func (s ClientSpec) WithDefaults() ClientSpec {
	s.Role = cmp.Or(s.Role, ClientRole)
	s.Fingerprint = strings.ToLower(s.Fingerprint) // so that a key has one spelling
	s.Publish, s.Consume, s.Admin = cloneList(s.Publish), cloneList(s.Consume), cloneList(s.Admin)
	s.Exchanges = s.Exchanges.clone()
	s.Tokens, s.Passwords = slices.Clone(s.Tokens), slices.Clone(s.Passwords)
	s.Limits = s.Limits.clone()
	return s
}

// Equal reports whether two specs are the same once their defaults are filled in.
func (s ClientSpec) Equal(other ClientSpec) bool {
	s, other = s.WithDefaults(), other.WithDefaults()
	return slices.Equal(s.append(nil), other.append(nil)) && slices.Equal(s.Tokens, other.Tokens) &&
		clientFields.same(&s, &other)
}

// ValidateClient returns an error for the first invalid field of a client, or nil. It accepts an empty fingerprint.
func ValidateClient(name string, s ClientSpec) *Error {
	s = s.WithDefaults()
	refuse := func(field, format string, args ...any) *Error {
		return invalid(KindClient, name, field, field+" "+format, args...)
	}
	if why := clientNameFlaw(name); why != "" {
		return refuse("metadata.name", "%s", why)
	}
	if why := flaw(s.Fingerprint, 0, memberMax); why != "" {
		return refuse("spec.fingerprint", "%s", why)
	}
	if !knownRole(s.Role) {
		return refuse("spec.role", "%.40q is not known: use %s, %s or %s", s.Role, ClientRole, ViewerRole, AdminRole)
	}
	if field, why := tokensFlaw(s.Tokens); why != "" {
		return refuse(field, "%s", why)
	}
	if field, why := passwordsFlaw(s.Passwords); why != "" {
		return refuse(field, "%s", why)
	}
	if field, why := s.Limits.flaw(); why != "" {
		return refuse(field, "%s", why)
	}
	if why := objectFlaw(s.Definition, clientDefinitionMax); why != "" && s.Definition != "" {
		return refuse("spec.definition", "%s", why)
	}
	if s.SeesStatus && s.Role != ClientRole {
		return refuse("spec.seesStatus", "is only for the role %s, because the other roles see the status", ClientRole)
	}
	entries, bytes := 0, 0
	for _, list := range []struct {
		field    string
		patterns []string
	}{
		{"spec.publish", s.Publish},
		{"spec.consume", s.Consume},
		{"spec.admin", s.Admin},
		{"spec.exchanges.publish", s.Exchanges.Publish},
		{"spec.exchanges.consume", s.Exchanges.Consume},
		{"spec.exchanges.admin", s.Exchanges.Admin},
	} {
		if s.Role == AdminRole && len(list.patterns) > 0 {
			return refuse(list.field, "would not limit the role %s, which has every permission: leave it out, or use "+
				"the role %s", AdminRole, ClientRole)
		}
		if s.Role == ViewerRole && len(list.patterns) > 0 {
			return refuse(list.field, "does not go with the role %s, which only sees status: leave it out, or use the "+
				"role %s", ViewerRole, ClientRole)
		}
		for i, pattern := range list.patterns {
			if why := patternFlaw(pattern); why != "" {
				return refuse(fmt.Sprintf("%s[%d]", list.field, i), "%s", why)
			}
			if entries, bytes = entries+1, bytes+len(pattern); entries > PermissionsMax || bytes > PermissionBytesMax {
				return refuse(list.field, "is too long: a client's lists may have %d entries and %d bytes together; "+
					"use a prefix such as orders.*", PermissionsMax, PermissionBytesMax)
			}
		}
	}
	return nil
}

func knownRole(role string) bool {
	return role == ClientRole || role == ViewerRole || role == AdminRole
}

// clientNameFlaw is plainNameFlaw for a client, whose name may also begin with - or _.
func clientNameFlaw(name string) string {
	if beginsWithSign(name) {
		name = "a" + name[1:]
	}
	return plainNameFlaw(name)
}

// plainNameFlaw returns what is wrong with a name, or "". A valid name is safe in a log and as a file name.
func plainNameFlaw(name string) string {
	if why := flaw(name, 1, ClientNameMax); why != "" {
		return why
	}
	for i, r := range name {
		alphanumeric := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9'
		if !alphanumeric && (i == 0 || !strings.ContainsRune("._-@", r)) {
			return fmt.Sprintf("has the character %q: use ASCII letters and digits, and after the first also . _ - @", r)
		}
	}
	return ""
}

func patternFlaw(pattern string) string {
	if why := flaw(pattern, 1, NameMax); why != "" {
		return why
	}
	if prefix, ok := strings.CutSuffix(pattern, routing.DefaultHostPattern); ok && !strings.ContainsAny(prefix, "*/") {
		return ""
	}
	if strings.Contains(strings.TrimSuffix(pattern, "*"), "*") {
		return fmt.Sprintf("%.80q has a * before its end: write a name, or a prefix followed by *", pattern)
	}
	return ""
}

// append encodes the spec without its tokens and its permissions on exchanges.
func (s *ClientSpec) append(b []byte) []byte {
	b = appendText(appendText(b, s.Fingerprint), s.Role)
	return appendTexts(appendTexts(appendTexts(b, s.Publish), s.Consume), s.Admin)
}

func (d *decoder) clientSpec() ClientSpec {
	return ClientSpec{Fingerprint: d.text(), Role: d.text(), Publish: d.texts(), Consume: d.texts(), Admin: d.texts()}
}
