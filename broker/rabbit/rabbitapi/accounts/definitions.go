package accounts

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/internal/lists"
)

// hostLimits is the component of the parameter that has the limits of a virtual host.
const hostLimits = "vhost-limits"

// Definitions are this package's sections of a definitions file. The file of one host has only Parameters.
type Definitions struct {
	Hosts            []Host            `json:"vhosts,omitzero"`
	Users            []User            `json:"users,omitzero"`
	Permissions      []Permission      `json:"permissions,omitzero"`
	TopicPermissions []topicPermission `json:"topic_permissions,omitzero"`
	Parameters       []Parameter       `json:"parameters"`
}

// topicPermission limits the routing keys with which a user uses an exchange.
type topicPermission struct {
	User  string `json:"user"`
	Write string `json:"write"`
	Read  string `json:"read"`
}

// NoTopicPermissions refuses a topic permission.
func NoTopicPermissions() error {
	return httpapi.Bad("weida cannot limit the routing keys of a user; without a topic permission, it may use all")
}

// Parameter is a runtime parameter. This package takes only those with the limits of a virtual host.
type Parameter struct {
	Host      string          `json:"vhost"`
	Component string          `json:"component"`
	Name      string          `json:"name"`
	Value     json.RawMessage `json:"value"`
}

// Export returns all definitions, without the hashes of passwords.
func (s *Store) Export() Definitions {
	prefixes := slices.Sorted(maps.Keys(s.prefixesInUse()))
	users, _ := s.Users("") // only a name can be unknown
	permissions, _ := s.Permissions("", "")
	d := Definitions{
		Hosts: lists.Map(prefixes, s.Describe), Users: users, Permissions: append([]Permission{}, permissions...),
		TopicPermissions: []topicPermission{},
	}
	for _, l := range s.LimitsOfHosts(prefixes) {
		d.Parameters = append(d.Parameters, Parameter{l.Host, hostLimits, "limits", httpapi.Encode(l.Value)})
	}
	return d
}

// Import writes definitions. A user without a field for its password keeps the one that it has.
// guest gets no first password.
func (s *Store) Import(d Definitions) error {
	for _, t := range d.TopicPermissions {
		if t.Write != ".*" || t.Read != ".*" {
			return about("topic permission of the user", t.User, NoTopicPermissions())
		}
	}
	for _, h := range d.Hosts {
		if _, err := s.PutHost(h); err != nil {
			return about("virtual host", h.Name, err)
		}
	}
	for _, p := range d.Parameters {
		if err := s.importLimits(p); err != nil {
			return about("limits of the virtual host", p.Host, err)
		}
	}
	for _, u := range d.Users {
		keepPassword := (u.Password == nil && u.PasswordHash == nil) || s.isNewGuestPassword(u)
		if _, err := s.putUser(u, keepPassword); err != nil {
			return about("user", u.Name, err)
		}
	}
	for _, p := range d.Permissions {
		if _, err := s.PutPermission(p); err != nil {
			return about("permission of the user "+httpapi.Quoted(p.User)+" in", p.Host, err)
		}
	}
	return nil
}

func (s *Store) importLimits(p Parameter) error {
	if p.Component != hostLimits {
		return nil
	}
	var limits Limits
	if json.Unmarshal(p.Value, &limits) != nil {
		return httpapi.Bad("the value is not an object of whole numbers")
	}
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if err := s.SetHostLimit(p.Host, name, new(limits[name])); err != nil {
			return err
		}
	}
	return nil
}

// about names the entry of a file that was refused.
func about(what, name string, err error) error {
	no, ok := errors.AsType[*httpapi.Refusal](err)
	if !ok || (no.Status != http.StatusBadRequest && no.Status != http.StatusNotFound) {
		return fmt.Errorf("the %s %s: %w", what, httpapi.Quoted(name), err)
	}
	return httpapi.Bad("the %s %s: %s", what, httpapi.Quoted(name), no.Detail)
}
