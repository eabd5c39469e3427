package definitions

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/internal/admin/specset"
	"weida/internal/admin/wording"
	"weida/internal/protocol/routing"
	"weida/internal/rabbitspec"
)

// This file turns policies into QueueDefaults, for the queues that applications declare later. In RabbitMQ the highest
// priority wins, and in weida the most specific match. Each match therefore gets the policy that wins for its names.

// prefixPolicy is a policy for queues whose pattern stands for some names and prefixes.
type prefixPolicy struct {
	*compiledPolicy
	entries []entry
}

func (c *converter) convertDefaults() error {
	var list []prefixPolicy // the highest priority first
	for i := range c.policies {
		p := &c.policies[i]
		if entries, why := c.entriesOf(p); why != "" {
			c.note(p.subject(), "only the resources of this file get it, because %s", why)
		} else if len(entries) > 0 {
			list = append(list, prefixPolicy{p, entries})
		}
	}
	matches, names := make(map[string]bool), make(map[string]bool)
	forStreams := c.streamPolicies()
	for _, p := range slices.Concat(list, forStreams) {
		h := c.hosts.byName[p.host]
		for _, e := range p.entries {
			match := matchOf(h, e)
			if matches[match] {
				continue
			}
			matches[match] = true
			name := h.prefix + p.name
			for n := 2; names[name]; n++ {
				name = fmt.Sprintf("%s%s-%d", h.prefix, p.name, n)
			}
			names[name] = true
			err := c.addDefaults(name, match, c.builderFor(list, p.host, e, name), c.builderFor(forStreams, p.host, e, name))
			if err != nil {
				return err
			}
		}
	}
	c.dropEmptyDefaults()
	return nil
}

// dropEmptyDefaults removes the defaults without values, unless they keep a wider match from their queues.
func (c *converter) dropEmptyDefaults() {
	type defaults = specset.Resource[control.QueueDefaultsSpec]
	isEmpty := func(d defaults) bool { return d.Spec == control.QueueDefaultsSpec{Match: d.Spec.Match} }
	var matches []string
	for _, d := range c.QueueDefaults {
		if !isEmpty(d) {
			matches = append(matches, d.Spec.Match)
		}
	}
	c.QueueDefaults = slices.DeleteFunc(c.QueueDefaults, func(d defaults) bool {
		return isEmpty(d) && (d.Spec.Match == routing.DefaultHostPattern || !control.Covers(matches, d.Spec.Match))
	})
}

// entriesOf returns the names and prefixes of the queues that a policy is for, or why defaults cannot take its place.
func (c *converter) entriesOf(p *compiledPolicy) (_ []entry, whyNot string) {
	h := c.hosts.byName[p.host]
	if h == nil {
		return nil, ""
	}
	r, complete := p.compiled.right("")
	forClassic, forQuorum := p.fits(classic), p.fits(quorum)
	otherType := func(q queue) bool {
		kind := q.typeIn(h)
		return q.host == p.host && kind != stream && !p.fits(kind) && p.compiled.matches(q.name)
	}
	switch {
	case !forClassic && !forQuorum && p.limitsStreams():
		return nil, "" // see streamPolicies
	case !forClassic && !forQuorum:
		return nil, "later exchanges take no defaults, and later streams only a size and an age"
	case !complete:
		return nil, "its pattern " + shown(p.pattern) + " is no list of names and prefixes"
	case slices.ContainsFunc(r.entries, func(e entry) bool { return !c.covers(h, e) }):
		return nil, "its pattern " + shown(p.pattern) + " would cover names of another virtual host"
	case slices.ContainsFunc(c.file.queues, otherType):
		return nil, "it is for one type of queue, and its pattern also matches queues of another type"
	case forClassic != forQuorum:
		c.note(p.subject(), "RabbitMQ gives it to one type of queue; as defaults, it is for both classic and quorum queues")
	}
	if p.fits(exchangeKind) && !p.definition.Field(keyAlternate).IsNull() {
		c.note(p.subject(), "only the exchanges of this file get its %s", keyAlternate)
	}
	return r.entries, ""
}

// covers reports whether the match for an entry of h covers names of h only.
func (c *converter) covers(h *host, e entry) bool {
	if !e.prefix {
		return c.hosts.owns(h, e.text)
	}
	return h.prefix+e.text == "" || c.hosts.ownsAll(h, e.text)
}

