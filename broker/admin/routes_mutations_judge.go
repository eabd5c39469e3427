package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
)

// judgedMutation is a mutation as it is proposed, with what it costs.
type judgedMutation struct {
	control.Mutation
	dependents  harm.Fate
	needConsent []status.Harm
	warnings    []string // with all harms
}

// judgeMutation resolves what a mutation leaves open, and judges it. A dry run goes by this node's registry.
func (s *resourceRoutes) judgeMutation(c *httpapi.Call, m control.Mutation, dry bool) (j judgedMutation, err error) {
	j.Mutation = m
	if j.dependents, err = fateOf(c, &m); err != nil {
		return j, err
	}
	if new(timed(m)).Validate() != nil { // propose refuses it, also without a majority
		return j, nil
	}
	if !dry {
		if err := s.catchUp(c); err != nil {
			return j, err
		}
	}
	if err := cmp.Or(s.refuseProtected(&m), s.refuseDelayQueueDeletion(&m)); err != nil {
		return j, err
	}
	var notice string
	if m.Queue != nil {
		if notice, err = s.resolveQueue(c, &j.Mutation, dry); err != nil {
			return j, err
		}
	}
	if m.Pool != nil {
		if notice, err = s.resolvePool(c, &j.Mutation, dry); err != nil {
			return j, err
		}
	}
	complete := s.withPolicies(j.Mutation)
	complete.At = time.Now().UnixMilli()
	if mustBeNew(&m) && m.Verb == control.Apply {
		complete.Verb = control.Create
	}
	v, err := s.judge(c, harm.Change{Mutation: &complete, Dependents: j.dependents})
	j.needConsent = harmsToConsent(v.Harms, m.CutHistory)
	j.CutHistory = m.CutHistory || slices.ContainsFunc(v.Harms, cutsHistory) // the registry refuses a cut without it
	j.warnings = append(v.Sentences(), s.declareWarnings(&complete)...)
	j.warnings = append(j.warnings, s.overruledValues(&complete)...)
	j.warnings = append(j.warnings, s.defaultsWithoutPool(&m)...)
	if m.Client != nil && !m.Client.Equal(*complete.Client) {
		notice = "it is an imported user, so its rights in / end there, and a prefix such as shop* is stored as " +
			"shop*@/; write HOST/* for another virtual host"
	}
	if notice != "" {
		j.warnings = append(j.warnings, notice)
	}
	return j, err
}

func cutsHistory(h status.Harm) bool { return h.Kind == status.HarmHistory }

// harmsToConsent leaves out the cut of a history that the request has asked for.
func harmsToConsent(harms []status.Harm, cutHistory bool) []status.Harm {
	return slices.DeleteFunc(slices.Clone(harms), func(h status.Harm) bool { return cutHistory && cutsHistory(h) })
}

// refuseProtected refuses the deletion of a protected virtual host. Consent does not lift that, as in RabbitMQ's API.
func (s *resourceRoutes) refuseProtected(m *control.Mutation) (err error) {
	if m.Kind != control.KindDefinition || m.Verb != control.Delete {
		return nil
	}
	s.node.ReadState(func(state *control.State) {
		for _, d := range state.Definitions() {
			if d.Metadata.Name == m.Name && harm.IsProtected(&d.Spec) {
				err = httpapi.Refuse(http.StatusConflict, wire.Unsafe, "the virtual host %s is protected from deletion; "+
					"set its protected_from_deletion to false first", httpapi.Quoted(d.Spec.VirtualHost))
			}
		}
	})
	return err
}

// timed returns a mutation that has a time, as it needs one to be valid. The node sets the true one later.
func timed(m control.Mutation) control.Mutation {
	m.At = 1
	if m.Queue != nil && m.Queue.Replicas == 0 && len(m.Queue.Placement.Nodes) > 0 && !m.Queue.IsExclusive() {
		m.Queue = new(*m.Queue)
		m.Queue.Replicas = control.ReplicasMax // the pins are checked once the replicas are resolved
	}
	if m.Pool != nil && m.Pool.Replicas == 0 {
		m.Pool = new(*m.Pool)
		m.Pool.Replicas = control.ReplicasMax
	}
	return m
}

