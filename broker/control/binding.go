package control

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// Bounds of bindings (docs/reference/limits.md).
const (
	bindCountMax = 1_000     // bindings in one Bind
	bindBytesMax = 192 << 10 // of their names and keys, so that the command fits a log entry
	creatorsMax  = 16        // that one binding records
)

// numberBind is the number of Bind on disk. It needs MaintenanceVersion.
const numberBind = 33

// Binding leads messages from an exchange to a target. Exactly one of Queue and Exchange names the target.
type Binding struct {
	Queue    string `json:"queue,omitempty"`
	Exchange string `json:"exchange,omitempty"`
	Key      string `json:"key"` // a fanout or headers exchange keeps it, and ignores it when it routes
	// CreatedBy names the Clients that made the binding. It routes while one of them has the permissions to make it.
	// The list is empty once a key of the trust list or the loopback port has made it, and then it always routes.
	CreatedBy []string `json:"createdBy,omitempty"`
	// Headers are what a headers exchange compares with a message's, as text. An empty value matches any value.
	Headers map[string]string `json:"headers,omitempty"`
	// Match says whether "all" of them must match, which is the default, or "any". Both leave out the names that begin
	// with "x-"; "all-with-x" and "any-with-x" do not.
	Match string `json:"match,omitempty"`
	// Types has the AMQP type of some of Headers: string, bytes, integer, float, decimal, boolean, timestamp, array, table
	// or void. Such a header matches only an equal value that has this type or none, and a void one matches any value.
	// The value of bytes is in base64. Other exchanges take only headers with types, which tell their bindings apart.
	Types map[string]string `json:"types,omitempty"`
	// Exact says that a binding without Types stands only for itself. Otherwise it also stands for each AMQP binding that
	// differs from it only in types, or in arguments that its exchange ignores. In a headers exchange, it also says that
	// the binding has not stated x-match. It is no part of the binding's identity.
	Exact bool `json:"exact,omitzero"`
}

// Bind adds or removes bindings of one exchange: all of them, or none if it is refused. It is idempotent. To add a
// binding that exists adds its creators. The proposer checks the sender's permissions.
type Bind struct {
	Exchange string
	Remove   bool // whoever has made the bindings
	Bindings []Binding
	By       string // the Client that is the creator of the bindings that name none, or ""
	// IgnoreQuotas adds the bindings also beyond their quotas, as a restore does. It needs cluster version 10.
	IgnoreQuotas bool
	AbsentNodes  []string // as in a Mutation
}

// Validate returns why the command is invalid whatever the registry holds, or nil.
func (c *Bind) Validate() *Error {
	if err := validateName(KindExchange, c.Exchange); err != nil {
		return err
	}
	if n := len(c.Bindings); n == 0 || n > bindCountMax {
		return invalid(KindExchange, c.Exchange, "bindings", "bindings has %d entries: between 1 and %d are allowed",
			n, bindCountMax)
	}
	if why := clientNameFlaw(c.By); c.By != "" && why != "" {
		return invalid(KindExchange, c.Exchange, "createdBy", "createdBy %s", why)
	}
	for i := range c.Bindings {
		if field, why := c.Bindings[i].flaw(); why != "" {
			field = fmt.Sprintf("bindings[%d].%s", i, field)
			return invalid(KindExchange, c.Exchange, field, "%s %s", field, why)
		}
	}
	if n := BindBatchLen(c.Bindings); n < len(c.Bindings) {
		return invalid(KindExchange, c.Exchange, "bindings", "bindings has more than %d bytes of names and keys: send the "+
			"first %d, and the others in further requests", bindBytesMax, n)
	}
	return nil
}

// BindBatchLen returns how many bindings from the start of a list fit into one Bind. That is at least one, if any.
func BindBatchLen(list []Binding) int {
	size := 0
	for i, b := range list {
		size += len(b.Queue) + len(b.Exchange) + len(b.Key) + len(b.filter())
		for _, name := range b.CreatedBy {
			size += len(name)
		}
		if i == bindCountMax || i > 0 && size > bindBytesMax {
			return i
		}
	}
	return len(list)
}

// CheckVersion returns why the command must not enter the log at a cluster version, or nil.
func (c *Bind) CheckVersion(clusterVersion uint32) *Error {
	r := requirement{"exchanges need", MaintenanceVersion}
	r.add(c.hasFilters(), "a binding with headers needs", feature.RoutingOptions)
	r.add(c.hasTypes(), "a binding with types or exact needs", feature.TypedBindings)
	r.add(c.IgnoreQuotas, "quotas need", feature.Quotas)
	r.add(len(c.AbsentNodes) > 0, "absent nodes need", feature.AbsentNodes)
	r.addClientNames(c.By)
	for i := range c.Bindings {
		r.addClientNames(c.Bindings[i].CreatedBy...)
	}
	return r.check(KindExchange, c.Exchange, clusterVersion)
}

