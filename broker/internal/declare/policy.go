package declare

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/internal/httpapi"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/definitions"
	"weida/internal/admin/harm"
	"weida/internal/admin/status"
	"weida/internal/protocol/routing"
	"weida/internal/rabbitspec"
)

// This file applies a change of RabbitMQ's policies to the queues and exchanges that exist. The write of a policy does
// so after it has stored that. PolicyReconciler completes what it leaves undone.

// policyTable has the policies of one list of the registry's definitions, by prefix.
type policyTable struct {
	from     []control.Definition
	byPrefix map[string]definitions.Policies
}

// PolicyCache reads the policies of a registry. Its zero value is ready, and it is safe for concurrent use.
type PolicyCache struct {
	log   *slog.Logger // nil reports no invalid policy
	table atomic.Pointer[policyTable]
}

// Policies returns the policies of the virtual host with a prefix. It leaves out one that a manifest has made invalid.
func (d *Declarer) Policies(prefix string) (list definitions.Policies) {
	d.Read(func(state *control.State) { list = d.policies.in(state, prefix) })
	return list
}

func (c *PolicyCache) in(state *control.State, prefix string) definitions.Policies {
	stored := state.Definitions()
	if len(stored) == 0 {
		return nil
	}
	t := c.table.Load()
	if t == nil || len(t.from) != len(stored) || &t.from[0] != &stored[0] { // the registry replaces a list that changes
		t = &policyTable{stored, make(map[string]definitions.Policies)}
		for i := range stored {
			spec := &stored[i].Spec
			operator := spec.Type == definitions.PolicyType(true)
			if spec.Type != definitions.PolicyType(operator) {
				continue
			}
			in, badHost := rabbitspec.PrefixOf(spec.VirtualHost)
			p, err := definitions.ReadPolicy(spec.Name, operator, []byte(spec.Value))
			if err = errors.Join(badHost, err); err == nil {
				t.byPrefix[in] = append(t.byPrefix[in], p)
			} else if c.log != nil {
				c.log.Warn("a policy is invalid and has no effect", "definition", stored[i].Metadata.Name, "err", err)
			}
		}
		for i := range stored {
			if in, err := rabbitspec.PrefixOf(stored[i].Spec.VirtualHost); err == nil &&
				stored[i].Spec.Type == definitions.PendingType {
				delete(t.byPrefix, in)
			}
		}
		c.table.Store(t)
	}
	return t.byPrefix[prefix]
}

// update applies a spec to a resource that has a version, or creates one without. It acts with the role admin, under
// the caller's name. setBy is the client whose permissions a dead-letter route or an alternate exchange is to need.
func (s *Scope) update(ctx context.Context, m *adminclient.Manifest, version uint64, setBy string, cut bool) error {
	who := s.Caller().Who
	who.Role = endpoint.RoleAdmin
	ctx = httpapi.WithSetter(ctx, setBy)
	return s.adminAs(who).change(ctx, func(api *adminclient.Client) (uint64, error) {
		updated, err := api.Apply(ctx, m, adminclient.ChangeOptions{Expected: &version, CutHistory: cut})
		if err != nil {
			return 0, err
		}
		return updated.Metadata.ResourceVersion, nil
	})
}

// Trial tries other policies than the stored ones, on one copy of the registry. It is safe for concurrent use.
type Trial struct {
	Policies definitions.Policies

	ofStored bool // it tries the stored policies instead

	mu    sync.Mutex
	state *control.State // guarded by mu; nil before the first change
}

func (t *Trial) try(d *Declarer, m control.Mutation) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == nil {
		var snapshot []byte
		d.Read(func(state *control.State) { snapshot = state.Snapshot() })
		t.state, err = control.Restore(snapshot)
	}
	if err != nil {
		return Unavailable("%v", err)
	}
	m.Verb = control.Apply
	m.At = time.Now().UnixMilli()
	return invalid(t.state.Apply(t.state.Version()+1, control.Command{Mutation: &m}).Err)
}