// resolveQueue gives the mutation of a queue its replicas, and makes it depend on the version that is judged. A request
// with a version writes back the spec that it has read, and a dry run compares only specs. Neither states replicas.
func (s *resourceRoutes) resolveQueue(c *httpapi.Call, m *control.Mutation, dry bool) (notice string, _ error) {
	if m.Queue.Replicas == 0 {
		if err := s.node.AwaitNodes(c.Context()); err != nil { // before that, the queue would get one replica
			return "", notAnswered(err)
		}
	}
	s.node.ReadState(func(state *control.State) {
		if m.Queue.Replicas == 0 {
			notice = state.ResolveReplicas(m)
		} else if m.Expected == nil && !isInProcess(c) && !dry {
			state.StateReplicas(m)
		}
		keepPriorityLevels(state, m)
		if m.Verb == control.Apply && m.Expected == nil && !isInProcess(c) && state.Version() > 0 {
			q, _ := state.Queue(m.Name)
			m.Expected = &q.Metadata.ResourceVersion
		}
	})
	return notice, nil
}

// resolvePool is resolveQueue for a pool.
func (s *resourceRoutes) resolvePool(c *httpapi.Call, m *control.Mutation, dry bool) (notice string, _ error) {
	if err := s.node.AwaitNodes(c.Context()); err != nil {
		return "", notAnswered(err)
	}
	s.node.ReadState(func(state *control.State) {
		notice = state.ResolvePoolReplicas(m, m.Expected == nil && !dry)
		if m.Verb == control.Apply && m.Expected == nil {
			p, _ := state.Pool(m.Name)
			m.Expected = &p.Metadata.ResourceVersion
		}
	})
	return notice, nil
}

// defaultsWithoutPool names the defaults that still list a pool which is being deleted.
func (s *resourceRoutes) defaultsWithoutPool(m *control.Mutation) (sentences []string) {
	if m.Kind != control.KindPool || m.Verb != control.Delete {
		return nil
	}
	s.node.ReadState(func(state *control.State) {
		for _, d := range state.QueueDefaults() {
			if slices.Contains(d.Spec.Pools, m.Name) {
				sentences = append(sentences, "the defaults "+httpapi.Quoted(d.Metadata.Name)+" name this pool; their new "+
					"queues join another of their pools, or get a group of their own")
			}
		}
	})
	return sentences
}

// keepPriorityLevels lets a queue keep its priorityLevels if a spec omits them. A classic queue of AMQP has one level
// without having asked for it, and more would change the order of its messages.
func keepPriorityLevels(state *control.State, m *control.Mutation) {
	if m.Queue != nil && m.Queue.PriorityLevels == 0 {
		q, _ := state.Queue(m.Name)
		m.Queue = new(*m.Queue)
		m.Queue.PriorityLevels = q.Spec.PriorityLevels
	}
}

// overruledValues names the values of a manifest that a policy replaces. An import has named those of a new queue.
func (s *resourceRoutes) overruledValues(m *control.Mutation) (sentences []string) {
	s.node.ReadState(func(state *control.State) {
		if before, exists := state.Queue(m.Name); m.Queue != nil && (exists || m.Queue.DeclaredArguments == "") {
			after := control.Queue{Metadata: control.Metadata{Name: m.Name}, Spec: *m.Queue}
			sentences = after.OverruledValues(&before.Spec)
		}
	})
	return sentences
}

// declareWarnings names the arguments that an AMQP declare may no longer state after a mutation.
func (s *resourceRoutes) declareWarnings(m *control.Mutation) []string {
	var stated []string
	s.node.ReadState(func(state *control.State) {
		if before, exists := state.Queue(m.Name); exists && m.Queue != nil && s.outdated != nil {
			stated = s.outdated(&before.Spec, m.Queue)
		}
	})
	if len(stated) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("an AMQP declare that still states %q gets 406; if an application makes one, add that to "+
		"spec.acceptedArguments, in the application's spelling", strings.Join(stated, ", "))}
}