// flaw returns the first invalid field of a binding and what is wrong with it, or "".
func (b *Binding) flaw() (field, why string) {
	if (b.Queue == "") == (b.Exchange == "") {
		return "queue", "or exchange must name the target, and not both"
	}
	if why := flaw(b.Queue, 0, NameMax); why != "" {
		return "queue", why
	}
	if why := flaw(b.Exchange, 0, NameMax); why != "" {
		return "exchange", why
	}
	if why := flaw(b.Key, 0, routing.KeyMax); why != "" {
		return "key", why
	}
	if field, why := b.filterFlaw(); why != "" {
		return field, why
	}
	return "createdBy", creatorsFlaw(b.CreatedBy)
}

func creatorsFlaw(names []string) string {
	if len(names) > creatorsMax {
		return fmt.Sprintf("has %d names: at most %d are allowed", len(names), creatorsMax)
	}
	for _, name := range names {
		if why := clientNameFlaw(name); why != "" {
			return "has a name that " + why
		}
	}
	return ""
}

// target returns the binding's target without its uid.
func (b *Binding) target() routing.End {
	return routing.End{Name: cmp.Or(b.Queue, b.Exchange), Exchange: b.Exchange != ""}
}

// bind applies a valid Bind that the cluster version allows.
func (t *exchangeTable) bind(c *Bind, limit int, queues queueTable, clients *ClientTable, h *history) Result {
	e := t.byName[c.Exchange]
	if e == nil {
		return Result{Err: notFound(KindExchange, c.Exchange)}
	}
	if e.Spec.Type != ExchangeHeaders && slices.ContainsFunc(c.Bindings, Binding.needsHeadersExchange) {
		return Result{Err: invalid(KindExchange, c.Exchange, "bindings", "only a headers exchange takes bindings with "+
			"headers or match, and this is a %s exchange", e.Spec.Type)}
	}
	var res Result
	if c.Remove {
		for i := range c.Bindings {
			res.Bindings += t.removeBinding(e, &c.Bindings[i])
		}
	} else {
		res.Bindings, res.Err = t.addBindings(e, c, limit, queues, clients)
	}
	if res.Changed = res.Bindings > 0; res.Changed {
		t.bindingsChanged(e, h)
	}
	res.Exchange = new(*e)
	if res.Removed = res.Changed && e.unbound(); res.Removed {
		t.drop([]*Exchange{e}, h)
	}
	return res
}

func notFound(k Kind, name string) *Error {
	return &Error{Reason: NotFound, Kind: k, Name: name, Message: fmt.Sprintf("its name was %.200q", name)}
}

// addBindings adds all bindings or none, and returns how many it has added or given another creator.
func (t *exchangeTable) addBindings(e *Exchange, c *Bind, limit int, queues queueTable, clients *ClientTable,
) (changed int, err *Error) {
	list := c.Bindings
	type identity struct {
		target uint64
		id     string
	}
	targets, fresh := make([]routing.End, len(list)), make(map[identity]bool)
	for i := range list {
		if targets[i], err = t.bindable(list[i].target(), queues); err != nil {
			return 0, err
		}
		if _, exists := t.routes.Find(e.Metadata.UID, targets[i], list[i].ID()); !exists {
			fresh[identity{targets[i].UID, list[i].ID()}] = true
		}
	}
	if err := e.checkKeys(list); err != nil {
		return 0, err
	}
	if len(fresh) > 0 && t.routes.Len()+t.omitted.bindings+len(fresh) > limit {
		err = &Error{Reason: TooMany, Kind: KindExchange, Name: e.Metadata.Name, Message: fmt.Sprintf("the cluster "+
			"would have more than its limit of %d bindings; remove some first", limit)}
		return 0, noteHigherLimit(err, limit, BindingsMax)
	}
	for i := range list {
		b := routing.Binding{Source: e.end(), Target: targets[i], Key: list[i].Key, Filter: list[i].filter()}
		old, exists := t.routes.Find(e.Metadata.UID, b.Target, b.ID())
		b.Exact = old.Exact || !exists && list[i].Exact
		creators := list[i].CreatedBy
		if len(creators) == 0 && c.By != "" {
			creators = []string{c.By}
		}
		if len(creators) > 0 && (!exists || len(old.Creators) > 0) {
			b.Creators = clients.joinCreators(b, old.Creators, creators)
		}
		if !exists || !slices.Equal(b.Creators, old.Creators) {
			b.Suspended = clients.suspends(b)
			t.routes.Put(b)
			t.rebound = append(t.rebound, b.Target.UID)
			changed++
		}
	}
	return changed, nil
}

// CheckReach returns why a valid Bind would lead a message to too many queues, or nil. The proposer calls it, so binds
// that are under way at once may pass the limit together. A restore is not limited.
func (s *State) CheckReach(c *Bind) *Error {
	t := &s.exchanges
	e := t.byName[c.Exchange]
	if e == nil || c.Remove || c.IgnoreQuotas {
		return nil
	}
	var added []routing.Binding
	for _, b := range c.Bindings {
		target, invalid := t.bindable(b.target(), s.queues) // the command reports it
		if _, exists := t.routes.Find(e.Metadata.UID, target, b.ID()); invalid == nil && !exists {
			added = append(added, routing.Binding{Target: target, Key: b.Key, Filter: b.filter()})
		}
	}
	key, found := t.routes.Overreaches(e.Metadata.UID, added)
	if !found {
		return nil
	}
	return &Error{Reason: TooMany, Kind: KindExchange, Name: c.Exchange, Message: fmt.Sprintf("a message with the key %q "+
		"would reach more than %d queues; remove some bindings first, or let subscribers read one stream", key,
		routing.TargetsMax)}
}

