package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/internal/varint"
)

// ClientTable holds the clients of a registry. The zero value is empty.
type ClientTable struct {
	byName  map[string]*Client // a stored client is replaced, never changed
	byKey   map[string]*Client
	byToken map[string]*Client // by hash
	version uint64
	// bindsByPublish is set from feature.BindsByPublish on; see bindingDenial.
	bindsByPublish bool
}

// ClientsOf returns a registry's clients. The table changes with the state.
func ClientsOf(s *State) *ClientTable { return &s.clients }

// Version is a number that differs whenever the clients may differ. It is not part of the replicated state.
func (t *ClientTable) Version() uint64 { return t.version }

// List returns all clients in order of name. Their lists of permissions are shared and must not be changed.
func (t *ClientTable) List() []Client { return inOrder(t.byName) }

// withKey returns the client that has a key, or nil.
func (t *ClientTable) withKey(fingerprint string) *Client {
	return t.byKey[strings.ToLower(fingerprint)]
}

func (t *ClientTable) put(c *Client) {
	insert(&t.byName, c.Metadata.Name, c)
	if c.Spec.Fingerprint != "" {
		insert(&t.byKey, c.Spec.Fingerprint, c)
	}
	for _, token := range c.Spec.Tokens {
		insert(&t.byToken, token.Hash, c)
	}
}

func (t *ClientTable) remove(c *Client) {
	delete(t.byName, c.Metadata.Name)
	delete(t.byKey, c.Spec.Fingerprint)
	for _, token := range c.Spec.Tokens {
		delete(t.byToken, token.Hash)
	}
}

// mutate applies a valid mutation that the cluster version allows.
func (t *ClientTable) mutate(m *Mutation, clusterVersion uint32, nodes *nodeTable, h *history) Result {
	old := t.byName[m.Name]
	if err := t.admit(m, old, clusterVersion, nodes); err != nil {
		return Result{Client: old.clone(), Err: err}
	}
	now, event := old, Deleted
	if m.Verb != Delete {
		spec := m.Client.WithDefaults()
		meta := Metadata{Name: m.Name, UID: h.index, CreationTimestamp: m.At}
		if event = Added; old != nil {
			if spec.Fingerprint == "" {
				spec.Fingerprint = old.Spec.Fingerprint
			}
			if spec.Tokens == nil {
				spec.Tokens = old.Spec.Tokens
			}
			keepEnds(spec.Tokens, old.Spec.Tokens)
			if spec.Passwords == nil {
				spec.Passwords = old.Spec.Passwords
			}
			if spec.Limits == nil {
				spec.Limits = old.Spec.Limits
			}
			if spec.Equal(old.Spec) {
				return Result{Client: old.clone()}
			}
			meta, event = old.Metadata, Modified
		}
		meta.Generation, meta.ResourceVersion = meta.Generation+1, h.index
		now = newClient(meta, spec)
	}
	if old != nil {
		t.remove(old)
	}
	t.version = h.index
	h.add(Change{
		Version: h.index, Event: event, Kind: KindClient, Name: m.Name, UID: now.Metadata.UID, Client: now,
	})
	res := Result{Client: now.clone(), Changed: true, Removed: event == Deleted}
	if res.Removed {
		res.Client.Metadata.ResourceVersion = h.index
	} else {
		t.put(now)
	}
	return res
}

// admit returns why a mutation is refused, or nil. old is the client of that name, or nil.
func (t *ClientTable) admit(m *Mutation, old *Client, clusterVersion uint32, nodes *nodeTable) *Error {
	refuse := func(r Reason, format string, args ...any) *Error {
		return &Error{Reason: r, Kind: KindClient, Name: m.Name, Message: fmt.Sprintf(format, args...)}
	}
	var meta *Metadata
	if old != nil {
		meta = &old.Metadata
	}
	if err := m.admit(meta, len(t.byName), ClientsMax); err != nil || m.Verb == Delete {
		return err
	}
	key := m.Client.Fingerprint
	if key == "" && old == nil && clusterVersion < feature.KeylessClients {
		return invalid(KindClient, m.Name, "spec.fingerprint", "spec.fingerprint is missing, and a new client needs a "+
			"key until the cluster has version 10; `weida client add` makes one")
	}
	if other := t.withKey(key); other != nil && other != old {
		return refuse(Exists, "the key %s belongs to client %q; each client needs its own key", key, other.Metadata.Name)
	}
	if other := t.tokenHolder(m.Client.Tokens, old); other != nil {
		return refuse(Exists, "one of the tokens belongs to client %q; each client needs its own tokens", other.Metadata.Name)
	}
	for _, n := range nodes.sorted() {
		if strings.EqualFold(n.Spec.Fingerprint, key) {
			return refuse(Exists, "the key %s belongs to node %q; a client needs its own key", key, n.Metadata.Name)
		}
	}
	return nil
}

// clientSizeMin is the fewest bytes that a client takes in a snapshot.
const clientSizeMin = 7 + 5

func (t *ClientTable) append(b []byte, clusterVersion uint32) []byte {
	b = varint.Append(b, uint64(len(t.byName)))
	for _, c := range t.List() {
		b = c.Spec.append(appendMetadata(b, &c.Metadata))
		if clusterVersion >= DeliveryVersion {
			b = appendTokens(b, c.Spec.Tokens)
		}
	}
	return b
}

// specs yields each client's encoded name and its spec, in order of name.
func (t *ClientTable) specs(yield func([]byte, *ClientSpec) bool) {
	for _, name := range slices.Sorted(maps.Keys(t.byName)) {
		if !yield(appendText(nil, name), &t.byName[name].Spec) {
			return
		}
	}
}

// readSpecKey reads a name of specs. It returns nil unless that client's role has lists of permissions.
func (t *ClientTable) readSpecKey(d *decoder) *ClientSpec {
	if c := t.byName[d.text()]; c != nil && c.Spec.Role == ClientRole {
		return &c.Spec
	}
	return nil
}

// readAnySpecKey is readSpecKey for a client of any role.
func (t *ClientTable) readAnySpecKey(d *decoder) *ClientSpec {
	if c := t.byName[d.text()]; c != nil {
		return &c.Spec
	}
	return nil
}

// clients reads the clients of a snapshot.
func (d *decoder) clients(s *State) {
	s.clients.version = s.version
	last := ""
	for range d.count(clientSizeMin) {
		meta, spec := d.metadata(), d.clientSpec()
		if s.ClusterVersion() >= DeliveryVersion {
			spec.Tokens = d.tokens()
		}
		c := newClient(meta, spec)
		if d.Err != nil {
			return
		}
		why := ""
		switch key := c.Spec.Fingerprint; {
		case (key == "" && s.ClusterVersion() < feature.KeylessClients) || key != strings.ToLower(key) ||
			s.clients.withKey(key) != nil:
			why = "fingerprint is empty, not in lower case, or duplicate"
		case !knownRole(c.Spec.Role):
			why = "unknown role"
		case s.clients.tokenHolder(c.Spec.Tokens, nil) != nil:
			why = "duplicate token"
		}
		d.check(s, KindClient, &c.Metadata, &c.Status, last, why)
		s.clients.put(c)
		last = c.Metadata.Name
	}
}
