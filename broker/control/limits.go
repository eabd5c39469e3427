package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// Bounds of the registry at the newest cluster version. Resources that are being deleted count until their record is
// gone.
const (
	QueuesMax     = 100_000
	ExchangesMax  = 100_000
	BindingsMax   = 1_000_000
	ConnectorsMax = 1_000
	// RetiredMax limits the retired replicas that wait for unreachable nodes.
	RetiredMax = 1_000_000
)

// Limits are the bounds of the registry that depend on the cluster version.
type Limits struct{ Queues, Exchanges, Bindings, Retired int }

// LimitsAt returns the bounds at a cluster version. A replay uses those of each entry's time, so it refuses what was
// refused then.
func LimitsAt(clusterVersion uint32) Limits {
	if clusterVersion < feature.ManyQueues {
		return Limits{Queues: 10_000, Exchanges: 10_000, Bindings: 250_000, Retired: 100_000}
	}
	return Limits{Queues: QueuesMax, Exchanges: ExchangesMax, Bindings: BindingsMax, Retired: RetiredMax}
}

func (s *State) limits() Limits { return LimitsAt(s.ClusterVersion()) }

// noteHigherLimit adds to a refusal for a limit that the newest cluster version raises it. It returns err, which may be
// nil.
func noteHigherLimit(err *Error, limit, newest int) *Error {
	if err != nil && err.Reason == TooMany && limit < newest {
		err.Message += fmt.Sprintf("; the cluster's limit rises to %d with cluster version %d, and `weida status` names "+
			"the members that hold the version back", newest, feature.ManyQueues)
	}
	return err
}

// raiseHostQuotas is called when the limits rise. RabbitMQ's limit max-queues is a quota with the cluster's limit of
// exchanges, which stands for no limit. Such a quota gets the new limit.
func (s *State) raiseHostQuotas(before Limits) {
	for _, name := range slices.Sorted(maps.Keys(s.quotas)) {
		spec := s.quotas[name].Spec
		if strings.HasPrefix(name, routing.HostDefinition+":") && spec.Exchanges == uint64(before.Exchanges) {
			spec.Exchanges = uint64(s.limits().Exchanges)
			s.quotas.mutate(&Mutation{Verb: Apply, Kind: KindQuota, Name: name, Quota: &spec}, &s.history)
		}
	}
}
