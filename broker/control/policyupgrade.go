package control

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"regexp"
	"slices"
	"strings"

	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// This file converts the effective specs that release 0.7.0 has stored, in the entry that raises the cluster version.
// The values of its imports become policies that list their names; see policylists.go. Replay depends on it.
//
// The conversion computes each lasting queue again. One that would get other values keeps its spec as its declare, and
// the patterns leave it out. Converted policies do not overlap and have a high priority, so the real ones can replace
// them one at a time.

// policyScope is the resources among which at most one converted policy matches a name.
type policyScope struct {
	prefix, applyTo string
	operator        bool
}

// term is a name within a virtual host, or all names that begin with a text.
type term struct {
	text  string
	exact bool
}

func (t term) covers(other term) bool {
	return t == other || (!t.exact && strings.HasPrefix(other.text, t.text))
}

// claim gives the names of a term a policy, or with the zero listing none. The claim with the narrowest term counts.
type claim struct {
	term
	listing
	defaults string // the imported QueueDefaults that have made the claim, or ""
	except   []term // the narrower claims for something else
}

// owners are the listings of a policy and an operator policy. Each may be zero.
type owners [2]listing

func (o owners) definition() PolicyKeys {
	policy := func(l listing) *Policy {
		return &Policy{Value: PolicyValue{Definition: parseJSON[PolicyKeys](l.definition)}}
	}
	return matched{policy(o[0]), policy(o[1])}.definition()
}

func ownersOf(policies []namedPolicy, kind, prefix string) (o owners) {
	for _, p := range policies {
		if p.Operator {
			o[1] = listingOf(p, kind, prefix)
		} else {
			o[0] = listingOf(p, kind, prefix)
		}
	}
	return o
}

type conversion struct {
	*State
	claims   map[policyScope]map[term]claim
	imported map[string]map[string]owners // by the name of imported QueueDefaults, and by ApplyTo
	at       int64                        // the creation of the newest resource, because a Raise has no time

	// Thousands of queues have few shapes, so these keep what is computed for each.
	records   map[string]PolicyRecord
	declares  map[shape]converted
	effective map[shape]QueueSpec
}

// shape is all that the conversion of a queue's spec depends on.
type shape struct {
	prefix, spec string
	defaults     *QueueDefaults
	policies     matched
}

func shapeOf(q *Queue) shape {
	b := new(q.taken()).append(q.Spec.Delivery.append(appendQueueSpec(nil, &q.Spec)))
	for _, f := range queueFields {
		b = appendText(b, string(f.append(nil, &q.Spec)))
	}
	return shape{prefix: q.prefix(), spec: string(b)}
}

// cached returns the value of a key, which it computes the first time.
func cached[K comparable, V any](cache *map[K]V, key K, compute func() V) V {
	v, found := (*cache)[key]
	if !found {
		v = compute()
		insert(cache, key, v)
	}
	return v
}

func (c *conversion) recordOf(q *Queue) PolicyRecord {
	return cached(&c.records, q.Spec.Policies, q.Spec.PolicyRecord)
}

// addPolicies is State.addPolicies.
func (c *conversion) addPolicies(q *Queue) {
	if routing.IsReplyQueue(q.Metadata.Name) {
		return
	}
	key := shapeOf(q)
	key.policies = c.policies.match(q.Spec.declaredType(), key.prefix, q.Metadata.Name)
	c.setEffective(q, cached(&c.effective, key, func() QueueSpec { return c.policies.queue(q) }))
}

// convertPolicies follows the rise to feature.ComputedPolicies. It returns the uids of the queues that it changes.
func (s *State) convertPolicies() (changed []uint64) {
	c := conversion{State: s, at: 1}
	before := make(map[uint64]Queue)
	queues := lists.Filter(s.ordered, func(q *Queue) bool { return q.Metadata.DeletionTimestamp == 0 })
	for _, q := range queues {
		before[q.Metadata.UID] = *q
		c.at = max(c.at, q.Metadata.CreationTimestamp)
	}
	c.dropSuspended()
	c.claimDefaults(queues)
	for _, q := range queues {
		c.convertQueue(q)
	}
	for _, e := range s.Exchanges() {
		c.convertExchange(s.exchanges.byName[e.Metadata.Name])
	}
	c.storeClaims()
	c.dropDefaults()
	for _, q := range queues {
		was := before[q.Metadata.UID]
		if record := c.recordOf(&was); record.Absent.Definition != nil {
			s.listMissing(q.listedName(&record), c.at)
		}
		if !q.Spec.Delivery.KeepsDeadLetters() {
			q.Status.SetBy = ""
			delete(s.otherSetters, q.Metadata.UID)
		}
		c.addPolicies(q)
		if s.noteChange(q, &was) {
			changed = append(changed, q.Metadata.UID)
		}
	}
	for _, e := range s.Exchanges() {
		if record := parseJSON[exchangeRecord](e.Spec.DeclaredArguments); record.Absent != "" {
			s.listMissing(e.Spec.listedName(e.Metadata.Name, &record), c.at)
		}
		s.reviewExchange(s.exchanges.byName[e.Metadata.Name])
	}
	return changed
}

