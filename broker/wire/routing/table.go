// Package routing holds exchanges and their bindings, and finds the queues that a routing key reaches.
//
// It knows nothing of permissions or of the control log. Package control decides which bindings exist and which route.
package routing

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/routing/rendezvous"
)

// Type says how an exchange compares a routing key with the keys of its bindings.
type Type string

// The types.
const (
	Direct  Type = "direct"  // the keys are equal
	Fanout  Type = "fanout"  // every binding matches
	Topic   Type = "topic"   // the binding's key is a pattern of words, with * for one word and # for any number
	Headers Type = "headers" // the binding's Filter matches; keys do not count
)

// Limits of routing. Package wire has the first two as well.
const (
	KeyMax         = 255   // bytes of a routing key or of a binding's key
	TargetsMax     = 16384 // queues that bindings may lead one message to; see reach.go
	FurtherKeysMax = 1024  // of a message
)

// Target is a queue that a message reaches.
type Target struct {
	Name string
	UID  uint64
	// Holds says that the target is no queue, but a delayed exchange that holds the message.
	Holds bool
	// Delayed says that every way to the queue passes a delayed exchange which has not held the message.
	Delayed bool
	// Hashed says that the way to the queue passes an exchange that hashes.
	Hashed bool
	// Ownerless says that the queue gets its copy, and does not count as a route.
	Ownerless bool
}

// End is the source or the target of a binding. No queue has the uid of an exchange.
type End struct {
	Name     string
	UID      uint64
	Exchange bool // false for a queue
}

// Binding leads the messages whose routing key matches Key from an exchange to a queue or to another exchange.
type Binding struct {
	Source, Target End
	Key            string
	Filter         Filter
	Creators       []string // shared, and must not be changed
	Suspended      bool     // the binding routes nothing
	Exact          bool     // see control.Binding
}

// ID returns what tells the binding from the others with the same ends.
func (b Binding) ID() string { return ID(b.Key, b.Filter) }

// Options are the settings of an exchange that can change.
type Options struct {
	Internal bool // it takes messages only from other exchanges and from dead-letter routes
	// Alternate names the exchange that gets the messages which no binding matches. It need not exist.
	Alternate        string
	AlternateStopped bool // the alternate exchange gets nothing, like the target of a suspended binding
	Delayed          bool // it delays the messages that ask for it
	// HashOn names the header that an exchange hashes, or a property behind PropertyPrefix. "" is the routing key.
	HashOn string
}

// Table holds exchanges and bindings. The zero value is empty. Many goroutines may read it while none changes it.
// Routing a message with a Deferral counts as a change.
type Table struct {
	version   uint64
	exchanges map[string]*vertex
	byUID     map[uint64]*vertex // all exchanges, and the queues that were ever bound
	vertices  slab[*vertex]      // by vertex.id
	bindings  int
	ownerless map[uint64]bool // the uids of queues, bound or not
	copies    copies
}

// vertex is an exchange or a queue.
type vertex struct {
	End
	Options
	id        uint32     // names it in a matcher
	closed    bool       // a queue that takes no messages
	matcher   *matcher   // of the bindings that route
	suspended *matcher   // of the others; nil if there are none
	outgoing  bindingSet // in the order of byTarget
	incoming  bindingSet // in the order of bySource

	candidates *rendezvous.Set // the targets of all bindings; nil unless it is an exchange that hashes
}

// binding is the stored form of a Binding.
type binding struct {
	source, target *vertex
	key            string // its ID
	creators       []string
	suspended      bool
	exact          bool
}

func (b *binding) export() Binding {
	key, filter := SplitID(b.key)
	return Binding{b.source.End, b.target.End, key, filter, b.creators, b.suspended, b.exact}
}

// byTarget orders the bindings of one source: queues before exchanges, then by name and key.
func byTarget(target *End, key string) position {
	return func(b *binding) int {
		switch {
		case b.target.Exchange == target.Exchange:
			return compareNames(b.target.Name, b.key, target.Name, key)
		case target.Exchange:
			return -1
		}
		return 1
	}
}

// bySource orders the bindings of one target by the source's name and the key.
func bySource(source, key string) position {
	return func(b *binding) int { return compareNames(b.source.Name, b.key, source, key) }
}

func compareNames(name, key, otherName, otherKey string) int {
	if name != otherName {
		return strings.Compare(name, otherName)
	}
	return strings.Compare(key, otherKey)
}

// Version is a number that changes whenever a route may have changed.
func (t *Table) Version() uint64 { return t.version }

// SetVersion sets what Version returns. The table's owner calls it with every change.
func (t *Table) SetVersion(version uint64) {
	t.version = version
	t.copies = copies{}
}

