package kubernetes

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/password"
	"weida/internal/lists"
)

// logins has the credentials that the manifests have ever given to each client and issuer, by KIND/NAME. A credential
// is the fingerprint of a key, or the hash of a token or a password. A cluster lacks the revocations from before
// cluster version 12, and a restored one those since its backup. Only this record tells those from new credentials.
type logins map[string]grants

// grants has the time at which each credential was first given. The key "" stands for the resource itself.
type grants map[string]time.Time

// grantsKept bounds the record of one resource, because each hash of a password is slow to compare.
const grantsKept = 32

func (r *Release) readLogins() (logins, error) {
	l := make(logins)
	if text := r.admin.Data[loginsFile]; text != nil {
		return l, json.Unmarshal(text, &l)
	}
	return l, nil
}

func (r *Release) saveLogins(ctx context.Context, l logins) error {
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return r.saveAdmin(ctx, folder(r.admin.Data).with(loginsFile, text))
}

// credentialsOf returns those that the spec of a client states.
func credentialsOf(spec json.RawMessage) (list []string) {
	var client control.ClientSpec
	_ = json.Unmarshal(spec, &client) // the apply reports an invalid spec
	if client.Fingerprint != "" {
		list = append(list, client.Fingerprint)
	}
	list = append(list, lists.Map(client.Tokens, func(t control.Token) string { return t.Hash })...)
	return append(list, lists.Map(client.Passwords, func(p control.Password) string { return p.Hash })...)
}

// add records what an applied manifest has given.
func (l logins) add(m *adminclient.Manifest, applied *adminclient.Resource, at time.Time) {
	if m.Kind != control.KindClient && m.Kind != control.KindIssuer {
		return
	}
	name := wording.Resource(m.Kind, m.Name)
	credentials := append(credentialsOf(m.Spec), "")
	if m.Password != nil {
		credentials = append(credentials, adminclient.As[control.Client](applied).Spec.Passwords[0].Hash)
	}
	given := make(grants)
	for _, c := range credentials {
		given[c] = cmp.Or(l[name][c], at)
	}
	latestFirst := func(a, b string) int { return l[name][b].Compare(l[name][a]) }
	for _, c := range slices.SortedFunc(maps.Keys(l[name]), latestFirst) {
		if len(given) < grantsKept {
			given[c] = l[name][c]
		}
	}
	l[name] = given
}

// forgetSince removes what was given after a backup. A restored cluster lacks that without a revocation.
func (l logins) forgetSince(backup time.Time) {
	for name, given := range l {
		maps.DeleteFunc(given, func(_ string, at time.Time) bool { return at.After(backup) })
		if len(given) == 0 {
			delete(l, name)
		}
	}
}

// revivals says which revoked logins a manifest would bring back. now is nil if the resource does not exist.
func (l logins) revivals(m *adminclient.Manifest, now *adminclient.Resource) (list []string) {
	given := slices.Collect(maps.Keys(l[wording.Resource(m.Kind, m.Name)]))
	if len(given) == 0 {
		return nil
	}
	var current []string
	if now != nil {
		current = credentialsOf(now.Spec)
	}
	stated := credentialsOf(m.Spec)
	if now == nil && len(stated) == 0 && m.Password == nil {
		return []string{"it was deleted, and would let in those who log in through an issuer; take it out of the values"}
	}
	isRevoked := func(c string) bool { return slices.Contains(given, c) && !slices.Contains(current, c) }
	if slices.ContainsFunc(stated, isRevoked) {
		list = append(list, "a key, token or hash in its spec was revoked; take that out of the values")
	}
	matches := func(hash string) bool { return password.Matches(hash, m.Password.Text) }
	if m.Password != nil && !slices.ContainsFunc(current, matches) && slices.ContainsFunc(given, matches) {
		list = append(list, "its password was revoked, or is newer than a backup that you have loaded; put a new one into "+
			"its Secret, or set this one again with `weida client password set`")
	}
	return list
}
