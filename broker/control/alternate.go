package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"weida/internal/lists"
	"weida/internal/varint"
)

// An alternate exchange gets the messages that no binding of its exchange matches. Like a binding, it routes on behalf
// of the clients that have set it, and only while one of them has the permissions. It always routes once a key of the
// trust list has set it.

// alternateDenial returns why the client of a name may not set the alternate exchange of e, or "".
func (t *ClientTable) alternateDenial(name string, e *Exchange) string {
	switch c := t.byName[name]; {
	case c == nil:
		return "does not exist"
	case c.Spec.Role == AdminRole:
	case !Covers(c.Spec.Exchanges.Publish, e.Spec.AlternateExchange):
		return "lacks the permission publish on the alternate exchange"
	case !Covers(c.Spec.Exchanges.Consume, e.Metadata.Name):
		return "lacks the permission consume on the exchange"
	}
	return ""
}

// allowedAlternateSetter returns the first of some clients that may set the alternate exchange of e, or "".
func (t *ClientTable) allowedAlternateSetter(names []string, e *Exchange) string {
	return lists.First(names, func(name string) bool { return t.alternateDenial(name, e) == "" })
}

// alternateSettersWith returns the setters of an alternate exchange after a client has applied its exchange unchanged.
func (t *exchangeTable) alternateSettersWith(e *Exchange, client string, clients *ClientTable) []string {
	setters := t.alternateSetters[e.Metadata.UID]
	if client == "" || len(setters) == 0 {
		return nil
	}
	denied := func(name string) bool { return clients.alternateDenial(name, e) != "" }
	return joinClients(setters, []string{client}, denied)
}

// AddsAlternateSetter reports whether a client may set the alternate exchange of an exchange, and would be recorded if
// it applied the exchange unchanged. The empty name stands for a key of the trust list.
func (s *State) AddsAlternateSetter(exchange, client string) bool {
	e, c := s.exchanges.byName[exchange], s.clients.byName[client]
	if e == nil || client != "" && (s.clients.alternateDenial(client, e) != "" ||
		c.Spec.Role != AdminRole && !Covers(c.Spec.Exchanges.Admin, exchange)) {
		return false
	}
	after := s.exchanges.alternateSettersWith(e, client, &s.clients)
	return !slices.Equal(after, s.exchanges.alternateSetters[e.Metadata.UID])
}

// setAlternateSetters replaces the setters, and updates the status and the routes. It reports whether the status has
// changed.
func (t *exchangeTable) setAlternateSetters(e *Exchange, setters []string, clients *ClientTable) bool {
	before := e.Status
	e.Status.SetBy, e.Status.AlternateStopped = "", ""
	if delete(t.alternateSetters, e.Metadata.UID); len(setters) > 0 {
		insert(&t.alternateSetters, e.Metadata.UID, setters)
		allowed := clients.allowedAlternateSetter(setters, e)
		if e.Status.SetBy = cmp.Or(allowed, setters[0]); allowed == "" {
			e.Status.AlternateStopped = fmt.Sprintf("it was set by client %s, which %s; apply the exchange again with a "+
				"key that has the permissions", setters[0], clients.alternateDenial(setters[0], e))
		}
	}
	t.routes.Configure(e.Metadata.UID, e.options())
	return e.Status != before
}

// reviewAlternates stops or resumes the alternate exchanges after a client has changed.
func (t *exchangeTable) reviewAlternates(clients *ClientTable, h *history) {
	for _, uid := range slices.Sorted(maps.Keys(t.alternateSetters)) {
		if e := t.get(uid); t.setAlternateSetters(e, t.alternateSetters[uid], clients) {
			e.Metadata.ResourceVersion = h.index
			t.record(Modified, e, h)
		}
	}
}

// AlternatesStoppedBy returns the exchanges whose alternate exchanges route now, and would stop if a client had another
// spec. A nil spec revokes the client.
func (s *State) AlternatesStoppedBy(client string, spec *ClientSpec) (list []Exchange) {
	if s.clients.byName[client] == nil {
		return nil
	}
	after := s.clients.with(client, spec)
	for _, uid := range slices.Sorted(maps.Keys(s.exchanges.alternateSetters)) {
		e := s.exchanges.get(uid)
		if e.Status.AlternateStopped == "" && after.allowedAlternateSetter(s.exchanges.alternateSetters[uid], e) == "" {
			list = append(list, *e)
		}
	}
	return list
}

// writeAlternateSetters adds a uid and a list of names for each exchange that has setters, in order of uid.
func (t *exchangeTable) writeAlternateSetters(add func([]byte)) {
	for _, uid := range slices.Sorted(maps.Keys(t.alternateSetters)) {
		add(appendTexts(varint.Append(nil, uid), t.alternateSetters[uid]))
	}
}

func (t *exchangeTable) readAlternateSetters(d *decoder, clients *ClientTable) {
	e, names := t.get(d.Uint()), d.texts()
	switch {
	case e == nil || e.Spec.AlternateExchange == "" || e.Status.SetBy != "":
		d.Fail("the exchange is unknown or repeated, or has no alternate exchange")
	case len(names) == 0 || creatorsFlaw(names) != "":
		d.Fail("the list is empty or too long, or a name is invalid")
	default:
		t.setAlternateSetters(e, names, clients)
	}
}
