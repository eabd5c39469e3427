package control

import (
	"cmp"
	"fmt"

	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// declaredArgumentsMax limits the field DeclaredArguments of a spec, in bytes.
const declaredArgumentsMax = 4096

const fieldDeclaredArguments = "spec.declaredArguments"

// ExchangeType says how an exchange compares a message's routing key with the keys of its bindings.
type ExchangeType string

// The types of exchanges.
const (
	ExchangeDirect = ExchangeType(routing.Direct) // the keys are equal
	ExchangeFanout = ExchangeType(routing.Fanout) // every binding matches
	ExchangeTopic  = ExchangeType(routing.Topic)  // the binding's key is a pattern with * and #
	// ExchangeHeaders compares a message's headers with those of the binding. It needs cluster version 8.
	ExchangeHeaders = ExchangeType(routing.Headers)
)

func (t ExchangeType) known() bool {
	return t == ExchangeDirect || t == ExchangeFanout || t == ExchangeTopic || t == ExchangeHeaders || t.hashes()
}

// ExchangeSpec is what a user wants of an exchange.
type ExchangeSpec struct {
	Type ExchangeType `json:"type"` // ExchangeDirect if empty; it never changes
	// AutoDelete deletes the exchange in the entry that removes the last binding whose source it is.
	AutoDelete bool `json:"autoDelete,omitzero"`
	// Transient records that an AMQP client has declared the exchange as not durable, so a durable declare differs from
	// it. The exchange is stored like any other.
	Transient bool `json:"transient,omitzero"`

	// The fields below need cluster version 8.

	// Internal refuses publishers. The exchange still takes dead letters, and messages from other exchanges.
	Internal bool `json:"internal,omitzero"`
	// AlternateExchange names the exchange that gets the messages which no binding matches. It need not exist.
	AlternateExchange string `json:"alternateExchange,omitzero"`
	// IgnoredArguments lists the arguments of the exchange's AMQP declare that have no effect.
	IgnoredArguments string `json:"ignoredArguments,omitzero"`

	// VirtualHost is the AMQP virtual host in which the exchange was declared, if its name does not tell. "/" is the
	// default one. It needs cluster version 9.
	VirtualHost string `json:"virtualHost,omitzero"`

	// The fields below need cluster version 11. The first three never change.

	// Delayed delays each message that has a positive header x-delay by that many milliseconds.
	Delayed bool `json:"delayed,omitzero"`
	// HashHeader names the header that an exchange of the type ExchangeConsistentHash hashes instead of the routing key.
	HashHeader string `json:"hashHeader,omitzero"`
	// HashProperty names such an AMQP property: correlation_id, message_id or timestamp.
	HashProperty string `json:"hashProperty,omitzero"`
	// DeclaredArguments is as in a QueueSpec.
	DeclaredArguments string `json:"declaredArguments,omitzero"`
}

// hasVersion11Field reports whether one of the fields that need cluster version 11 is set.
func (s *ExchangeSpec) hasVersion11Field() bool {
	return s.Delayed || s.HashHeader != "" || s.HashProperty != "" || s.DeclaredArguments != ""
}

// addedField returns the first field that needs cluster version 8, or "".
func (s *ExchangeSpec) addedField() string {
	switch {
	case s.Internal:
		return "spec.internal"
	case s.AlternateExchange != "":
		return "spec.alternateExchange"
	case s.IgnoredArguments != "":
		return fieldIgnoredArguments
	}
	return ""
}

// WithDefaults returns the spec as it is stored.
func (s ExchangeSpec) WithDefaults() ExchangeSpec {
	s.Type = cmp.Or(s.Type, ExchangeDirect)
	return s
}

// Exchange is one exchange as the registry knows it. It is ready as soon as it is committed, and its deletion is a
// single entry. Its resource version rises whenever one of its bindings is added, changed or removed.
type Exchange struct {
	Kind     Kind           `json:"kind"`
	Metadata Metadata       `json:"metadata"`
	Spec     ExchangeSpec   `json:"spec"`
	Status   ExchangeStatus `json:"status"`
}

// ExchangeStatus is the status of an exchange.
type ExchangeStatus struct {
	ObservedGeneration uint64 `json:"observedGeneration"`
	Phase              Phase  `json:"phase"`
	Bindings           int    `json:"bindings"` // whose source it is
	// SetBy is a client whose permissions the alternate exchange needs, or "".
	SetBy string `json:"setBy,omitempty"`
	// AlternateStopped says why the alternate exchange gets no messages, or is "".
	AlternateStopped string `json:"alternateStopped,omitempty"`
}

// RoutingOptions returns the settings by which an exchange with the spec routes.
func (s *ExchangeSpec) RoutingOptions() routing.Options {
	return routing.Options{Internal: s.Internal, Alternate: s.AlternateExchange, Delayed: s.Delayed, HashOn: s.hashOn()}
}

func (e *Exchange) options() routing.Options {
	o := e.Spec.RoutingOptions()
	o.AlternateStopped = e.Status.AlternateStopped != ""
	return o
}

// exchangeTable is the part of the registry that holds the exchanges and their bindings. The zero value is empty.
type exchangeTable struct {
	byName map[string]*Exchange
	routes routing.Table
	// alternateSetters are the clients that have set an alternate exchange, by the uid of its exchange.
	alternateSetters map[uint64][]string
	rebound          []uint64  // the targets that have gained or lost a binding in the entry that is being applied
	omitted          omissions // zero except in a trial
}

// get returns the exchange with a uid, or nil.
func (t *exchangeTable) get(uid uint64) *Exchange {
	if end, _ := t.routes.End(uid); end.Exchange {
		return t.byName[end.Name]
	}
	return nil
}

func (e *Exchange) end() routing.End {
	return routing.End{Name: e.Metadata.Name, UID: e.Metadata.UID, Exchange: true}
}

// RoutesOf returns a registry's exchanges and bindings. The table changes with the state, and callers only read it.
func RoutesOf(s *State) *routing.Table { return &s.exchanges.routes }

// Exchange returns a copy of the exchange of that name.
func (s *State) Exchange(name string) (Exchange, bool) {
	if e := s.exchanges.byName[name]; e != nil {
		return *e, true
	}
	return Exchange{}, false
}

// Exchanges returns copies of all exchanges in order of name.
func (s *State) Exchanges() []Exchange { return inOrder(s.exchanges.byName) }

// ValidateExchange returns an error for the first invalid field of a spec, or nil.
func ValidateExchange(name string, s ExchangeSpec) *Error {
	refuse := func(field, why string) *Error { return invalid(KindExchange, name, field, "%s %s", field, why) }
	if !s.WithDefaults().Type.known() {
		return refuse("spec.type", fmt.Sprintf("%.40q is not known: use %s, %s, %s, %s, %s or %s", s.Type,
			ExchangeDirect, ExchangeFanout, ExchangeTopic, ExchangeHeaders, ExchangeConsistentHash, ExchangeModulusHash))
	}
	if field, why := s.hashFlaw(); why != "" {
		return refuse(field, why)
	}
	if why := flaw(s.AlternateExchange, 0, NameMax); why != "" {
		return refuse("spec.alternateExchange", why)
	}
	if why := flaw(s.IgnoredArguments, 0, IgnoredArgumentsMax); why != "" {
		return refuse(fieldIgnoredArguments, why)
	}
	if why := hostFlaw(s.VirtualHost, "exchange", name); why != "" {
		return refuse(fieldVirtualHost, why)
	}
	if why := flaw(s.DeclaredArguments, 0, declaredArgumentsMax); why != "" {
		return refuse(fieldDeclaredArguments, why)
	}
	return nil
}

// mutate applies a valid mutation that the cluster version allows.
func (t *exchangeTable) mutate(m *Mutation, limit int, clients *ClientTable, h *history) Result {
	e := t.byName[m.Name]
	var meta *Metadata
	var res Result
	if e != nil {
		meta, res.Exchange = &e.Metadata, new(*e)
	}
	res.Err = noteHigherLimit(m.admit(meta, len(t.byName)+t.omitted.exchanges, limit), limit, ExchangesMax)
	switch {
	case res.Err != nil:
	case m.Verb == Delete:
		t.drop([]*Exchange{e}, h)
		res.Exchange.Metadata.ResourceVersion = h.index
		res.Changed, res.Removed = true, true
	case e == nil:
		meta = &Metadata{Name: m.Name, UID: h.index, Generation: 1, ResourceVersion: h.index, CreationTimestamp: m.At}
		e = t.put(*meta, m.Exchange.WithDefaults())
		t.setAlternateSetters(e, m.alternateSetters(), clients)
		t.record(Added, e, h)
		res = Result{Exchange: new(*e), Changed: true}
	case m.Exchange.WithDefaults().Type != e.Spec.Type:
		res.Err = invalid(KindExchange, m.Name, "spec.type", "spec.type is %s and cannot become %s; delete the exchange, "+
			"which removes its bindings, and create it again", e.Spec.Type, m.Exchange.WithDefaults().Type)
	case m.Exchange.Delayed != e.Spec.Delayed || m.Exchange.hashOn() != e.Spec.hashOn():
		res.Err = invalid(KindExchange, m.Name, "spec", "spec.delayed, hashHeader and hashProperty cannot change; delete "+
			"the exchange, which removes its bindings, and create it again")
	case m.Exchange.WithDefaults() != e.Spec:
		setters := m.alternateSetters()
		if m.Exchange.AlternateExchange == e.Spec.AlternateExchange {
			setters = t.alternateSettersWith(e, m.By, clients)
		}
		e.Spec = m.Exchange.WithDefaults()
		t.setAlternateSetters(e, setters, clients)
		e.Metadata.Generation++
		e.Metadata.ResourceVersion, e.Status.ObservedGeneration = h.index, e.Metadata.Generation
		t.record(Modified, e, h)
		res = Result{Exchange: new(*e), Changed: true}
	case t.setAlternateSetters(e, t.alternateSettersWith(e, m.By, clients), clients):
		e.Metadata.ResourceVersion = h.index
		t.record(Modified, e, h)
		res = Result{Exchange: new(*e), Changed: true}
	}
	return res
}

// alternateSetters returns the setters of the alternate exchange that the mutation gives its exchange.
func (m *Mutation) alternateSetters() []string {
	if m.By == "" || m.Exchange.AlternateExchange == "" {
		return nil
	}
	return []string{m.By}
}

// drop deletes exchanges with their bindings, and then the auto-delete exchanges that this leaves unbound.
func (t *exchangeTable) drop(list []*Exchange, h *history) {
	for i := 0; i < len(list); i++ {
		e := list[i]
		t.record(Deleted, e, h)
		delete(t.byName, e.Metadata.Name)
		delete(t.alternateSetters, e.Metadata.UID)
		list = append(list, t.dropBindings(e.Metadata.UID, h)...)
	}
}

// unbound reports whether an exchange that has just lost a binding is to be deleted.
func (e *Exchange) unbound() bool { return e.Spec.AutoDelete && e.Status.Bindings == 0 }

// append appends the type. The two flags and the added fields follow only as far as any of them is set.
func (s *ExchangeSpec) append(b []byte) []byte {
	host := s.VirtualHost != "" || s.hasVersion11Field()
	added := s.addedField() != "" || host
	if b = appendText(b, string(s.Type)); s.AutoDelete || s.Transient || added {
		b = varint.AppendBool(varint.AppendBool(b, s.AutoDelete), s.Transient)
	}
	if added {
		b = appendText(appendText(varint.AppendBool(b, s.Internal), s.AlternateExchange), s.IgnoredArguments)
	}
	if host {
		b = appendText(b, s.VirtualHost)
	}
	if s.hasVersion11Field() {
		b = varint.AppendBool(b, s.Delayed)
		b = appendText(appendText(appendText(b, s.HashHeader), s.HashProperty), s.DeclaredArguments)
	}
	return b
}

// exchangeSpec reads the rest of d.
func (d *decoder) exchangeSpec() ExchangeSpec {
	s := ExchangeSpec{Type: ExchangeType(d.text())}
	if len(d.Rest) == 0 {
		return s
	}
	s.AutoDelete, s.Transient = d.Bool(), d.Bool()
	set := s.AutoDelete || s.Transient
	if len(d.Rest) > 0 {
		s.Internal, s.AlternateExchange, s.IgnoredArguments = d.Bool(), d.text(), d.text()
		set = s.addedField() != ""
	}
	if len(d.Rest) > 0 {
		s.VirtualHost = d.text()
		set = s.VirtualHost != ""
	}
	if len(d.Rest) > 0 {
		s.Delayed = d.Bool()
		s.HashHeader = d.text()
		s.HashProperty = d.text()
		s.DeclaredArguments = d.text()
		set = s.hasVersion11Field()
	}
	if !set {
		d.Fail("the last fields have their defaults")
	}
	return s
}

func (t *exchangeTable) put(meta Metadata, spec ExchangeSpec) *Exchange {
	e := &Exchange{KindExchange, meta, spec, ExchangeStatus{ObservedGeneration: meta.Generation, Phase: Ready}}
	insert(&t.byName, meta.Name, e)
	t.routes.AddExchange(meta.Name, meta.UID, routing.Type(spec.Type))
	t.routes.Configure(meta.UID, e.options())
	return e
}

// record adds a change of an exchange to the history, and gives the routes the version of this entry.
func (t *exchangeTable) record(event Event, e *Exchange, h *history) {
	t.routes.SetVersion(h.index)
	h.add(Change{
		Version: h.index, Event: event, Kind: KindExchange, Name: e.Metadata.Name, UID: e.Metadata.UID, Exchange: new(*e),
	})
}

func (m *Mutation) writeExchange(add func([]byte)) {
	if m.Exchange != nil {
		add(m.Exchange.append(nil))
	}
}

// write adds the metadata and the spec of each exchange, in order of name.
func (t *exchangeTable) write(add func([]byte)) {
	for _, e := range inOrder(t.byName) {
		add(e.Spec.append(appendMetadata(nil, &e.Metadata)))
	}
}

func (s *State) readExchange(d *decoder) {
	meta, spec := d.metadata(), d.exchangeSpec()
	why := ""
	_, taken := s.exchanges.routes.End(meta.UID)
	if taken || s.exchanges.byName[meta.Name] != nil || ValidateExchange(meta.Name, spec) != nil {
		why = "the name or the uid is repeated, or the spec is invalid"
	}
	if d.check(s, KindExchange, &meta, &Status{Phase: Ready}, "", why); d.Err == nil {
		s.exchanges.put(meta, spec)
	}
}
