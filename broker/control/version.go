package control

import (
	"fmt"
	"math"
	"slices"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
	"weida/internal/varint"
)

// Cluster versions. The cluster version says which log commands, records, snapshots and frames nodes may send to each
// other. A node decodes everything up to MaxClusterVersion, whatever the current cluster version is.
const (
	// FirstClusterVersion is the version of a cluster whose log has no Raise.
	FirstClusterVersion uint32 = 1
	// MinClusterVersion is the lowest cluster version at which this build serves. It is that of the previous release.
	MinClusterVersion uint32 = 12
	// MaxClusterVersion is the highest cluster version that this build supports.
	MaxClusterVersion uint32 = 13
	// OperationsVersion is the cluster version that clients as resources, backup and recovery need.
	OperationsVersion uint32 = 4
	// DeliveryVersion is the cluster version that headers, delivery policies, delays and tokens need.
	DeliveryVersion uint32 = 5
	// WrittenVersion is the cluster version that replicated queues of durability written and data-loss events need.
	WrittenVersion uint32 = 6
	// MaintenanceVersion is the cluster version that extension blocks, withdrawals and resumed subscriptions need.
	MaintenanceVersion uint32 = 7
)

// requirement is the highest cluster version that a command needs.
type requirement struct {
	subject string // what needs it, with the verb
	version uint32
}

func (r *requirement) add(applies bool, subject string, version uint32) {
	if applies && version > r.version {
		*r = requirement{subject, version}
	}
}

func (r *requirement) check(k Kind, name string, clusterVersion uint32) *Error {
	if clusterVersion >= r.version {
		return nil
	}
	return &Error{Reason: Unsafe, Kind: k, Name: name, Message: fmt.Sprintf("%s cluster version %d, and the cluster is "+
		"at version %d; start every member with this build and without WEIDA_HOLD_VERSION; `weida status` names the "+
		"members that hold the version back", r.subject, r.version, clusterVersion)}
}

// CheckVersion returns why the mutation must not enter the log at a cluster version, or nil.
func (m *Mutation) CheckVersion(clusterVersion uint32) *Error {
	var r requirement
	for _, k := range unplacedKinds {
		r.add(m.Kind == k.kind || k.hasSpec(m), k.requires.subject, k.requires.version)
	}
	r.add(len(m.Revoked) > 0, "the record of revocations needs", feature.Revocations)
	r.add(m.Connector.namesExchange(), "exchanges need", MaintenanceVersion)
	if c := m.Client; c != nil {
		r.add(m.hasTokens(), "tokens need", DeliveryVersion)
		r.add(slices.ContainsFunc(c.Passwords, Password.wrapsPBKDF2), "a password from RabbitMQ's PBKDF2 hash needs",
			wrappedPBKDF2Version)
		r.add(c.Role == ViewerRole, "the role viewer needs", MaintenanceVersion)
		r.add(!c.Exchanges.empty(), "exchanges need", MaintenanceVersion)
		all := slices.Concat(c.Publish, c.Consume, c.Admin, c.Exchanges.Publish, c.Exchanges.Consume, c.Exchanges.Admin)
		r.add(slices.Contains(all, routing.DefaultHostPattern), "the permission *@/ needs", feature.DefaultHostPattern)
		r.add(slices.ContainsFunc(all, isDefaultHostPrefix), "a prefix followed by *@/ needs", feature.Definitions)
		r.addClientNames(m.Name)
	}
	r.addClientNames(m.By)
	if m.Issuer != nil {
		for _, rule := range m.Issuer.Rules {
			r.addClientNames(rule.Client)
		}
	}
	if e := m.Exchange; e != nil {
		r.add(e.Type == ExchangeHeaders, "the type headers needs", feature.RoutingOptions)
		r.add(e.addedField() != "", e.addedField()+" needs", feature.RoutingOptions)
		r.add(e.VirtualHost != "", fieldVirtualHost+" needs", feature.ExchangeHosts)
		r.add(e.Type.hashes(), fmt.Sprintf("the type %s needs", e.Type), feature.HashExchanges)
		r.add(e.Delayed, "a delayed exchange needs", feature.DelayedExchanges)
		r.add(e.DeclaredArguments != "", fieldDeclaredArguments+" needs", feature.DeclaredArguments)
	}
	r.add(m.Issuer.firstSetting() != "", m.Issuer.firstSetting()+" needs", feature.IssuerSettings)
	if d := m.Definition; d != nil && d.IsPolicy() {
		value := parseJSON[PolicyValue](d.Value)
		r.add(value.Imported || value.PartOf != "", "the policies of an import need", feature.ComputedPolicies)
	}
	r.add(m.IgnoreQuotas, "quotas need", feature.Quotas)
	r.add(len(m.AbsentNodes) > 0, "absent nodes need", feature.AbsentNodes)
	r.add(m.CutHistory, "cutting history needs", feature.History)
	r.add(m.Defaults != nil, "defaults for queues need", feature.QueueDefaults)
	wants := m.WantedReplicas != 0 ||
		(m.Defaults != nil && m.Defaults.Restored != nil && m.Defaults.Restored.WantedReplicas != 0)
	r.add(wants, "wanted replicas need", feature.WantedReplicas)
	if d := m.QueueDefaults; d != nil {
		queueFields.require(&r, new(d.Queue.Spec()))
		queueFields.require(&r, new(d.Stream.Spec()))
		r.add(d.hasStreamValues(), "spec.stream needs", feature.StreamDefaults)
		r.add(len(d.Pools) > 0, fieldPools+" needs", feature.Pools)
	}
	queueFields.require(&r, m.Queue)
	connectorFields.require(&r, m.Connector)
	clientFields.require(&r, m.Client)
	if q := m.Queue; q != nil {
		r.add(!q.Delivery.IsZero(), "spec.delivery needs", DeliveryVersion)
		r.add(q.Durability == Written && q.Replicas > 1,
			fmt.Sprintf("spec.durability %q with %d replicas needs", Written, q.Replicas), WrittenVersion)
		r.add(q.hasLongTime(), "a time above 365 days needs", feature.LongTimes)
	}
	return r.check(m.Kind, m.Name, clusterVersion)
}