func matchOf(h *host, e entry) string {
	switch {
	case !e.prefix:
		return h.prefix + e.text
	case h.prefix+e.text == "":
		return routing.DefaultHostPattern
	}
	return h.prefix + e.text + "*"
}

// winner returns the policy, or operator policy, that the names of an entry get. Its definition may be null.
func winner(list []prefixPolicy, host string, e entry, operator bool) *compiledPolicy {
	for _, p := range list {
		covers := func(own entry) bool { return own.covers(e) }
		if p.host == host && p.operator == operator && slices.ContainsFunc(p.entries, covers) {
			return p.compiledPolicy
		}
	}
	return new(compiledPolicy)
}

// builderFor returns the builder of a queue without arguments, under the policies that win for an entry. Those record
// the name of the entry's defaults.
func (c *converter) builderFor(list []prefixPolicy, host string, e entry, defaults string) *queueBuilder {
	policy, operator := winner(list, host, e, false), winner(list, host, e, true)
	for _, p := range []*compiledPolicy{policy, operator} {
		if !slices.Contains(p.defaults, defaults) {
			p.defaults = append(p.defaults, defaults)
		}
	}
	return &queueBuilder{
		converter: c, in: c.hosts.byName[host], declare: rabbitspec.Queue{Durable: true},
		policy: policy.definition, operator: operator.definition,
	}
}

// addDefaults adds the defaults that give a queue and a stream what their builders' policies give them.
func (c *converter) addDefaults(name, match string, b, ofStream *queueBuilder) error {
	b.subject = wording.Resource(control.KindQueueDefaults, name)
	ofStream.subject = b.subject
	ofStream.state("queue-type", rabbitspec.String, stream)
	if err := cmp.Or(b.stateDelivery(), b.translate(), ofStream.stateRetention(), ofStream.translate()); err != nil {
		return err
	}
	if b.spec.Lifetime.Expires != 0 {
		b.remark("expires is left out, because a default deletes no queue")
	}
	spec := control.QueueDefaultsSpec{
		Match: match, Queue: control.DefaultValues{Delivery: b.spec.Delivery, VirtualHost: b.spec.VirtualHost},
	}
	m := control.Mutation{Verb: control.Create, Kind: control.KindQueueDefaults, Name: name, QueueDefaults: &spec, At: 1}
	if invalid := m.Validate(); invalid != nil {
		b.remark("its values are left out, because %s", invalid.Message)
		if spec.Queue = (control.DefaultValues{}); m.Validate() != nil {
			return nil
		}
	}
	spec.Stream.History = ofStream.spec.History
	if invalid := m.Validate(); invalid != nil {
		b.remark("its values for streams are left out, because %s", invalid.Message)
		spec.Stream = control.DefaultValues{}
	} else if spec.Stream != (control.DefaultValues{}) {
		b.remark("spec.stream limits the history of later streams, and needs cluster version 10")
	}
	c.QueueDefaults = append(c.QueueDefaults, specset.Resource[control.QueueDefaultsSpec]{Name: name, Spec: spec})
	return nil
}

func (p *compiledPolicy) limitsStreams() bool {
	return p.fits(stream) && !firstSet(p.definition.Field(keyMaxLengthBytes), p.definition.Field(keyMaxAge)).IsNull()
}

// streamPolicies returns the policies that later streams get, the highest priority first. A policy that defaults cannot
// express may keep more than those below it, so those are left out too.
func (c *converter) streamPolicies() (list []prefixPolicy) {
	type scope struct {
		host     string
		operator bool
	}
	blockedBy, limited := make(map[scope]*compiledPolicy), make(map[string]bool)
	for i := range c.policies {
		p := &c.policies[i]
		h, in := c.hosts.byName[p.host], scope{p.host, p.operator}
		if h == nil || !p.fits(stream) {
			continue
		}
		r, complete := p.compiled.right("")
		if !complete || slices.ContainsFunc(r.entries, func(e entry) bool { return !c.covers(h, e) }) {
			blockedBy[in] = p
		}
		if blockedBy[in] == nil {
			list = append(list, prefixPolicy{p, r.entries})
			limited[p.host] = limited[p.host] || p.limitsStreams()
		} else if p.limitsStreams() {
			c.note(p.subject(), "only the streams of this file get its limits, because no defaults can match the pattern %s",
				shown(blockedBy[in].pattern))
		}
	}
	return slices.DeleteFunc(list, func(p prefixPolicy) bool { return !limited[p.host] })
}