// bindable returns a target with its uid, or why it cannot be bound.
func (t *exchangeTable) bindable(target routing.End, queues queueTable) (routing.End, *Error) {
	if target.Exchange {
		if e := t.byName[target.Name]; e != nil {
			return e.end(), nil
		}
		return target, notFound(KindExchange, target.Name)
	}
	switch q := queues[target.Name]; {
	case q == nil || q.Spec.Delays || q.Spec.IsPool:
		return target, notFound(KindQueue, target.Name)
	case q.Metadata.DeletionTimestamp != 0:
		return target, &Error{
			Reason: Removing, Kind: KindQueue, Name: target.Name, Message: "it is being deleted, and cannot be bound",
		}
	default:
		return routing.End{Name: q.Metadata.Name, UID: q.Metadata.UID}, nil
	}
}

// bindingsChanged gives an exchange the version of this entry, and records the change.
func (t *exchangeTable) bindingsChanged(e *Exchange, h *history) {
	e.Metadata.ResourceVersion = h.index
	e.Status.Bindings = t.routes.LenFrom(e.Metadata.UID) + t.omitted.fromSource
	t.record(Modified, e, h)
}

// dropBindings removes the bindings from and to a queue or an exchange whose record is deleted. It returns the
// auto-delete exchanges that have lost their last binding, which the caller deletes.
func (t *exchangeTable) dropBindings(uid uint64, h *history) (unbound []*Exchange) {
	for b := range t.routes.From(uid, routing.End{}, "") {
		t.rebound = append(t.rebound, b.Target.UID)
	}
	for _, source := range t.routes.Remove(uid) {
		e := t.byName[source.Name]
		if t.bindingsChanged(e, h); e.unbound() {
			unbound = append(unbound, e)
		}
	}
	return unbound
}

func (c *Bind) append(b []byte) []byte {
	b = varint.AppendBool(appendText(append(b, numberBind), c.Exchange), c.Remove)
	b = varint.Append(appendText(b, c.By), uint64(len(c.Bindings)))
	for _, one := range c.Bindings {
		b = appendTexts(appendText(appendText(appendText(b, one.Queue), one.Exchange), one.Key), one.CreatedBy)
	}
	return b
}

func (d *decoder) bind() *Bind {
	c := &Bind{Exchange: d.text(), Remove: d.Bool(), By: d.text()}
	for range d.count(4) {
		c.Bindings = append(c.Bindings, Binding{Queue: d.text(), Exchange: d.text(), Key: d.text(), CreatedBy: d.texts()})
	}
	return c
}

// writeBindings adds the uids of the ends, the ID and the creators of each binding, in the order of
// routing.Table.From.
func (t *exchangeTable) writeBindings(add func([]byte)) {
	var value []byte
	for _, e := range inOrder(t.byName) {
		for b := range t.routes.From(e.Metadata.UID, routing.End{}, "") {
			value = appendTexts(appendText(varint.Append(value[:0], b.Source.UID, b.Target.UID), b.ID()), b.Creators)
			if b.Exact { // it needs feature.TypedBindings
				value = append(value, 1)
			}
			add(value)
		}
	}
}

func (t *exchangeTable) readBinding(d *decoder, find func(Kind, uint64) object, clients *ClientTable) {
	source, _ := t.routes.End(d.Uint())
	uid := d.Uint()
	target, known := t.routes.End(uid)
	var queue *Queue // set at its first binding
	if !known {
		if queue = find(KindQueue, uid).queue; queue != nil {
			target, known = routing.End{Name: queue.Metadata.Name, UID: uid}, true
		}
	}
	id := d.text()
	b := routing.Binding{Source: source, Target: target, Creators: d.texts()}
	if b.Exact = len(d.Rest) > 0; b.Exact && d.Byte() != 1 {
		d.Fail("the flag exact is not 1")
	}
	b.Key, b.Filter = routing.SplitID(id)
	stated := BindingOf(b)
	if _, why := stated.flaw(); !source.Exchange || !known || why != "" || stated.ID() != id ||
		stated.needsHeadersExchange() && t.byName[source.Name].Spec.Type != ExchangeHeaders {
		d.Fail("an end is unknown, or the key, the headers or a creator is invalid")
		return
	}
	if err := t.byName[source.Name].checkKeys([]Binding{stated}); err != nil {
		d.Fail("the key is no weight")
		return
	}
	b.Suspended = clients.suspends(b)
	before := t.routes.Len()
	if t.routes.Put(b); t.routes.Len() == before {
		d.Fail("the binding is repeated")
	}
	t.byName[source.Name].Status.Bindings++
	if queue != nil && queue.Metadata.DeletionTimestamp != 0 {
		t.routes.CloseQueue(uid)
	}
}