// Exchange returns the uid of the exchange with a name.
func (t *Table) Exchange(name string) (uid uint64, ok bool) {
	if v := t.exchanges[name]; v != nil {
		return v.UID, true
	}
	return 0, false
}

// End returns the exchange or the bound queue with a uid.
func (t *Table) End(uid uint64) (End, bool) {
	if v := t.byUID[uid]; v != nil {
		return v.End, true
	}
	return End{}, false
}

// Len returns the number of all bindings.
func (t *Table) Len() int { return t.bindings }

// LenFrom returns the number of bindings whose source is an exchange, which must exist.
func (t *Table) LenFrom(exchange uint64) int { return t.byUID[exchange].outgoing.len }

// LenTo returns the number of bindings that lead to the queue or exchange with a uid.
func (t *Table) LenTo(target uint64) int {
	if v := t.byUID[target]; v != nil {
		return v.incoming.len
	}
	return 0
}

// AddExchange adds an exchange. Its name and its uid must be new.
func (t *Table) AddExchange(name string, uid uint64, typ Type) {
	v := t.addVertex(End{name, uid, true})
	v.matcher = &matcher{typ: typ}
	if typ.Hashes() {
		v.candidates = &rendezvous.Set{Sum: typ == ModulusHash}
	}
	t.exchanges[name] = v
}

// Configure sets the options of an exchange, which must exist.
func (t *Table) Configure(exchange uint64, o Options) { t.byUID[exchange].Options = o }

// IsInternal reports whether there is an internal exchange with a uid.
func (t *Table) IsInternal(exchange uint64) bool {
	return cmp.Or(t.byUID[exchange], &noVertex).Internal
}

// Next returns all that an exchange can pass messages to: the targets of its bindings, and its alternate exchange. An
// end may repeat.
func (t *Table) Next(exchange uint64) iter.Seq[End] {
	return func(yield func(End) bool) {
		v := cmp.Or(t.byUID[exchange], &noVertex)
		for b := range v.outgoing.all() {
			if !yield(b.target.End) {
				return
			}
		}
		if alternate, ok := t.Alternate(exchange); ok {
			yield(alternate)
		}
	}
}

// Alternate returns the alternate exchange of an exchange, if both exist.
func (t *Table) Alternate(exchange uint64) (End, bool) {
	alternate := t.exchanges[cmp.Or(t.byUID[exchange], &noVertex).Alternate]
	return cmp.Or(alternate, &noVertex).End, alternate != nil
}

func (t *Table) addVertex(e End) *vertex {
	if t.byUID == nil {
		t.byUID, t.exchanges = make(map[uint64]*vertex), make(map[string]*vertex)
	}
	v := &vertex{End: e}
	v.id = t.vertices.add(v)
	t.byUID[e.UID] = v
	return v
}

// CloseQueue leaves a queue out of all routes, and reports whether it was ever bound. Its bindings stay.
func (t *Table) CloseQueue(uid uint64) bool {
	v := t.byUID[uid]
	if v != nil {
		v.closed = true
	}
	return v != nil
}

// SetOwnerless says whether the owner of a queue is gone. Such a queue still gets its copies, but a hash prefers the
// others, and it keeps no message from an alternate exchange.
func (t *Table) SetOwnerless(uid uint64, ownerless bool) {
	if !ownerless {
		delete(t.ownerless, uid)
		return
	}
	if t.ownerless == nil {
		t.ownerless = make(map[uint64]bool)
	}
	t.ownerless[uid] = true
}

// IsOwnerless returns what SetOwnerless has set.
func (t *Table) IsOwnerless(uid uint64) bool { return t.ownerless[uid] }

// HasOwnerless reports whether any queue is ownerless.
func (t *Table) HasOwnerless() bool { return len(t.ownerless) > 0 }

// Ownerless returns the uids of the ownerless queues in rising order.
func (t *Table) Ownerless() []uint64 { return slices.Sorted(maps.Keys(t.ownerless)) }

// Remove deletes an exchange or a queue with all its bindings. It returns the other exchanges that have lost a binding,
// in order of name.
func (t *Table) Remove(uid uint64) (sources []End) {
	delete(t.ownerless, uid)
	v := t.byUID[uid]
	if v == nil {
		return nil
	}
	for b := range v.outgoing.all() {
		b.target.incoming.remove(bySource(v.Name, b.key))
	}
	t.bindings -= v.outgoing.len + v.incoming.len
	for b := range v.incoming.all() {
		b.source.outgoing.remove(byTarget(&v.End, b.key))
		b.leaveMatcher()
		if len(sources) == 0 || sources[len(sources)-1].UID != b.source.UID {
			sources = append(sources, b.source.End)
		}
	}
	if v.Exchange {
		delete(t.exchanges, v.Name)
	}
	delete(t.byUID, uid)
	t.vertices.remove(v.id)
	return sources
}

