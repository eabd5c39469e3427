package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/routing"
)

var (
	paramDefaults = httpapi.Param{
		Name: "defaults", Doc: "1 fills the zero fields of a new queue from its QueueDefaults; for an existing queue, the " +
			"spec must be the one that /v1/outdated-queues gives",
	}
	paramKeep = httpapi.Param{
		Name: "keep", Doc: "with defaults=1: fields that stay zero, such as delivery.ttl, separated by commas",
	}
	paramRestoredDefaults = httpapi.Param{
		Name: "restoredDefaults", Doc: "the status.defaults of the new queue as JSON, as a restore states it; the spec " +
			"stays exact; needs the role admin",
	}
	paramFallbackReplicas = httpapi.Param{
		Name: "fallbackReplicas", Doc: "with defaults=1: the replicas if neither the spec nor a default has them, as far " +
			"as the cluster has nodes",
	}
)

// outdatedQueues works on a copy of the registry, which must not stay locked while many queues are compared.
func (s *resourceRoutes) outdatedQueues(*httpapi.Call) (status.OutdatedQueues, error) {
	list := status.OutdatedQueues{Items: []control.OutdatedQueue{}}
	var makeCopy func() *control.State
	s.node.ReadState(func(state *control.State) { makeCopy = state.Copier() })
	list.Items = append(list.Items, makeCopy().OutdatedQueues()...)
	return list, nil
}

// mustBeNew reports whether a mutation is refused if its resource exists.
func mustBeNew(m *control.Mutation) bool {
	return m.Verb == control.Create || m.Expected != nil && *m.Expected == 0
}

// askForDefaults adds the query's request for defaults to a mutation.
func (s *resourceRoutes) askForDefaults(c *httpapi.Call, m *control.Mutation) error {
	asked, err := c.Flag(paramDefaults.Name)
	if text, restored := c.Query[paramRestoredDefaults.Name]; restored && err == nil {
		m.Defaults = &control.TakeDefaults{Restored: new(control.TakenDefaults)}
		if asked || c.Given(paramKeep.Name) || c.Given(paramFallbackReplicas.Name) {
			return httpapi.Bad("restoredDefaults does not go with defaults=1, keep or fallbackReplicas")
		}
		if err := httpapi.Unmarshal([]byte(text), m.Defaults.Restored); err != nil {
			return httpapi.Bad("restoredDefaults is the JSON of a queue's status.defaults, not %q", status.Clip(text))
		}
		return nil
	}
	if !asked {
		if err == nil && (c.Given(paramKeep.Name) || c.Given(paramFallbackReplicas.Name)) {
			err = httpapi.Bad("keep and fallbackReplicas go with defaults=1")
		}
		return err
	}
	keep := strings.FieldsFunc(c.Query[paramKeep.Name], func(r rune) bool { return r == ',' })
	if text, ok := c.Query[paramFallbackReplicas.Name]; m.Queue.Replicas != 0 {
		keep = append(keep, "replicas")
	} else if m.WantedReplicas, err = strconv.Atoi(text); ok && err != nil {
		return httpapi.Bad("fallbackReplicas is a whole number, not %q", status.Clip(text))
	} else if invalid := control.ValidateQueue("any", control.QueueSpec{Replicas: m.WantedReplicas}); invalid != nil {
		return httpapi.Bad("fallbackReplicas is not valid: %s", invalid.Message)
	}
	m.Defaults = &control.TakeDefaults{Keep: slices.Compact(slices.Sorted(slices.Values(keep)))}
	return nil
}

// skippedDefaults returns the warning about defaults that a mutation skips or takes away. It precedes the mutation.
func (s *resourceRoutes) skippedDefaults(m *control.Mutation) (warnings []string) {
	s.node.ReadState(func(state *control.State) {
		if text := state.DefaultsWarning(m); text != "" {
			warnings = []string{text}
		}
	})
	return warnings
}

// reportDefaults tells the audit log which defaults a queue has taken, and returns the warnings of the response.
func (s *resourceRoutes) reportDefaults(c *httpapi.Call, m *control.Mutation, res *control.Result, warnings []string,
) []string {
	switch q := res.Queue; {
	case res.Err != nil:
	case m.QueueDefaults != nil:
		s.node.ReadState(func(state *control.State) {
			warnings = append(defaultsWarnings(&m.QueueDefaults.Queue, state), missingPools(m.QueueDefaults, state)...)
		})
	case m.Defaults != nil && q != nil:
		if mustBeNew(m) && q.Spec.Replicas > 1 {
			warnings = nil // the only warning about a new queue is that it has one replica
		}
		if taken := q.Status.Defaults; taken != nil && taken.From != "" {
			c.Note("defaults", taken.From)
			c.Note("taken", strings.Join(taken.Fields, ","))
			for _, l := range taken.LeftOut {
				warnings = append(warnings, fmt.Sprintf("the default for %s is left out: %s", l.Field, l.Why))
			}
		}
	}
	return warnings
}

// defaultsWarnings returns which values cannot take effect in the cluster as it is.
func defaultsWarnings(v *control.DefaultValues, state *control.State) (warnings []string) {
	nodes, replicas := len(state.Nodes()), v.Replicas
	if replicas == 0 || replicas > nodes {
		if replicas = 1; nodes >= 3 {
			replicas = 3 // as an AMQP declare gets them
		}
	}
	if v.Replicas > nodes {
		warnings = append(warnings, fmt.Sprintf("queues do not take its %d replicas until the cluster has that many nodes",
			v.Replicas))
	}
	const missing = "the dead-letter %s %q does not exist; dead letters wait in their queues until it does"
	p := &v.Delivery
	_, stored := state.Exchange(p.DeadLetterExchange)
	_, byKey := p.DefaultExchangePrefix()
	if p.DeadLetterExchange != "" && !stored && !byKey && !routing.IsStandardExchange(p.DeadLetterExchange) {
		warnings = append(warnings, fmt.Sprintf(missing, "exchange", p.DeadLetterExchange))
	}
	switch target, ok := state.Queue(p.DeadLetterQueue); {
	case !ok && p.DeadLetterQueue != "":
		warnings = append(warnings, fmt.Sprintf(missing, "queue", p.DeadLetterQueue))
	case ok && target.Spec.Replicas < replicas:
		warnings = append(warnings, fmt.Sprintf("queues with %d replicas also keep their dead letters while %q has fewer",
			replicas, p.DeadLetterQueue))
	}
	return warnings
}

func missingPools(d *control.QueueDefaultsSpec, state *control.State) (warnings []string) {
	for _, name := range d.Pools {
		if _, exists := state.Pool(name); !exists {
			warnings = append(warnings, fmt.Sprintf("the pool %q does not exist; no queue joins it until it does", name))
		}
	}
	return warnings
}
