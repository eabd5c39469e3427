package accounts

import (
	"encoding/json"
	"maps"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// The names of RabbitMQ's limits.
const (
	maxConnections = "max-connections"
	maxChannels    = "max-channels"
	maxQueues      = "max-queues"
)

// Limits are those of a user or a virtual host, by name. A negative one is no limit.
type Limits map[string]int64

// MarshalJSON implements json.Marshaler. The names are sorted, so that equal limits have one text.
func (l Limits) MarshalJSON() ([]byte, error) { return json.Marshal(map[string]int64(l.with("", nil))) }

// UnmarshalJSON implements json.Unmarshaler. RabbitMQ writes [] for no limits.
func (l *Limits) UnmarshalJSON(b []byte) error {
	var empty []struct{}
	if json.Unmarshal(b, &empty) == nil && len(empty) == 0 {
		return nil
	}
	return json.Unmarshal(b, (*map[string]int64)(l))
}

// with returns a copy that has a limit. A nil value removes it.
func (l Limits) with(name string, value *int64) Limits {
	all := Limits{}
	maps.Copy(all, l)
	delete(all, name)
	if value != nil {
		all[name] = *value
	}
	return all
}

// HostLimits are the limits of a virtual host.
type HostLimits struct {
	Host  string `json:"vhost"`
	Value Limits `json:"value"`
}

// quotaOf returns the quota for the limit of a host. It has only a name if it does not exist.
func (s *Store) quotaOf(prefix string) control.Quota {
	name := (&control.DefinitionSpec{Type: routing.HostDefinition, VirtualHost: s.NameOf(prefix)}).RecordName()
	q := lists.First(s.reg.Quotas, func(q control.Quota) bool { return q.Metadata.Name == name })
	q.Metadata.Name = name
	return q
}

func matchOf(prefix string) string {
	if prefix == "" {
		return routing.DefaultHostPattern
	}
	return prefix + "*"
}

// LimitsOfHosts returns the limits of those hosts with some prefixes that have any.
func (s *Store) LimitsOfHosts(prefixes []string) (list []HostLimits) {
	for _, prefix := range prefixes {
		limits := s.hostRecord(prefix).Unlimited
		maps.DeleteFunc(limits, func(_ string, value int64) bool { return value >= 0 })
		if q := s.quotaOf(prefix).Spec; q.Match == matchOf(prefix) && q.Queues > 0 {
			limits = limits.with(maxQueues, new(int64(q.Queues)))
		}
		if len(limits) > 0 {
			list = append(list, HostLimits{s.NameOf(prefix), limits})
		}
	}
	return list
}

// SetHostLimit sets a limit of a virtual host. A nil value removes it.
func (s *Store) SetHostLimit(host, name string, value *int64) error {
	prefix, err := s.findHost(host)
	if err != nil {
		return err
	}
	unlimited := value
	var queues uint64
	switch {
	case value == nil:
	case name != maxQueues && name != maxConnections:
		return httpapi.Bad("the limit %s is not known: use %s or %s", httpapi.Quoted(name), maxQueues, maxConnections)
	case *value < 0:
	case name == maxConnections:
		return httpapi.Bad("weida cannot limit the connections of a virtual host; set %s of its users", maxConnections)
	case *value == 0:
		return httpapi.Bad("%s must be at least 1; to forbid queues, take configure from the host's users", maxQueues)
	default:
		unlimited = nil
		queues = uint64(*value)
	}
	err = s.retry(func() error {
		return s.writeHost(host, func(r *hostRecord) { r.Unlimited = r.Unlimited.with(name, unlimited) })
	})
	if err != nil || name != maxQueues {
		return err
	}
	return s.retry(func() error { return s.limitQueues(prefix, queues) })
}

// limitQueues changes the quota of a host, and keeps the other limits that an operator has given it. 0 is no limit.
func (s *Store) limitQueues(prefix string, queues uint64) error {
	q := s.quotaOf(prefix)
	spec := q.Spec
	spec.Match = matchOf(prefix)
	spec.Queues = queues
	// The cluster's limit of exchanges stands for none. An export or a backup can have that of an earlier version.
	unlimited := uint64(control.ExchangesMax)
	earlier := uint64(control.LimitsAt(control.FirstClusterVersion).Exchanges)
	if spec.Exchanges == 0 || spec.Exchanges == earlier { // 0 would be as high as Queues
		spec.Exchanges = unlimited
	}
	switch {
	case spec == q.Spec || (queues == 0 && q.Spec.Queues == 0):
		return nil
	case spec == control.QuotaSpec{Match: spec.Match, Exchanges: unlimited} && s.current != nil:
		o := adminclient.ChangeOptions{Expected: &q.Metadata.ResourceVersion}
		return s.remove(control.KindQuota, q.Metadata.Name, adminclient.DeleteOptions{ChangeOptions: o})
	}
	return apply(s, control.KindQuota, q.Metadata, spec)
}

// SetUserLimit sets a limit of a user. A nil value removes it.
func (s *Store) SetUserLimit(user, name string, value *int64) error {
	if value != nil {
		if err := checkUserLimits(Limits{name: *value}); err != nil {
			return err
		}
		if !s.account(user).exists() {
			return httpapi.Bad("there is no user %s", httpapi.Quoted(user))
		}
	}
	return s.changeExisting(user, func(u *account) error {
		u.limits = u.limits.with(name, value)
		return nil
	})
}

func checkUserLimits(limits Limits) error {
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if name != maxConnections && name != maxChannels {
			return httpapi.Bad("the limit %s is not known: use %s or %s", httpapi.Quoted(name), maxConnections, maxChannels)
		}
		if name == maxChannels && limits[name] > 0 {
			return httpapi.Bad("weida cannot limit the channels of a user; set %s", maxConnections)
		}
	}
	return nil
}