// ApplyPolicies gives a queue or an exchange of the scope's virtual host the values of the policies. The caller needs
// no permission. Unless trial is nil, it only tries that. The resource loses the values that it has recorded of the
// deleted policies.
func (s *Scope) ApplyPolicies(ctx context.Context, kind control.Kind, name string, trial *Trial,
	deleted ...*definitions.Policy,
) error {
	step := s.applyToQueue
	if kind == control.KindExchange {
		step = s.applyToExchange
	}
	current := func() (list definitions.Policies) {
		s.Read(func(state *control.State) {
			switch {
			case mayBeOfOtherHost(state, s.Prefix, name):
			case trial != nil && !trial.ofStored:
				list = trial.Policies
			default:
				list = s.policies.in(state, s.Prefix)
			}
		})
		return slices.Concat(list, deleted)
	}
	return untilDecided(func() error {
		policies := current()
		differs, err := step(ctx, name, policies, trial)
		if differs && err == nil && !slices.Equal(policies, current()) {
			return ErrOvertaken // the write of another policy may have passed the resource before this change
		}
		return err
	})
}

// mayBeOfOtherHost reports whether a full name lies in a virtual host within that of a prefix, which exists or in which
// a client may declare. Such a client could otherwise reach the dead-letter exchange of the outer host's policy.
func mayBeOfOtherHost(state *control.State, prefix, name string) bool {
	first, _, hasSlash := strings.Cut(strings.TrimPrefix(name, prefix), "/")
	isInside := func(entry string) bool {
		return strings.HasPrefix(entry, prefix+first+"/") && strings.HasSuffix(entry, "*")
	}
	declaresInside := func(c control.Client) bool {
		return slices.ContainsFunc(c.Spec.Admin, isInside) || slices.ContainsFunc(c.Spec.Exchanges.Admin, isInside)
	}
	return hasSlash &&
		(IsInOtherHost(state, prefix, name) || slices.ContainsFunc(control.ClientsOf(state).List(), declaresInside))
}

// IsInOtherHost reports whether a full name lies in a created virtual host within the one that has a prefix.
func IsInOtherHost(state *control.State, prefix, name string) bool {
	return slices.ContainsFunc(state.Definitions(), func(d control.Definition) bool {
		other, _ := rabbitspec.PrefixOf(d.Spec.VirtualHost) // an invalid host has no names
		return d.Spec.Type == routing.HostDefinition && len(other) > len(prefix) && strings.HasPrefix(name, other)
	})
}

func (s *Scope) applyToQueue(ctx context.Context, name string, policies definitions.Policies, trial *Trial) (
	differs bool, _ error,
) {
	q, exists := s.ReadQueue(name)
	if !exists || IsDeleting(&q) || isLoading(&q.Spec) || routing.PrefixIn(name, q.Spec.VirtualHost) != s.Prefix {
		return false, nil
	}
	under := policies.Queue
	s.Read(func(state *control.State) {
		if q.Status.Defaults != nil && markOf(state, q.Status.Defaults.From).Metadata.Name != "" {
			under = policies.QueueWithImportedDefaults
		}
	})
	spec, err := under(&q, s.Prefix)
	if err != nil {
		return true, mismatch("%v", err)
	}
	if reflect.DeepEqual(spec, q.Spec) {
		return false, nil
	}
	if err := invalid(control.ValidateQueue(name, spec)); err != nil {
		return true, err
	}
	cut, err := s.checkRemovals(ctx, &q, &spec)
	if err != nil {
		return true, err
	}
	if trial != nil {
		return true, trial.try(s.Declarer, control.Mutation{Kind: q.Kind, Name: name, Queue: &spec, CutHistory: cut})
	}
	m := adminclient.NewManifest(q.Kind, name, spec)
	if err := s.update(ctx, m, q.Metadata.ResourceVersion, definitions.SetterUnder(&q, &spec), cut); err != nil {
		return true, err
	}
	brief, cancel := context.WithTimeout(ctx, CountTimeout) // a queue without a leader takes its spec later
	defer cancel()
	s.Await(brief, func(state *control.State) bool {
		now, exists := state.QueueOf(q.Metadata.UID)
		return !exists || IsDeleting(&now) || now.Status.ObservedGeneration > q.Metadata.Generation
	})
	return true, nil
}

