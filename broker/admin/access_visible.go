package admin

import (
	"maps"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// This file removes from a response what only an admin may see. Each function copies what it changes, because responses
// share their data with the registry and with samples.

// visible returns the registry without the queues, exchanges and quotas that who may not see.
func visible(who access.Principal, reg status.Registry) status.Registry {
	reg.Quotas = visibleQuotas(who, reg.Quotas)
	if !who.SeesStatus() {
		reg.Queues = lists.Filter(reg.Queues, func(q control.Queue) bool { return httpapi.MaySee(who, q.Metadata.Name) })
		reg.Exchanges = slices.DeleteFunc(slices.Clone(reg.Exchanges), func(e control.Exchange) bool {
			return !httpapi.MaySeeExchange(who, e.Metadata.Name)
		})
	}
	return reg
}

// maySee reports whether a watch may show a change to who.
func maySee(who access.Principal, c status.Change) bool {
	if e, ok := c.Object.(*control.Exchange); ok {
		return httpapi.MaySeeExchange(who, e.Metadata.Name)
	}
	if q, ok := c.Object.(*control.Quota); ok {
		return maySeeQuota(who, q.Spec)
	}
	q, isQueue := c.Object.(*control.Queue)
	if isQueue && q.Spec.Delays {
		return false
	}
	return who.SeesStatus() || isQueue && httpapi.MaySee(who, q.Metadata.Name)
}

// maySeeEnd reports whether who may see the source or the target of a binding.
func maySeeEnd(who access.Principal, end routing.End) bool {
	if end.Exchange {
		return httpapi.MaySeeExchange(who, end.Name)
	}
	return httpapi.MaySee(who, end.Name)
}

// redactBinding removes the names of other clients, unless who may see all clients.
func redactBinding(who access.Principal, b status.BindingStatus) status.BindingStatus {
	isOther := func(name string) bool { return name != who.Name }
	if who.SeesStatus() || !slices.ContainsFunc(b.CreatedBy, isOther) {
		return b
	}
	b.CreatedBy = slices.DeleteFunc(slices.Clone(b.CreatedBy), isOther)
	if !b.Routes {
		b.Why = "no client that made it has the permissions, or its queue is being deleted; an admin sees which"
	}
	return b
}

// redacted returns a resource of a response or of a watch as who may see it.
func redacted(who access.Principal, resource any) any {
	if who.IsAdmin() {
		return resource
	}
	switch r := resource.(type) {
	case *control.Client:
		return new(redactClient(*r))
	case *status.Client:
		return &status.Client{Client: redactClient(r.Client)}
	case *control.Connector:
		return new(redactConnector(*r))
	case *status.Connector:
		out := *r
		out.Connector = redactConnector(r.Connector)
		if r.Activity != nil {
			out.Activity = new(*r.Activity)
			out.Activity.Message = beforeQuote(r.Activity.Message)
		}
		return &out
	}
	return resource
}

// redacting returns a route's function whose result passes through redact unless the caller is an admin.
func redacting[T any](serve func(*httpapi.Call) (T, error), redact func(T) T) func(*httpapi.Call) (T, error) {
	return func(c *httpapi.Call) (T, error) {
		v, err := serve(c)
		if who, _ := c.Principal(); err == nil && !who.IsAdmin() { // a revoked caller is nobody
			v = redact(v)
		}
		return v, err
	}
}

// redactClient removes the hashes of tokens and passwords. A hash would let its reader test guesses.
func redactClient(c control.Client) control.Client {
	c.Spec.Tokens = slices.Clone(c.Spec.Tokens)
	for i := range c.Spec.Tokens {
		c.Spec.Tokens[i].Hash = ""
	}
	c.Spec.Passwords = slices.Clone(c.Spec.Passwords)
	clear(c.Spec.Passwords)
	return c
}

// redactConnector removes the values of the policy, where a password may stand by mistake, and the quotes in errors.
func redactConnector(c control.Connector) control.Connector {
	c.Spec.Policy = maps.Clone(c.Spec.Policy)
	for key := range c.Spec.Policy {
		c.Spec.Policy[key] = "(hidden)"
	}
	c.Status.Conditions = slices.Clone(c.Status.Conditions)
	for i := range c.Status.Conditions {
		c.Status.Conditions[i].Message = beforeQuote(c.Status.Conditions[i].Message)
	}
	return c
}

func redactFacts(f status.Facts) status.Facts {
	f.Failures, f.Connectors = slices.Clone(f.Failures), slices.Clone(f.Connectors)
	for i := range f.Failures {
		f.Failures[i].Message = beforeQuote(f.Failures[i].Message)
	}
	for i := range f.Connectors {
		f.Connectors[i].Message = beforeQuote(f.Connectors[i].Message)
	}
	return f
}

func redactCluster(s status.ClusterStatus) status.ClusterStatus {
	s.Notices = slices.Clone(s.Notices)
	for i, n := range s.Notices {
		if isConnector(n.Object) {
			s.Notices[i].Message = beforeQuote(n.Message)
		}
	}
	return s
}

func redactOverview(o status.Overview) status.Overview {
	o.Problems = slices.Clone(o.Problems)
	for i, p := range o.Problems {
		if isConnector(p.Object) {
			o.Problems[i].Why = beforeQuote(p.Why)
		}
	}
	return o
}

func isConnector(object string) bool { return strings.HasPrefix(object, "connector/") }

// beforeQuote cuts a connector's error at its first quotation mark. Such an error may quote a message's header or id.
func beforeQuote(text string) string {
	if before, _, found := strings.Cut(text, `"`); found {
		return before + "… (an admin sees the rest)"
	}
	return text
}