// raiseCommandVersion is the first byte of a Raise. It is above commandVersion, so that a build of cluster version 1
// reports a command that is too new instead of a malformed one.
const raiseCommandVersion = 3

// Raise raises the cluster version. A node that does not support that version must never get the entry, so it is not
// linked from the proposal on.
type Raise struct {
	To uint32
	// New says that this build has founded the cluster, which then repairs itself by default. It needs version 8.
	New bool
}

// ClusterVersion returns the cluster version. It never decreases.
func (s *State) ClusterVersion() uint32 { return max(s.clusterVersion, FirstClusterVersion) }

// raise applies a Raise. A version that is not above the current one changes nothing.
func (s *State) raise(c *Raise) Result {
	if c.To <= s.ClusterVersion() {
		return Result{}
	}
	s.fromVersion7 = s.fromVersion7 || s.clusterVersion == MaintenanceVersion
	s.noteUpgrade(c.To)
	if c.New && s.ClusterVersion() == FirstClusterVersion {
		s.placements.policy.RepairAfter = repairAfterDefault
	}
	converts := !s.computesPolicies() && c.To >= feature.ComputedPolicies
	if s.ClusterVersion() < feature.WantedReplicas && c.To >= feature.WantedReplicas {
		s.markUnknownReplicas()
	}
	limits := s.limits()
	s.clusterVersion = c.To
	if s.limits() != limits {
		s.raiseHostQuotas(limits)
	}
	s.allowBindsByPublish()
	res := Result{Changed: true}
	if converts {
		if changed := s.convertPolicies(); changed != nil {
			res.otherQueues = &changed
		}
		s.narrowClients()
		s.reindexAll()
	}
	return res
}

func (c *Raise) append(b []byte) []byte {
	if b = varint.Append(append(b, raiseCommandVersion, numberRaise), uint64(c.To)); c.New {
		b = append(b, 1)
	}
	return b
}

// decodeRaise decodes a command of raiseCommandVersion, without its first byte.
func decodeRaise(b []byte) (Command, error) {
	d := newDecoder(b)
	if n := d.Byte(); n != numberRaise {
		d.Fail(fmt.Sprintf("unknown number %d", n))
	}
	c := Command{Raise: &Raise{To: d.clusterVersion()}}
	if len(d.Rest) > 0 && c.Raise.To >= feature.Placement {
		if c.Raise.New = d.Bool(); !c.Raise.New {
			d.Fail("a raise ends with a default")
		}
	}
	if err := d.End(); err != nil {
		return Command{}, fmt.Errorf("control: command: %w", err)
	}
	return c, nil
}

// clusterVersion decodes a raised cluster version that this build supports.
func (d *decoder) clusterVersion() uint32 {
	v := uint32(min(d.Uint(), math.MaxUint32))
	if v <= FirstClusterVersion || v > MaxClusterVersion {
		d.Fail(fmt.Sprintf("cluster version %d, this build raises to at most %d", v, MaxClusterVersion))
	}
	return v
}