// dropSuspended deletes the policies of a request that has not finished. They have had no effect.
func (c *conversion) dropSuspended() {
	for _, pending := range c.definitions.sorted {
		if pending.Spec.Type != pendingType {
			continue
		}
		for _, d := range c.definitions.sorted {
			if (d.Spec.IsPolicy() || d.Spec.Type == pendingType) && d.Spec.prefix() == pending.Spec.prefix() {
				c.dropDefinition(d.Metadata.Name)
			}
		}
	}
}

func (c *conversion) claim(prefix, kind string, t term, o owners, defaults string) {
	for i, l := range o {
		scope := policyScope{prefix, targetOf(kind), i == 1}
		claims := c.claims[scope]
		insert(&claims, t, claim{term: t, listing: l, defaults: defaults})
		insert(&c.claims, scope, claims)
	}
}

// termOf returns the names that the match of QueueDefaults covers in a virtual host.
func termOf(match, prefix string) (_ term, inside bool) {
	text, isPrefix := strings.CutSuffix(strings.Replace(match, routing.DefaultHostPattern, "*", 1), "*")
	text, inside = strings.CutPrefix(text, prefix)
	return term{text, !isPrefix}, inside
}

// importMark is the value of a definition of markType.
type importMark struct {
	Policies []namedPolicy // without their definitions
	Digest   string        // of the spec that the import has made
}

// claimDefaults claims the names of the imported QueueDefaults that nobody has edited. Other defaults keep those from
// their own names.
func (c *conversion) claimDefaults(queues []*Queue) {
	known := make(map[string][]namedPolicy) // by prefix
	seen := make(map[string]bool)
	for _, q := range queues {
		if seen[q.prefix()+q.Spec.Policies] {
			continue
		}
		seen[q.prefix()+q.Spec.Policies] = true
		for _, p := range c.recordOf(q).Imported {
			if key := q.prefix() + jsonText(p); !seen[key] {
				seen[key] = true
				known[q.prefix()] = append(known[q.prefix()], p)
			}
		}
	}
	var hosts []string
	for _, def := range c.definitions.sorted {
		if def.Spec.Type != markType {
			continue
		}
		c.dropDefinition(def.Metadata.Name)
		d, mark, prefix := c.defaults[def.Spec.Name], parseJSON[importMark](def.Spec.Value), def.Spec.prefix()
		if d == nil || len(mark.Policies) == 0 || len(c.policies.byPrefix[prefix]) > 0 {
			continue
		}
		digest := sha256.Sum256([]byte(jsonText(d.Spec)))
		t, inside := termOf(d.Spec.Match, prefix)
		if !inside || hex.EncodeToString(digest[:8]) != mark.Digest {
			continue
		}
		hosts = append(hosts, prefix)
		insert(&c.imported, d.Metadata.Name, make(map[string]owners))
		for _, kind := range []string{typeQuorum, typeStream} {
			o := ownersOfDefaults(d, kind, prefix, mark.Policies, known[prefix])
			c.imported[d.Metadata.Name][targetOf(kind)] = o
			c.claim(prefix, kind, t, o, d.Metadata.Name)
		}
	}
	for _, d := range c.QueueDefaults() {
		for _, prefix := range hosts {
			t, inside := termOf(d.Spec.Match, prefix)
			if inside && t.text != "" && !strings.Contains(t.text, "/") && c.imported[d.Metadata.Name] == nil {
				c.claim(prefix, typeQuorum, t, owners{}, "")
				c.claim(prefix, typeStream, t, owners{}, "")
			}
		}
	}
}

