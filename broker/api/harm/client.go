package harm

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/password"
)

// Fate is what becomes of the bindings, dead-letter routes and connectors that a client may no longer have.
type Fate int

// The fates.
const (
	Unstated  Fate = iota // they stop, which the user has not asked for
	Stopped               // the user has asked for that
	TakenOver             // they pass to the user
	// RoutesTakenOver is TakenOver, except that connectors stop. Their other end may belong to the client's user, who
	// would go on reading or writing messages. A stopped connector loses no message.
	RoutesTakenOver
)

// dependentsShown limits the sentences about one client.
const dependentsShown = 100

func (j *judge) dependents(m *control.Mutation, fate Fate) {
	if m.Verb == control.Create {
		return
	}
	var all []string
	add := func(subject, verb, plural string) {
		if fate == TakenOver || fate == RoutesTakenOver {
			verb = plural + " to you"
		}
		all = append(all, subject+" "+verb)
	}
	bindings, queues, connectors := j.State.StoppedBy(m.Name, m.Client)
	for i := range connectors {
		subject := fmt.Sprintf("the connector %q", connectors[i].Metadata.Name)
		if fate == RoutesTakenOver {
			all = append(all, subject+" stops until an admin applies it again")
		} else {
			add(subject, "stops", "passes")
		}
	}
	for i := range queues {
		add(fmt.Sprintf("the dead letters of the queue %q", queues[i].Metadata.Name), "stop", "pass")
	}
	for _, e := range j.State.AlternatesStoppedBy(m.Name, m.Client) {
		add(fmt.Sprintf("the alternate exchange of %q", e.Metadata.Name), "stops", "passes")
	}
	for _, b := range bindings {
		add(status.DescribeBinding(b), "stops", "passes")
	}
	if more := len(all) - dependentsShown; more > 0 {
		all = all[:dependentsShown]
		add(fmt.Sprintf("%d more", more), "stop", "pass")
	}
	for _, text := range all {
		if fate == Unstated {
			j.harm(status.HarmRoute, "%s", text)
		} else {
			j.warn("%s", text)
		}
	}
}

// secrets judges the spec of a client or an issuer by what the cluster has revoked.
func (j *judge) secrets(m *control.Mutation) {
	revoked := func(secret string) bool { return j.State.IsRevoked(secret) }
	if m.Issuer != nil && revoked(control.LoginOf(m.Kind, m.Name)) {
		j.harm(status.HarmSecret, "it was deleted, and its tokens would work again")
	}
	if m.Client == nil {
		return
	}
	spec := m.Client.WithDefaults()
	if revoked(spec.Fingerprint) {
		j.harm(status.HarmSecret, "the key %s was revoked, and would work again", spec.Fingerprint)
	}
	for _, t := range spec.Tokens {
		if revoked(t.Hash) {
			j.harm(status.HarmSecret, "the token %q was revoked, and would work again", t.Name)
		} else if j.hasExpired(m, t) {
			j.harm(status.HarmSecret, "the token %q has expired, and would work again", t.Name)
		}
	}
	if slices.ContainsFunc(spec.Passwords, func(p control.Password) bool { return revoked(p.Hash) }) {
		j.harm(status.HarmSecret, "a password was revoked, and would work again")
	} else if slices.ContainsFunc(spec.Passwords, func(p control.Password) bool { return j.mayBeRevoked(m.Name, p) }) {
		j.harm(status.HarmSecret, "its imported password may be one that was revoked; their hashes cannot be compared")
	}
	if len(j.Harms) == 0 && revoked(control.LoginOf(m.Kind, m.Name)) && j.issuerAdmits(m.Name) {
		j.harm(status.HarmSecret, "it was revoked, and those who log in as it through an issuer would get in again")
	}
}

// mayBeRevoked reports whether an import brings a password that the client may have lost under another salt. The other
// passwords are typed for that client, or the command line has compared them.
func (j *judge) mayBeRevoked(client string, p control.Password) bool {
	origin, _ := password.OriginOf(client, p.Hash)
	now, exists := j.State.PasswordsOf(client)
	isKept := slices.ContainsFunc(now, func(old control.Password) bool { return old.Hash == p.Hash })
	// A restore adds the revocations before it creates their clients.
	isNew := !exists && !j.State.IsRevoked(control.LoginOf(control.KindClient, client))
	if origin == password.Random || isKept || isNew {
		return false
	}
	// Plain passwords share their salt, so they have been compared. If the last hash came from an import too, somebody
	// has set the new one in RabbitMQ.
	trustsOrigin := origin == password.WrappedPlain || slices.ContainsFunc(now, func(old control.Password) bool {
		was, _ := password.OriginOf(client, old.Hash)
		return was == password.Wrapped && old.Replaces == ""
	})
	return slices.ContainsFunc(j.State.Revocations(), func(r control.Revocation) bool {
		if r.Name != client {
			return false
		}
		was, isPassword := password.OriginOf(client, r.Secret)
		return isPassword && (was != origin || !trustsOrigin)
	})
}

// hasExpired reports whether a mutation gives a later end to a token whose end has passed. An earlier end is one way to
// revoke a token.
func (j *judge) hasExpired(m *control.Mutation, t control.Token) bool {
	at := time.UnixMilli(m.At)
	return t.End().After(at) && slices.ContainsFunc(j.State.TokensOf(m.Name), func(old control.Token) bool {
		return old.Hash == t.Hash && old.Expires != "" && old.End().Before(at)
	})
}

func (j *judge) issuerAdmits(client string) bool {
	return slices.ContainsFunc(j.State.Issuers(), func(i control.Issuer) bool {
		return slices.ContainsFunc(i.Spec.Rules, func(r control.IssuerRule) bool { return r.Client == client })
	})
}
