package control

import "weida/internal/varint"

// IgnoredArgumentsMax limits the field IgnoredArguments of a queue's or an exchange's spec, in bytes.
const IgnoredArgumentsMax = 1024

const fieldIgnoredArguments = "spec.ignoredArguments"

func writeMutationIgnored(c *Command, add func([]byte)) {
	if m := c.Mutation; m != nil && m.Queue != nil && m.Queue.IgnoredArguments != "" {
		add(appendText(nil, m.Queue.IgnoredArguments))
	}
}

func readMutationIgnored(c *Command, d *decoder) {
	if c.Mutation == nil {
		d.Fail("the command is no mutation")
		return
	}
	d.ignoredArguments(c.Mutation.Queue)
}

// writeIgnored adds a uid and a text for each queue that has ignored arguments, in order of uid.
func writeIgnored(s *State, add func([]byte)) {
	for _, q := range s.queues.byUID() {
		if q.Spec.IgnoredArguments != "" {
			add(appendText(varint.Append(nil, q.Metadata.UID), q.Spec.IgnoredArguments))
		}
	}
}

func readIgnored(s *State, d *decoder) {
	var spec *QueueSpec
	if q := s.findUID(KindQueue, d.Uint()).queue; q != nil {
		spec = &q.Spec
	}
	d.ignoredArguments(spec)
}

// ignoredArguments completes a spec, which may be nil.
func (d *decoder) ignoredArguments(s *QueueSpec) {
	text := d.text()
	if s == nil || s.IgnoredArguments != "" || text == "" {
		d.Fail("the queue is unknown or repeated, or the text is empty")
		return
	}
	s.IgnoredArguments = text
}