// ownersOfDefaults returns the policies that give a type of queue the values of imported defaults. Those are the named
// ones, if the queues' records have their definitions. Otherwise the values become one policy.
func ownersOfDefaults(d *QueueDefaults, kind, prefix string, named, known []namedPolicy) owners {
	empty := Queue{Metadata: Metadata{Name: prefix + "any"}, Spec: QueueSpec{Stream: kind == typeStream}}
	empty.Spec.VirtualHost = hostOfPrefix(prefix)
	keysOf := func(spec QueueSpec) PolicyKeys {
		keys := make(PolicyKeys)
		for _, o := range optionsOf(&empty.Spec) {
			o.show(&spec, prefix, keys)
		}
		return keys
	}
	values := keysOf(d.Spec.valuesFor(&empty.Spec))
	if len(values) == 0 {
		return owners{}
	}
	candidates := append(slices.DeleteFunc(slices.Clone(known), func(p namedPolicy) bool {
		return !slices.ContainsFunc(named, func(n namedPolicy) bool { return n.Name == p.Name && n.Operator == p.Operator })
	}), namedPolicy{Definition: values}, namedPolicy{Operator: true})
	own := lists.First(named, func(p namedPolicy) bool { return !p.Operator }).Name
	candidates[len(candidates)-2].Name = own
	for _, policy := range candidates {
		for _, operator := range candidates {
			o := ownersOf([]namedPolicy{policy, operator}, kind, prefix)
			spec, _ := empty.under(o.definition())
			if !policy.Operator && operator.Operator && jsonText(keysOf(spec)) == jsonText(values) {
				return o
			}
		}
	}
	return ownersOf([]namedPolicy{{named[0].Name, own == "", values}}, kind, prefix)
}

// converted is what a queue's spec becomes, whatever its name.
type converted struct {
	declared Queue // beside stored policies
	// claimed is the queue under its imported policies, which are owners. keepsValues says that they give it its values.
	claimed     Queue
	owners      owners
	keepsValues bool
}

func (c *conversion) convertSpec(q *Queue, defaults *QueueDefaults) converted {
	declared := q.withoutPolicies(func(o *option, earlier *QueueSpec) bool {
		return defaults != nil && o.same(earlier, new(defaults.Spec.valuesFor(earlier)))
	})
	if declared.Status.Defaults != q.Status.Defaults {
		declared.Status.Defaults.From = cmp.Or(declared.Status.Defaults.From, defaults.Metadata.Name)
	}
	claimed, kind := declared, q.Spec.declaredType()
	o := ownersOf(c.recordOf(q).Imported, kind, q.prefix())
	if ofDefaults := c.imported[q.taken().From]; ofDefaults != nil {
		claimed.Spec = declared.OwnSpec()
		claimed.Spec.VirtualHost = q.Spec.VirtualHost
		claimed.Status.Defaults = &TakenDefaults{Kept: q.taken().Kept}
		o = cmp.Or(o, ofDefaults[targetOf(kind)])
	}
	spec, _ := claimed.under(o.definition())
	differs := func(one option) bool { return !one.same(&spec, &q.Spec) }
	return converted{declared, claimed, o, !slices.ContainsFunc(optionsOf(&spec), differs)}
}

// convertQueue gives a queue its declared spec, and claims its name.
func (c *conversion) convertQueue(q *Queue) {
	prefix, name, key := q.prefix(), q.Metadata.Name, shapeOf(q)
	key.defaults = c.defaults.matching(name)
	spec := cached(&c.declares, key, func() converted { return c.convertSpec(q, key.defaults) })
	declared := spec.declared
	if len(c.policies.byPrefix[prefix]) > 0 {
		if c.isDeclarableInside(prefix, name) && c.policies.match(q.Spec.declaredType(), prefix, name) != (matched{}) {
			declared.Spec = *Mutation{Queue: &declared.Spec}.Exempt().Queue
		}
	} else if c.recordOf(q).Absent.Definition == nil {
		declared = c.claimQueue(q, spec)
	}
	c.setSpec(q, declared.Spec)
	q.Status.Defaults = declared.Status.Defaults.clone()
}

// claimQueue claims the name of a queue in a virtual host without stored policies, and returns the queue's declare.
func (c *conversion) claimQueue(q *Queue, spec converted) Queue {
	prefix, declared, o := q.prefix(), spec.claimed, spec.owners
	isForeign := (o != owners{} && cmp.Or(o[0], o[1]).prefix != prefix) || c.policies.inOtherHost(prefix, q.Metadata.Name)
	if isForeign || !spec.keepsValues {
		declared, o = *q, owners{}
		declared.Spec.Policies = spec.claimed.Spec.Policies
	}
	if isLasting := !q.Spec.IsExclusive() && !q.Spec.Lifetime.AutoDelete; o != (owners{}) || isLasting {
		c.claim(prefix, q.Spec.declaredType(), term{q.Metadata.Name[len(prefix):], true}, o, "")
	}
	return declared
}

