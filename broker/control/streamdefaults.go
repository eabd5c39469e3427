package control

import "strings"

// valuesFor returns the values for a queue or a stream, as a spec.
func (s *QueueDefaultsSpec) valuesFor(spec *QueueSpec) QueueSpec {
	if spec.Stream {
		return s.Stream.Spec()
	}
	return s.Queue.Spec()
}

func (s *QueueDefaultsSpec) hasStreamValues() bool { return s != nil && s.Stream != DefaultValues{} }

// validateStream refuses values that no stream with a name could have.
func (s *QueueDefaultsSpec) validateStream(name string, refuse func(string, string, ...any) *Error) *Error {
	if s.Stream.VirtualHost != "" {
		return refuse("spec.stream.virtualHost", "spec.stream.virtualHost is for dead letters, and a stream has none")
	}
	spec := s.Stream.Spec()
	spec.Stream = true
	err := ValidateQueue(name, spec)
	if err == nil || !s.hasStreamValues() {
		return nil
	}
	nested := strings.NewReplacer("spec.", "spec.stream.")
	return refuse(nested.Replace(err.Field), "%s", nested.Replace(err.Message))
}

// writeStreamValues adds the match and the values for streams, in the encoding of those for queues. s may be nil.
func (s *QueueDefaultsSpec) writeStreamValues(add func([]byte)) {
	if s.hasStreamValues() {
		add((&QueueDefaultsSpec{Match: s.Match, Queue: s.Stream}).append(nil))
	}
}

// setStreamValues takes what writeStreamValues has encoded. s may be nil.
func (s *QueueDefaultsSpec) setStreamValues(d *decoder, decoded QueueDefaultsSpec) {
	if s == nil || s.Match != decoded.Match || s.hasStreamValues() || decoded.Queue == (DefaultValues{}) {
		d.Fail("the defaults are unknown or repeated, or there are no values")
		return
	}
	s.Stream = decoded.Queue
}

func (m *Mutation) readStreamDefaults(d *decoder) {
	m.QueueDefaults.setStreamValues(d, d.queueDefaultsSpec())
}

func (s *State) writeStreamDefaults(add func([]byte)) {
	for _, d := range s.QueueDefaults() {
		d.Spec.writeStreamValues(add)
	}
}

func (s *State) readStreamDefaults(d *decoder) {
	var spec *QueueDefaultsSpec
	decoded := d.queueDefaultsSpec()
	if owner := s.defaults.withMatch(decoded.Match); owner != nil {
		spec = &owner.Spec
	}
	spec.setStreamValues(d, decoded)
}
