package control

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/routing"
	"weida/internal/lists"
	"weida/internal/varint"
)

// KindQueueDefaults is the kind of a QueueDefaults. It needs cluster version 9.
const KindQueueDefaults Kind = "QueueDefaults"

// QueueDefaultsMax limits the QueueDefaults of a cluster.
const QueueDefaultsMax = 1_000

// QueueDefaults gives values to the fields that the declare of a new queue leaves open.
type QueueDefaults struct {
	Kind     Kind              `json:"kind"`
	Metadata Metadata          `json:"metadata"`
	Spec     QueueDefaultsSpec `json:"spec"`
	Status   Status            `json:"status"`
}

// QueueDefaultsSpec is what an operator wants of the queues with certain names.
type QueueDefaultsSpec struct {
	// Match is a name, a prefix followed by "*", or "*@/", as in a permission. Only the most specific match counts.
	Match string        `json:"match"`
	Queue DefaultValues `json:"queue"`
	// Stream has the values for streams, which take none from Queue. It needs cluster version 10.
	Stream DefaultValues `json:"stream,omitzero"`
	// Pools are those that a new queue may join. It takes the one with the fewest queues. It needs cluster version 13.
	Pools []string `json:"pools,omitempty"`
}

func (s *QueueDefaultsSpec) same(other *QueueDefaultsSpec) bool {
	return s.Match == other.Match && s.Queue == other.Queue && s.Stream == other.Stream &&
		slices.Equal(s.Pools, other.Pools)
}

// DefaultValues are the fields of a QueueSpec that can have a default. A zero field has none.
type DefaultValues struct {
	Replicas      int            `json:"replicas,omitzero"`
	Limits        QueueLimits    `json:"limits,omitzero"`
	DrainDeadline Duration       `json:"drainDeadline,omitzero"`
	Delivery      DeliveryPolicy `json:"delivery,omitzero"`
	Compression   Compression    `json:"compression,omitzero"`
	Deduplication Deduplication  `json:"deduplication,omitzero"`
	History       HistoryLimits  `json:"history,omitzero"`
	VirtualHost   string         `json:"virtualHost,omitzero"` // a part of the dead-letter route
}

// Spec returns the spec that has only these values.
func (v DefaultValues) Spec() QueueSpec {
	return QueueSpec{
		Replicas: v.Replicas, Limits: v.Limits, DrainDeadline: v.DrainDeadline, Delivery: v.Delivery,
		Compression: v.Compression, Deduplication: v.Deduplication, History: v.History, VirtualHost: v.VirtualHost,
	}
}

func valuesOf(s *QueueSpec) DefaultValues {
	return DefaultValues{
		s.Replicas, s.Limits, s.DrainDeadline, s.Delivery, s.Compression, s.Deduplication, s.History, s.VirtualHost,
	}
}

// stored returns the spec in the form that the registry keeps.
func (s QueueDefaultsSpec) stored() QueueDefaultsSpec {
	whole := s.Queue.Spec().WithDefaults()
	s.Queue.Delivery, s.Queue.Compression = whole.Delivery, whole.Compression
	s.Stream.Compression = s.Stream.Spec().WithDefaults().Compression
	s.Pools = cloneList(s.Pools)
	return s
}

// specificity ranks the matches that cover one name.
func specificity(match string) int {
	switch prefix, isPrefix := strings.CutSuffix(match, "*"); {
	case match == routing.DefaultHostPattern:
		return 1
	case isPrefix:
		return 2 * len(prefix)
	}
	return 2*NameMax + 1
}

// validate refuses a match that covers no queue, and values that no queue could have.
func (s *QueueDefaultsSpec) validate(refuse func(string, string, ...any) *Error) *Error {
	const forms = "use a queue's name, a prefix followed by *, or *@/ for the default virtual host"
	name := strings.TrimSuffix(s.Match, "*")
	_, byKey := s.Queue.Delivery.DefaultExchangePrefix()
	switch why := flaw(s.Match, 1, NameMax); {
	case why != "":
		return refuse("spec.match", "spec.match %s; %s", why, forms)
	case s.Match == routing.DefaultHostPattern:
		name = ""
	case strings.Contains(name, "*") || strings.HasPrefix(name, "^"):
		return refuse("spec.match", "spec.match %.80q is no regular expression, and * may only end it; %s", s.Match, forms)
	}
	switch {
	case byKey:
		return refuse("spec.queue.delivery.deadLetterExchange", "spec.queue.delivery.deadLetterExchange is the default "+
			"exchange, which would return dead letters to their queue; name a queue in deadLetterQueue")
	case s.Queue.VirtualHost != "" && !s.Queue.Delivery.KeepsDeadLetters():
		return refuse("spec.queue.virtualHost", "spec.queue.virtualHost needs a dead-letter queue or exchange")
	}
	err := ValidateQueue(cmp.Or(name, "*"), s.Queue.Spec())
	if err == nil {
		return cmp.Or(s.validateStream(cmp.Or(name, "*"), refuse), s.validatePools(refuse))
	}
	nested := strings.NewReplacer("spec.", "spec.queue.")
	return refuse(nested.Replace(err.Field), "%s", nested.Replace(err.Message))
}

