package control

import (
	"fmt"
	"strings"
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
