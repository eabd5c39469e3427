// Package accounts translates the virtual hosts, users, permissions and limits of RabbitMQ's management API.
// docs/rabbitmq-definitions.md describes the rules.
//
// A user is a Client, whose spec also holds the tags and permissions as they were written. One entry of the control log
// changes both, and only if the client is as it was read. A virtual host is a Definition, and its limit a Quota.
//
// A read compares what was written with the resource that has the effect. If they differ, it shows the effect.
package accounts

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
)

// attemptsMax limits how often a change is tried. An attempt fails only if another change has succeeded.
const attemptsMax = 200

// Store serves one request. Its errors are refusals, or errors of the admin API.
type Store struct {
	ctx     context.Context
	admin   *adminclient.Client
	current func() (status.Registry, error) // nil in a dry run
	reg     status.Registry

	// These are derived from reg when they are first needed.
	created      map[string]*control.Definition // by prefix
	inUse        map[string]bool                // by prefix
	translations map[Permission]translation
}

// Open returns a Store that changes the cluster through admin. current returns a registry that has all earlier changes.
func Open(ctx context.Context, admin *adminclient.Client, current func() (status.Registry, error)) (*Store, error) {
	s := &Store{ctx: ctx, admin: admin, current: current}
	return s, s.refresh()
}

// DryRun returns a Store that changes only its own copy of a registry.
func DryRun(reg status.Registry) *Store { return &Store{reg: reg} }

func (s *Store) refresh() (err error) {
	s.created = nil
	s.inUse = nil
	if s.current != nil {
		s.reg, err = s.current()
	}
	return err
}

// retry calls change until no other change has come between its reads and its write. The Store then shows the result.
func (s *Store) retry(change func() error) error {
	for range attemptsMax {
		err := change()
		if err != nil && !adminclient.HasCode(err, wire.Conflict) {
			return err
		}
		if stale := s.refresh(); stale != nil || err == nil {
			return stale
		}
	}
	return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted, "too many changes of it are under way")
}

// apply gives a resource a spec, unless it has changed since it had the metadata seen. That has only a name if the
// resource did not exist. What a client has set up passes to the caller instead of stopping, as it goes on in RabbitMQ.
func apply[Spec any](s *Store, kind control.Kind, seen control.Metadata, spec Spec) error {
	m := control.Mutation{Verb: control.Apply, Kind: kind, Name: seen.Name, At: 1}
	kinds.SetSpec(&m, &spec)
	if invalid := m.Validate(); invalid != nil {
		return httpapi.Bad("%v", invalid)
	}
	if s.current == nil {
		s.pretend(&m)
		return nil
	}
	o := adminclient.ChangeOptions{Expected: &seen.ResourceVersion, TakeOver: true}
	_, err := s.admin.Apply(s.ctx, adminclient.NewManifest(kind, seen.Name, spec), o)
	return err
}

// pretend applies a mutation to the copy of a dry run. No later check depends on a quota.
func (s *Store) pretend(m *control.Mutation) {
	meta := control.Metadata{Name: m.Name, UID: 1}
	if m.Definition != nil {
		others := slices.DeleteFunc(slices.Clone(s.reg.Definitions), func(d control.Definition) bool {
			return d.Metadata.Name == m.Name
		})
		s.reg.Definitions = append(others, control.Definition{Metadata: meta, Spec: *m.Definition})
	}
	if m.Client != nil {
		i, found := s.findClient(m.Name)
		before, after := s.reg.Clients[:i], s.reg.Clients[i:]
		if found {
			after = after[1:]
		}
		s.reg.Clients = slices.Concat(before, []control.Client{{Metadata: meta, Spec: m.Client.WithDefaults()}}, after)
	}
}

// remove deletes a resource at once. It is no error if the resource is gone already.
func (s *Store) remove(kind control.Kind, name string, o adminclient.DeleteOptions) error {
	_, err := s.admin.Delete(s.ctx, kind, name, o)
	if adminclient.HasCode(err, wire.NoSuchResource) {
		return nil
	}
	return err
}

func notFound(format string, args ...any) error {
	return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "there is no "+format, args...)
}

// Tags are written as a list, or as one text with commas.
type Tags []string

// UnmarshalJSON implements json.Unmarshaler. The result is nil only for null.
func (t *Tags) UnmarshalJSON(b []byte) error {
	var list []string
	if b[0] == '"' {
		b = slices.Concat([]byte("["), b, []byte("]"))
	}
	err := json.Unmarshal(b, &list)
	if err != nil || list == nil {
		return err
	}
	*t = Tags{}
	for tag := range strings.SplitSeq(strings.Join(list, ","), ",") {
		tag = strings.TrimSpace(tag)
		if tag != "" {
			*t = append(*t, tag)
		}
	}
	return nil
}

// encodeRecord returns the text of what was written.
func encodeRecord[Record hostRecord | userRecord](r Record) string {
	text, err := json.Marshal(r)
	if err != nil {
		panic(fmt.Sprintf("bug: accounts: cannot encode a record: %v", err))
	}
	return string(text)
}

// decodeRecord leaves out the fields that a manifest has given another type.
func decodeRecord[Record hostRecord | userRecord](text string) (r Record) {
	_ = json.Unmarshal([]byte(text), &r)
	return r
}
