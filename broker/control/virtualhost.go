package control

import (
	"strings"

	"weida/internal/varint"
)

// The name of a queue does not tell its virtual host: "eu/jobs" may be "jobs" in the host "eu", or a name in the
// default host. QueueSpec.VirtualHost decides that for the routing keys of dead letters.

const fieldVirtualHost = "spec.virtualHost"

func (s *QueueSpec) validateVirtualHost(name string, refuse func(string, string, ...any) *Error) *Error {
	if host := s.VirtualHost; host != "" && host != "/" && !strings.HasPrefix(name, host+"/") {
		return refuse(fieldVirtualHost, `%.80q: use "/", or the part of the queue's name before a "/"`, host)
	}
	return nil
}

func writeMutationVirtualHost(c *Command, add func([]byte)) {
	if m := c.Mutation; m != nil && m.Queue != nil && m.Queue.VirtualHost != "" {
		add(appendText(nil, m.Queue.VirtualHost))
	}
}

func readMutationVirtualHost(c *Command, d *decoder) {
	if c.Mutation == nil {
		d.Fail("the command is no mutation")
		return
	}
	d.virtualHost(c.Mutation.Queue)
}

// writeVirtualHosts adds a uid and a host for each queue that has one, in order of uid.
func writeVirtualHosts(s *State, add func([]byte)) {
	for _, q := range s.queues.byUID() {
		if q.Spec.VirtualHost != "" {
			add(appendText(varint.Append(nil, q.Metadata.UID), q.Spec.VirtualHost))
		}
	}
}

func readVirtualHost(s *State, d *decoder) {
	var spec *QueueSpec
	if q := s.findUID(KindQueue, d.Uint()).queue; q != nil {
		spec = &q.Spec
	}
	d.virtualHost(spec)
}

// virtualHost completes a spec, which may be nil.
func (d *decoder) virtualHost(s *QueueSpec) {
	host := d.text()
	if s == nil || s.VirtualHost != "" || host == "" {
		d.Fail("the queue is unknown or repeated, or the host is empty")
		return
	}
	s.VirtualHost = host
}
