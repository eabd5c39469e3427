package control

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// ExchangePermissions are a client's rights on exchanges. An entry is an exchange's name, or a prefix followed by "*".
// They need MaintenanceVersion.
type ExchangePermissions struct {
	Publish []string `json:"publish,omitempty"` // publish, and so reach every queue that is bound
	Consume []string `json:"consume,omitempty"` // bind a target to the exchange
	Admin   []string `json:"admin,omitempty"`   // create and delete the exchange, and make it a binding's target
}

func (p *ExchangePermissions) empty() bool { return len(p.Publish)+len(p.Consume)+len(p.Admin) == 0 }

func (p *ExchangePermissions) clone() ExchangePermissions {
	return ExchangePermissions{cloneList(p.Publish), cloneList(p.Consume), cloneList(p.Admin)}
}

func (p *ExchangePermissions) append(b []byte) []byte {
	return appendTexts(appendTexts(appendTexts(b, p.Publish), p.Consume), p.Admin)
}

// bindingDenial returns why the client of a name may not make a binding, or "".
func (t *ClientTable) bindingDenial(name string, b routing.Binding) string {
	switch c := t.byName[name]; {
	case c == nil:
		return "does not exist"
	case c.Spec.Role == AdminRole:
	case !Covers(c.Spec.Exchanges.Consume, b.Source.Name):
		return "lacks the permission consume on the source exchange"
	case t.bindsByPublish && c.Spec.IsRabbitMQUser() && Covers(c.Spec.Exchanges.Publish, b.Target.Name):
	case b.Target.Exchange && !Covers(c.Spec.Exchanges.Admin, b.Target.Name):
		return "lacks the permission admin on the target exchange"
	case !b.Target.Exchange && !Covers(c.Spec.Admin, b.Target.Name):
		return "lacks the permission admin on the queue"
	}
	return ""
}

// suspends reports whether a binding has creators, and none of them may make it now.
func (t *ClientTable) suspends(b routing.Binding) bool {
	allowed := func(name string) bool { return t.bindingDenial(name, b) == "" }
	return len(b.Creators) > 0 && !slices.ContainsFunc(b.Creators, allowed)
}

// joinCreators returns the creators of a binding and the new ones.
func (t *ClientTable) joinCreators(b routing.Binding, creators, added []string) []string {
	return joinClients(creators, added, func(name string) bool { return t.bindingDenial(name, b) != "" })
}

// joinClients returns the names of two lists, sorted. In a full list, a new name takes the place of one that is denied.
// If none is denied, the new name is left out.
func joinClients(creators, added []string, denied func(name string) bool) []string {
	creators = slices.Clone(creators)
	for _, name := range added {
		if slices.Contains(creators, name) {
			continue
		}
		if len(creators) < creatorsMax {
			creators = append(creators, name)
		} else if i := slices.IndexFunc(creators, denied); i >= 0 && !denied(name) {
			creators[i] = name
		}
	}
	slices.Sort(creators)
	return creators
}

// reviewBindings suspends or resumes the bindings of a client that has changed. before and after are nil if the client
// does not exist then.
func (t *exchangeTable) reviewBindings(name string, before, after *Client, clients *ClientTable, h *history) {
	if t.routes.Len() > 0 && bindingRights(before) != bindingRights(after) {
		t.routes.Review(name, clients.suspends)
		t.routes.SetVersion(h.index)
	}
}

// bindingRights encodes all that bindingDenial reads of a client. It returns "" if the client can make no binding.
func bindingRights(c *Client) string {
	if c == nil || c.Spec.Role != AdminRole && len(c.Spec.Exchanges.Consume) == 0 {
		return ""
	}
	role := varint.AppendBool(appendText(nil, c.Spec.Role), c.Spec.IsRabbitMQUser())
	return string(appendTexts(c.Spec.Exchanges.append(role), c.Spec.Admin))
}

// allowBindsByPublish puts feature.BindsByPublish into effect, if the cluster has reached it.
func (s *State) allowBindsByPublish() {
	if s.clients.bindsByPublish || s.ClusterVersion() < feature.BindsByPublish {
		return
	}
	s.clients.bindsByPublish = true
	for _, c := range s.clients.List() {
		if c.Spec.IsRabbitMQUser() && s.exchanges.routes.Len() > 0 {
			s.exchanges.routes.Review(c.Metadata.Name, s.clients.suspends)
			s.exchanges.routes.SetVersion(s.version)
		}
	}
}

// WhyNotRouting returns why a binding of RoutesOf routes nothing, or "" if it routes.
func (s *State) WhyNotRouting(b routing.Binding) string {
	if q := s.queues[b.Target.Name]; !b.Target.Exchange && q.Metadata.DeletionTimestamp != 0 {
		return "the queue is being deleted"
	}
	if !b.Suspended {
		return ""
	}
	reasons := make([]string, len(b.Creators))
	for i, name := range b.Creators {
		reasons[i] = fmt.Sprintf("client %s, which %s", name, s.clients.bindingDenial(name, b))
	}
	return "it was made by " + strings.Join(reasons, ", and by ") + "; bind it again with a key that has the permissions"
}