// enterMatcher adds the binding to one of its source's matchers.
func (b *binding) enterMatcher() {
	v := b.source
	b.addWeight()
	if !b.suspended {
		v.matcher.add(b.key, b.target.id)
		return
	}
	if v.suspended == nil {
		v.suspended = &matcher{typ: v.matcher.typ}
	}
	v.suspended.add(b.key, b.target.id)
}

// leaveMatcher undoes enterMatcher.
func (b *binding) leaveMatcher() {
	v := b.source
	b.removeWeight()
	if !b.suspended {
		v.matcher.remove(b.key, b.target.id)
		return
	}
	if v.suspended.remove(b.key, b.target.id); v.suspended.len == 0 {
		v.suspended = nil
	}
}

func (b *binding) setSuspended(suspended bool) {
	if b.suspended != suspended {
		b.leaveMatcher()
		b.suspended = suspended
		b.enterMatcher()
	}
}

// Find returns the binding from an exchange, which must exist, to a target.
func (t *Table) Find(source uint64, target End, id string) (Binding, bool) {
	if b := t.byUID[source].outgoing.find(byTarget(&target, id)); b != nil {
		return b.export(), true
	}
	return Binding{}, false
}

// Put adds a binding, or replaces the one with the same ends and ID. The exchanges that it names must exist, and its
// key has at most KeyMax bytes.
func (t *Table) Put(b Binding) {
	source, target := t.byUID[b.Source.UID], t.byUID[b.Target.UID]
	if target == nil {
		target = t.addVertex(b.Target)
	}
	fresh := &binding{source: source, target: target, key: b.ID(), suspended: b.Suspended}
	stored := source.outgoing.insert(fresh, byTarget(&target.End, fresh.key))
	if stored == fresh {
		target.incoming.insert(fresh, bySource(source.Name, fresh.key))
		fresh.enterMatcher()
		t.bindings++
	}
	stored.creators = b.Creators
	stored.exact = b.Exact
	stored.setSuspended(b.Suspended)
}

// Delete removes a binding from an exchange, which must exist. It reports whether there was one.
func (t *Table) Delete(source uint64, target End, id string) bool {
	b := t.byUID[source].outgoing.remove(byTarget(&target, id))
	if b == nil {
		return false
	}
	b.target.incoming.remove(bySource(b.source.Name, id))
	b.leaveMatcher()
	t.bindings--
	return true
}

// Review asks suspend about each binding that has a creator, and suspends or resumes the binding.
func (t *Table) Review(creator string, suspend func(Binding) bool) {
	for _, v := range t.exchanges {
		for b := range v.outgoing.all() {
			if slices.Contains(b.creators, creator) {
				b.setSuspended(suspend(b.export()))
			}
		}
	}
}

// Suspended returns the suspended bindings of an exchange, which must exist, in the order of From. It leaves out those
// to closed queues.
func (t *Table) Suspended(exchange uint64) iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		v := t.byUID[exchange]
		if v.suspended == nil {
			return
		}
		for b := range v.outgoing.all() {
			if b.suspended && !b.target.closed && !yield(b.export()) {
				return
			}
		}
	}
}

// From returns the bindings of an exchange that follow a target and an ID: those to queues and then those to exchanges,
// each by name and ID. The zero End is before the first. The target need not exist, and its uid is ignored.
func (t *Table) From(exchange uint64, afterTarget End, afterKey string) iter.Seq[Binding] {
	return exported(&cmp.Or(t.byUID[exchange], &noVertex).outgoing, byTarget(&afterTarget, afterKey))
}

// Between returns the bindings from an exchange, which must exist, to a target. The target's uid is ignored.
func (t *Table) Between(exchange uint64, target End) iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		if b, found := t.Find(exchange, target, ""); found && !yield(b) {
			return
		}
		for b := range t.From(exchange, target, "") {
			if b.Target.Name != target.Name || b.Target.Exchange != target.Exchange || !yield(b) {
				return
			}
		}
	}
}

// To returns the bindings that lead to a queue or an exchange and that follow a source and an ID, by source and ID.
func (t *Table) To(target uint64, afterSource, afterKey string) iter.Seq[Binding] {
	return exported(&cmp.Or(t.byUID[target], &noVertex).incoming, bySource(afterSource, afterKey))
}

// noVertex has no bindings, and is never changed.
var noVertex vertex

func exported(s *bindingSet, after position) iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		for b := range s.after(after) {
			if !yield(b.export()) {
				return
			}
		}
	}
}
