package control

import "strings"

// The name of a queue does not tell its virtual host: "eu/jobs" may be "jobs" in the host "eu", or a name in the
// default host. QueueSpec.VirtualHost decides that for the routing keys of dead letters.

const fieldVirtualHost = "spec.virtualHost"

func (s *QueueSpec) validateVirtualHost(name string, refuse func(string, string, ...any) *Error) *Error {
	if host := s.VirtualHost; host != "" && host != "/" && !strings.HasPrefix(name, host+"/") {
		return refuse(fieldVirtualHost, `%.80q: use "/", or the part of the queue's name before a "/"`, host)
	}
	return nil
}
