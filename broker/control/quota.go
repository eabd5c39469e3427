package control

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"weida/broker/wire/routing"
	"weida/internal/lists"
	"weida/internal/varint"
)

// KindQuota is the kind of a Quota. It needs cluster version 10.
const KindQuota Kind = "Quota"

// QuotasMax limits the quotas of a cluster.
const QuotasMax = 1_000

// Quota limits the queues and exchanges with certain names, all together. Every matching quota applies.
type Quota struct {
	Kind     Kind        `json:"kind"`
	Metadata Metadata    `json:"metadata"`
	Spec     QuotaSpec   `json:"spec"`
	Status   QuotaStatus `json:"status"`
}

// QuotaSpec has the limits of a quota. A zero field sets none.
type QuotaSpec struct {
	// Match is a name, a prefix followed by "*", or "*@/", as in a permission.
	Match  string `json:"match"`
	Queues uint64 `json:"queues,omitzero"`
	// Exchanges is as high as Queues if it is zero.
	Exchanges uint64 `json:"exchanges,omitzero"`
	// Bindings limits the bindings that lead to the matching queues and exchanges.
	Bindings uint64 `json:"bindings,omitzero"`
	// Bytes limits the messages and the history of the matching queues. Replicas do not multiply it.
	Bytes uint64 `json:"bytes,omitzero"`
}

// QuotaStatus is the status of a quota.
type QuotaStatus struct {
	ObservedGeneration uint64 `json:"observedGeneration"`
	Phase              Phase  `json:"phase"`
	// Used is nil in the event of a watch, and in the answer to a change.
	Used *QuotaAmounts `json:"used,omitempty"`
}

// QuotaAmounts has one number for each thing that a quota limits.
type QuotaAmounts struct {
	Queues    uint64 `json:"queues"`
	Exchanges uint64 `json:"exchanges"`
	Bindings  uint64 `json:"bindings"`
	Bytes     uint64 `json:"bytes"`
}

// Limits returns the limits in effect. Zero is no limit.
func (s QuotaSpec) Limits() QuotaAmounts {
	return QuotaAmounts{s.Queues, cmp.Or(s.Exchanges, s.Queues), s.Bindings, s.Bytes}
}

// Covers reports whether the quota applies to the queue or exchange of a name. The nodes' own queues for replies
// belong to no quota, and the queue of a delayed exchange to those of the exchange.
func (s QuotaSpec) Covers(name string) bool {
	name = strings.TrimPrefix(name, routing.DelayQueuePrefix)
	return Covers([]string{s.Match}, name) && !routing.IsReplyQueue(name)
}

func (s *QuotaSpec) validate(refuse func(string, string, ...any) *Error) *Error {
	const forms = "use a name, a prefix followed by * such as shop/*, or *@/ for the default virtual host"
	name := strings.TrimSuffix(s.Match, "*")
	switch why := flaw(s.Match, 1, NameMax); {
	case why != "":
		return refuse("spec.match", "spec.match %s; %s", why, forms)
	case s.Match == routing.DefaultHostPattern:
	case strings.Contains(name, "*") || strings.HasPrefix(name, "^") || strings.HasSuffix(s.Match, "$"):
		return refuse("spec.match", "spec.match %.80q is no regular expression, and * may only end it; %s", s.Match, forms)
	case strings.HasSuffix(s.Match, "/"):
		return refuse("spec.match", "spec.match %.80q covers only that very name; write %.81q for all names that begin "+
			"with it", s.Match, s.Match+"*")
	case strings.HasPrefix(name, routing.ReplyQueuePrefix):
		return refuse("spec.match", "spec.match %.80q can cover nothing: the nodes' queues for replies have no quota",
			s.Match)
	}
	switch {
	case s.Limits() == QuotaAmounts{}:
		return refuse("spec", "spec sets no limit; give it queues, exchanges, bindings or bytes")
	case s.Bytes > math.MaxInt64/2:
		return refuse("spec.bytes", "spec.bytes %d is more than any cluster stores; leave it out for no limit", s.Bytes)
	}
	return nil
}

// quotaTable holds the quotas by name.
type quotaTable map[string]*Quota

// Quotas returns copies of all quotas in order of name, without their use.
func (s *State) Quotas() []Quota {
	return lists.Map(slices.Sorted(maps.Keys(s.quotas)), func(name string) Quota { return *s.quotas[name] })
}

// mutate applies a valid mutation that the cluster version allows.
func (t *quotaTable) mutate(m *Mutation, h *history) Result {
	compare := func(old *Quota) (bool, *Error) { return old != nil && old.Spec == *m.Quota, nil }
	return mutateSpec(*t, QuotasMax, m, h, compare, func(meta Metadata) *Quota { return t.put(meta, *m.Quota) })
}

func (q Quota) result() (Result, *Metadata) { return Result{Quota: &q}, &q.Metadata }

func (t *quotaTable) put(meta Metadata, spec QuotaSpec) *Quota {
	q := &Quota{KindQuota, meta, spec, QuotaStatus{ObservedGeneration: meta.Generation, Phase: Ready}}
	insert(t, meta.Name, q)
	return q
}

func (s *QuotaSpec) append(b []byte) []byte {
	return varint.Append(appendText(b, s.Match), s.Queues, s.Exchanges, s.Bindings, s.Bytes)
}

func (d *decoder) quotaSpec() QuotaSpec {
	return QuotaSpec{d.text(), d.Uint(), d.Uint(), d.Uint(), d.Uint()}
}

func (m *Mutation) writeQuota(add func([]byte)) {
	if m.Quota != nil {
		add(m.Quota.append(nil))
	}
}

func (m *Mutation) readQuota(d *decoder) { m.Quota = new(d.quotaSpec()) }

// writeQuotas adds the metadata and the spec of each quota, in order of name.
func (s *State) writeQuotas(add func([]byte)) {
	for _, q := range s.Quotas() {
		add(q.Spec.append(appendMetadata(nil, &q.Metadata)))
	}
}

func (s *State) readQuota(d *decoder) {
	meta, spec := d.metadata(), d.quotaSpec()
	why := ""
	if s.quotas[meta.Name] != nil {
		why = "the name is repeated"
	}
	d.check(s, KindQuota, &meta, &Status{Phase: Ready}, "", why)
	if d.Err == nil {
		s.quotas.put(meta, spec)
	}
}