// expiresSooner reports whether a spec deletes messages after a shorter time to live than another.
func expiresSooner(spec, other *control.QueueSpec) bool {
	now, was := &spec.Delivery, &other.Delivery
	return now.TTL != 0 && (was.TTL == 0 || now.TTL < was.TTL) && !now.KeepsDeadLetters()
}

// checkRemovals refuses a lower time to live that would delete messages at once, because nobody can confirm that. If
// the spec keeps less history, it reports whether the present history is within the new limits.
func (s *Scope) checkRemovals(ctx context.Context, q *control.Queue, spec *control.QueueSpec) (mayCut bool, _ error) {
	lowersTTL := expiresSooner(spec, &q.Spec)
	keepsLess := spec.KeepsLessHistory(q.Spec)
	returnsLength := definitions.ReturnsLength(&q.Spec, spec)
	if !lowersTTL && !keepsLess && !returnsLength {
		return false, nil
	}
	live, err := s.live(ctx, q)
	switch {
	case err != nil:
		return false, err
	case lowersTTL && live.OldestAgeSeconds >= time.Duration(spec.Delivery.TTL).Seconds() && live.Delayed > 0:
		return false, mismatch("it has messages that are older than message-ttl, which would delete at once those " +
			"without x-delay; consume them first, or give the queue that ttl by a manifest")
	case lowersTTL && live.OldestAgeSeconds >= time.Duration(spec.Delivery.TTL).Seconds():
		return false, mismatch("it has messages that message-ttl would delete at once; consume or purge them first")
	case returnsLength && harm.DropsPresent(q.Spec.Delivery, spec.Delivery, live):
		return false, mismatch("the maximum length that it had before its policy would delete messages at once; " +
			"consume them first, or apply the queue without that length and spec.policies")
	case !keepsLess || live.History == nil:
		return false, nil
	}
	kept, limits := live.History, spec.History
	fitsAge := limits.Age == 0 || kept.OldestAgeSeconds < time.Duration(limits.Age).Seconds()
	fitsSize := limits.Bytes == 0 || kept.Bytes <= limits.Bytes
	return kept.Messages == 0 || (spec.KeepsHistory() && fitsAge && fitsSize), nil
}

// live asks the leader of a queue for its counts.
func (s *Scope) live(ctx context.Context, q *control.Queue) (*status.Live, error) {
	api := adminclient.Over(httpapi.InProcess{Handler: s.Admin, Caller: s.asNode(s.From).caller, From: s.From})
	described, err := api.Queue(ctx, q.Metadata.Name)
	if err != nil || described.Live == nil {
		return nil, Unavailable("no leader of the queue says which messages it has")
	}
	return described.Live, nil
}

func (s *Scope) applyToExchange(ctx context.Context, name string, policies definitions.Policies, trial *Trial) (
	differs bool, _ error,
) {
	e, exists := s.readExchange(name)
	if !exists { // a standard exchange is stored once it has something to keep
		e.Metadata.Name = name
		e.Spec.Type = rabbitspec.StandardType(strings.TrimPrefix(name, s.Prefix))
		rabbitspec.RecordHost(&e.Spec.VirtualHost, s.Prefix, name)
	}
	if e.Spec.Type == "" || routing.PrefixIn(name, e.Spec.VirtualHost) != s.Prefix {
		return false, nil
	}
	var spec control.ExchangeSpec
	s.Read(func(state *control.State) { spec = exchangeUnder(state, policies, name, e.Spec) })
	if spec == e.Spec {
		return false, nil
	}
	if trial != nil {
		return true, trial.try(s.Declarer, control.Mutation{Kind: control.KindExchange, Name: name, Exchange: &spec})
	}
	return true, s.update(ctx, adminclient.NewManifest(control.KindExchange, name, spec), e.Metadata.ResourceVersion, "",
		false)
}
