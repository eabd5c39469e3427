package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/broker/wire/routing"
)

// The name of a queue does not tell its virtual host: "eu/jobs" may be "jobs" in the host "eu", or a name in the
// default host. QueueSpec.VirtualHost decides that for the routing keys of dead letters.

const fieldVirtualHost = "spec.virtualHost"

func (s *QueueSpec) validateVirtualHost(name string, refuse func(string, string, ...any) *Error) *Error {
	if why := hostFlaw(s.VirtualHost, "queue", name); why != "" {
		return refuse(fieldVirtualHost, "%s", why)
	}
	return nil
}

// hostFlaw says why a queue or an exchange with a name cannot be in a virtual host, or returns "".
func hostFlaw(host, noun, name string) string {
	if host == "" || host == "/" || strings.HasPrefix(name, host+"/") {
		return ""
	}
	return fmt.Sprintf(`%.80q: use "/", or the part of the %s's name before a "/"`, host, noun)
}

// deadLetterHost returns the virtual host that a queue's dead letters must not leave, or "". A route from RabbitMQ's
// management API or from a policy has one, because its setter is an admin or nobody.
func (s *QueueSpec) deadLetterHost() string {
	if strings.Contains(s.DeclaredArguments, keyExchange) || strings.Contains(s.Policies, keyExchange) {
		return s.VirtualHost
	}
	return ""
}

// leavesHost returns why a queue's dead letters may not go to the queue or the exchange with a name, or "".
func (s *State) leavesHost(source *Queue, kind Kind, name string) string {
	if source.Spec.deadLetterHost() == "" {
		return ""
	}
	return s.outsideHost(source, kind, name)
}

// outsideHost is leavesHost for any queue. A queue without a virtual host stays out of those that were created.
func (s *State) outsideHost(source *Queue, kind Kind, name string) string {
	host := source.Spec.VirtualHost
	prefix := routing.PrefixIn(source.Metadata.Name, host)
	if rest, inside := strings.CutPrefix(name, prefix); name == "" || (inside && !strings.Contains(rest, "/")) {
		return ""
	}
	var declaredIn string
	if q := s.queues[name]; q != nil && kind == KindQueue {
		declaredIn = q.Spec.VirtualHost
	} else if e := s.exchanges.byName[name]; e != nil && kind == KindExchange {
		declaredIn = e.Spec.VirtualHost
	}
	isOther := func(d Definition) bool {
		other := strings.Trim(d.Spec.VirtualHost, "/") + "/"
		return d.Spec.Type == routing.HostDefinition && strings.HasPrefix(name, other) && !strings.HasPrefix(prefix, other)
	}
	sameHost := host == "" || routing.PrefixIn(name, declaredIn) == prefix
	if sameHost && !slices.ContainsFunc(s.definitions.sorted, isOther) {
		return ""
	}
	return fmt.Sprintf("%q is not in the virtual host %q, which the dead letters of this queue do not leave; give the "+
		"queue another dead-letter route, or purge it", name, cmp.Or(strings.TrimSuffix(prefix, "/"), "/"))
}
