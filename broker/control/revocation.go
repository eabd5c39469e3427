package control

import (
	"slices"

	"weida/broker/control/feature"
	"weida/internal/lists"
)

// This file records what was revoked, so that an old manifest or backup does not bring it back unasked.
//
// A spec with a revoked secret is a harm, and a restore leaves it out. The record takes at most about 2 MB. A cluster
// that replaces a lost one cannot know what was revoked after its backup, so the chart also keeps the logins of its
// manifests in a Secret.

const (
	// RevocationsMax is how many revocations the registry keeps. A further one replaces the oldest.
	RevocationsMax = 20_000
	// revocationsPerName keeps a client that rotates its tokens often from pushing out the revocations of others.
	revocationsPerName = 1_000
	// RevocationsPerMutation bounds Mutation.Revoked.
	RevocationsPerMutation = 250
)

// Remember is the verb of a mutation of KindCluster that adds the revocations of a backup.
const Remember Verb = "remember"

// Revocation is a secret that no longer works.
type Revocation struct {
	Name string `json:"name"` // of the client or the issuer that had it
	// Secret is the fingerprint of a key, the hash of a token or a password, or a result of LoginOf.
	Secret string `json:"secret"`
}

// LoginOf returns what stands for a client or an issuer itself among its secrets.
func LoginOf(kind Kind, name string) string { return string(kind) + "/" + name }

// secrets returns all that lets somebody in as the client. c may be nil.
func (c *Client) secrets() []string {
	if c == nil {
		return nil
	}
	all := []string{LoginOf(KindClient, c.Metadata.Name)}
	if c.Spec.Fingerprint != "" {
		all = append(all, c.Spec.Fingerprint)
	}
	all = append(all, lists.Map(c.Spec.Tokens, func(t Token) string { return t.Hash })...)
	return append(all, lists.Map(c.Spec.Passwords, func(p Password) string { return p.Hash })...)
}

// revocationTable holds the latest revocations. The zero value is empty.
type revocationTable struct {
	list    []Revocation // the oldest first
	secrets map[string]bool
	counts  map[string]int // by name
}

// Revocations returns the recorded revocations, the oldest first.
func (s *State) Revocations() []Revocation { return slices.Clone(s.revoked.list) }

// IsRevoked reports whether a Revocation has that secret.
func (s *State) IsRevoked(secret string) bool { return s.revoked.secrets[secret] }

func (t *revocationTable) add(r Revocation) (added bool) {
	if t.secrets[r.Secret] {
		return false
	}
	if t.counts[r.Name] == revocationsPerName {
		t.forget(slices.IndexFunc(t.list, func(old Revocation) bool { return old.Name == r.Name }))
	} else if len(t.list) == RevocationsMax {
		t.forget(0)
	}
	insert(&t.secrets, r.Secret, true)
	insert(&t.counts, r.Name, t.counts[r.Name]+1)
	t.list = append(t.list, r)
	return true
}

func (t *revocationTable) forget(index int) {
	r := t.list[index]
	delete(t.secrets, r.Secret)
	t.counts[r.Name]--
	if t.counts[r.Name] == 0 {
		delete(t.counts, r.Name)
	}
	t.list = slices.Delete(t.list, index, index+1)
}

// noteSecrets records the secrets that a client or an issuer has lost, and forgets those that it has got back.
func (s *State) noteSecrets(name string, before, after []string) {
	if s.ClusterVersion() < feature.Revocations {
		return
	}
	for _, secret := range after {
		if s.revoked.secrets[secret] {
			s.revoked.forget(slices.IndexFunc(s.revoked.list, func(r Revocation) bool { return r.Secret == secret }))
		}
	}
	for _, secret := range before {
		if !slices.Contains(after, secret) {
			s.revoked.add(Revocation{name, secret})
		}
	}
}

// mutateIssuer changes an issuer, and records its deletion.
func (s *State) mutateIssuer(m *Mutation) Result {
	res := s.issuers.mutate(m, &s.history)
	if login := []string{LoginOf(KindIssuer, m.Name)}; res.Removed {
		s.noteSecrets(m.Name, login, nil)
	} else if res.Changed {
		s.noteSecrets(m.Name, nil, login)
	}
	return res
}

// remember applies a valid mutation with the verb Remember. It leaves out the secrets that are in use.
func (s *State) remember(m *Mutation) (res Result) {
	res.Err = m.CheckVersion(s.ClusterVersion())
	if res.Err != nil {
		return res
	}
	for _, r := range m.Revoked {
		inUse := slices.Contains(s.clients.byName[r.Name].secrets(), r.Secret) || s.clients.byKey[r.Secret] != nil ||
			s.clients.byToken[r.Secret] != nil || (r.Secret == LoginOf(KindIssuer, r.Name) && s.issuers[r.Name] != nil)
		if !inUse {
			res.Changed = s.revoked.add(r) || res.Changed
		}
	}
	return res
}

func (m *Mutation) validateRemember(refuse refuseField) *Error {
	if n := len(m.Revoked); m.Verb != Remember || m.Kind != KindCluster || n == 0 || n > RevocationsPerMutation {
		return refuse("items", "items has %d revocations: between 1 and %d are allowed", n, RevocationsPerMutation)
	}
	for _, r := range m.Revoked {
		if flaw(r.Name, 1, NameMax) != "" || flaw(r.Secret, 1, NameMax+len(KindIssuer)+1) != "" {
			return refuse("items", "items has a revocation whose name or secret is empty, too long or no plain text")
		}
	}
	return nil
}

func writeRevocations(list []Revocation, add func([]byte)) {
	for _, r := range list {
		add(appendText(appendText(nil, r.Name), r.Secret))
	}
}

func (m *Mutation) writeRevoked(add func([]byte)) { writeRevocations(m.Revoked, add) }

func (m *Mutation) readRevoked(d *decoder) {
	m.Revoked = append(m.Revoked, Revocation{d.text(), d.text()})
}

func (s *State) writeRevoked(add func([]byte)) { writeRevocations(s.revoked.list, add) }

func (s *State) readRevoked(d *decoder) {
	before := len(s.revoked.list)
	s.revoked.add(Revocation{d.text(), d.text()})
	if len(s.revoked.list) == before {
		d.Fail("the revocation is repeated, or there are too many")
	}
}