// convertExchange claims the name of an imported exchange. reviewExchange then replaces its record.
func (c *conversion) convertExchange(e *Exchange) {
	name, record := e.Metadata.Name, parseJSON[exchangeRecord](e.Spec.DeclaredArguments)
	prefix := routing.PrefixIn(name, e.Spec.VirtualHost)
	switch policy := c.policies.match(typeExchange, prefix, name).policy; {
	case policy != nil && c.isDeclarableInside(prefix, name):
		e.Spec = *Mutation{Exchange: &e.Spec}.Exempt().Exchange
	case record.Imported != "" && e.Spec.AlternateExchange == prefix+record.Alternate && policy == nil:
		o := ownersOf([]namedPolicy{record.namedPolicy()}, typeExchange, prefix)
		c.claim(prefix, typeExchange, term{name[len(prefix):], true}, o, "")
	}
}

// storeClaims stores the policies of all claims.
func (c *conversion) storeClaims() {
	scopes := slices.SortedFunc(maps.Keys(c.claims), func(a, b policyScope) int {
		return cmp.Or(cmp.Compare(a.prefix, b.prefix), cmp.Compare(a.applyTo, b.applyTo),
			lists.TrueLast(a.operator, b.operator))
	})
	for _, scope := range scopes {
		var parts []*listedPart
		for _, one := range c.outermost(c.claims[scope]) {
			i := slices.IndexFunc(parts, func(p *listedPart) bool { return p.takes(one) })
			if i < 0 {
				i = len(parts)
				parts = append(parts, &listedPart{listing: one.listing})
			}
			parts[i].terms = append(parts[i].terms, one.term)
			parts[i].except = append(parts[i].except, one.except...)
			parts[i].size += one.size()
		}
		for _, p := range parts {
			c.addPart(p.listing, p.pattern(), listedPriority, c.at)
		}
	}
}

// outermost returns the claims for a policy that no wider claim implies, with their exceptions, in order. A prefix with
// too many exceptions is given up, and its QueueDefaults stay.
func (c *conversion) outermost(claims map[term]claim) (list []*claim) {
	terms := slices.SortedFunc(maps.Keys(claims), func(a, b term) int {
		return cmp.Or(cmp.Compare(a.text, b.text), lists.TrueLast(a.exact, b.exact))
	})
	around := []*claim{{}} // the claims that cover the current one, the widest first
	for _, t := range terms {
		one := claims[t]
		around = slices.DeleteFunc(around, func(wider *claim) bool { return !wider.covers(t) })
		wider := around[len(around)-1]
		if wider.listing == one.listing {
			continue
		}
		wider.except = append(wider.except, t)
		around = append(around, &one)
		if one.listing != (listing{}) {
			list = append(list, &one)
		}
	}
	if long, found := lists.Lookup(list, func(one *claim) bool { return one.size() > listedPatternMax }); found {
		delete(c.imported, long.defaults)
		claims[long.term] = claim{term: long.term}
		return c.outermost(claims)
	}
	return list
}

func (one *claim) size() int {
	return len(jsonText(alternatives(append([]term{one.term}, one.except...))))
}

// listedPart is one pattern of a policy.
type listedPart struct {
	listing
	terms, except []term
	size          int
}

func (p *listedPart) takes(one *claim) bool {
	isExcepted := slices.ContainsFunc(p.except, func(t term) bool { return t.covers(one.term) })
	return p.listing == one.listing && !isExcepted && p.size+one.size() <= listedPatternMax
}

func (p *listedPart) pattern() string {
	if len(p.except) == 0 {
		return "^(?:" + alternatives(p.terms) + ")"
	}
	return "^(?!" + alternatives(p.except) + ")(?:" + alternatives(p.terms) + ")"
}

func alternatives(terms []term) string {
	return strings.Join(lists.Map(terms, func(t term) string {
		if t.exact {
			return regexp.QuoteMeta(t.text) + "$"
		}
		return regexp.QuoteMeta(t.text) + ".*"
	}), "|")
}

// dropDefaults deletes the converted QueueDefaults. Those within other defaults stay without values, so that their
// names still take none of the others.
func (c *conversion) dropDefaults() {
	var others []string
	for _, d := range c.QueueDefaults() {
		if c.imported[d.Metadata.Name] == nil {
			others = append(others, d.Spec.Match)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.imported)) {
		m := Mutation{Verb: Delete, Kind: KindQueueDefaults, Name: name}
		match := c.defaults[name].Spec.Match
		if Covers(others, strings.Replace(match, routing.DefaultHostPattern, "*", 1)) {
			m.Verb = Apply
			m.QueueDefaults = &QueueDefaultsSpec{Match: match}
		}
		c.defaults.mutate(&m, &c.history)
	}
}