// defaultsTable holds the QueueDefaults by name.
type defaultsTable map[string]*QueueDefaults

// QueueDefaults returns copies of all QueueDefaults in order of name.
func (s *State) QueueDefaults() []QueueDefaults {
	return lists.Map(slices.Sorted(maps.Keys(s.defaults)), func(name string) QueueDefaults { return *s.defaults[name] })
}

// matching returns the most specific defaults for a queue's name, or nil.
func (t defaultsTable) matching(queue string) (best *QueueDefaults) {
	for _, d := range t {
		match := d.Spec.Match
		if Covers([]string{match}, queue) && (best == nil || specificity(match) > specificity(best.Spec.Match)) {
			best = d
		}
	}
	return best
}

// withMatch returns the defaults that have exactly this match, or nil.
func (t defaultsTable) withMatch(match string) *QueueDefaults {
	for _, d := range t {
		if d.Spec.Match == match {
			return d
		}
	}
	return nil
}

// mutate applies a valid mutation that the cluster version allows.
func (t *defaultsTable) mutate(m *Mutation, h *history) Result {
	return mutateSpec(*t, QueueDefaultsMax, m, h, func(old *QueueDefaults) (bool, *Error) {
		spec := m.QueueDefaults.stored()
		if other := t.withMatch(spec.Match); other != nil && other != old {
			return false, invalid(m.Kind, m.Name, "spec.match", "spec.match %.80q is that of the defaults %.80q, and only "+
				"one can count; change those instead", spec.Match, other.Metadata.Name)
		}
		return old != nil && old.Spec.same(&spec), nil
	}, func(meta Metadata) *QueueDefaults { return t.put(meta, m.QueueDefaults.stored()) })
}

func (d QueueDefaults) result() (Result, *Metadata) { return Result{QueueDefaults: &d}, &d.Metadata }

func (t *defaultsTable) put(meta Metadata, spec QueueDefaultsSpec) *QueueDefaults {
	d := &QueueDefaults{KindQueueDefaults, meta, spec, Status{ObservedGeneration: meta.Generation, Phase: Ready}}
	insert(t, meta.Name, d)
	return d
}

// append encodes the values for queues as a mutation encodes a queue's spec.
func (s *QueueDefaultsSpec) append(b []byte) []byte {
	spec := s.Queue.Spec()
	b = appendQueueSpec(appendText(b, s.Match), &spec)
	hasPolicy := spec.Delivery.usesFixedLayout()
	if b = varint.AppendBool(b, hasPolicy); hasPolicy {
		b = spec.Delivery.append(b)
	}
	return appendExtensions(b, queueFields.inCommand(&spec))
}

// queueDefaultsSpec reads the rest of d.
func (d *decoder) queueDefaultsSpec() QueueDefaultsSpec {
	encoded := d.Rest
	match, spec := d.text(), d.queueSpec()
	if d.Bool() {
		spec.Delivery = d.policy()
	}
	if err := decodeExtensions(d, func() []extensionField { return queueFields.inCommand(&spec) }); err != nil {
		d.Fail(err.Error())
	}
	d.Rest = nil
	s := QueueDefaultsSpec{Match: match, Queue: valuesOf(&spec)}
	if !bytes.Equal(s.append(nil), encoded) {
		d.Fail("a field cannot have a default")
	}
	return s
}

func (m *Mutation) writeQueueDefaults(add func([]byte)) {
	if m.QueueDefaults != nil {
		add(m.QueueDefaults.append(nil))
	}
}

func (m *Mutation) readQueueDefaults(d *decoder) { m.QueueDefaults = new(d.queueDefaultsSpec()) }

// writeQueueDefaults adds the metadata and the spec of each, in order of name.
func (s *State) writeQueueDefaults(add func([]byte)) {
	for _, d := range s.QueueDefaults() {
		add(d.Spec.append(appendMetadata(nil, &d.Metadata)))
	}
}

func (s *State) readQueueDefaults(d *decoder) {
	meta, spec := d.metadata(), d.queueDefaultsSpec()
	why := ""
	if s.defaults[meta.Name] != nil || s.defaults.withMatch(spec.Match) != nil {
		why = "the name or the match is repeated"
	}
	if d.check(s, KindQueueDefaults, &meta, &Status{Phase: Ready}, "", why); d.Err == nil {
		s.defaults.put(meta, spec)
	}
}
