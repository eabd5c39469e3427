package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
)

// reviewBodyMax bounds the manifests of one review, in bytes.
const reviewBodyMax = 128 << 20

var paramReviewDelete = httpapi.Param{Name: "delete", Doc: "1 judges the deletion of the resources instead"}

func (s *resourceRoutes) reviewRoute() httpapi.Route {
	return httpapi.JSON(s.reviewAll, httpapi.Route{
		Method: "POST", Path: "/v1/review", Needs: httpapi.ClusterAdmin, Body: status.Manifests{},
		Summary: "list what each manifest would destroy or weaken after those before it; nothing is changed",
		Params:  []httpapi.Param{paramCutHistory, paramTakeOver, paramReviewDelete},
	})
}

// reviewAll applies manifests to a copy of the registry, and judges each there.
func (s *resourceRoutes) reviewAll(c *httpapi.Call) (reviews status.Reviews, _ error) {
	c.Audit.Unchanged = true
	cut, cutErr := c.Flag(paramCutHistory.Name)
	fate, fateErr := fateOf(c, &control.Mutation{Verb: control.Apply, Kind: control.KindClient})
	if err := cmp.Or(cutErr, fateErr); err != nil {
		return reviews, err
	}
	if err := s.changes.begin(c); err != nil {
		return reviews, err
	}
	defer s.changes.end(c)
	list, err := s.readMutations(c)
	if err != nil {
		return reviews, err
	}
	if err := s.catchUp(c); err != nil {
		return reviews, err
	}
	var makeCopy func() *control.State
	s.node.ReadState(func(state *control.State) { makeCopy = state.Copier() })
	err = s.withCounts(c, func(facts harm.Facts) {
		facts.State = makeCopy()
		reviews.Items = []status.Review{}
		for _, m := range list {
			harms := harmsToConsent(judgeAndApply(m, fate, facts), cut && m.Queue != nil)
			reviews.Items = append(reviews.Items, status.Review{Harms: append([]status.Harm{}, harms...)})
		}
	})
	return reviews, err
}

// readMutations returns the zero mutation for a manifest that an apply would refuse.
func (s *resourceRoutes) readMutations(c *httpapi.Call) ([]control.Mutation, error) {
	deletes, err := c.Flag(paramReviewDelete.Name)
	if err != nil {
		return nil, err
	}
	body, err := readBodyUpTo(c.Request, new(bytes.Buffer), reviewBodyMax)
	if err != nil {
		return nil, err
	}
	done := s.beginParsing(body)
	defer done()
	var manifests status.Manifests
	if err := httpapi.Unmarshal(body, &manifests); err != nil {
		return nil, err
	}
	if manifests.Items == nil {
		return nil, httpapi.Bad("the body has no list items")
	}
	list := make([]control.Mutation, len(manifests.Items))
	for i, text := range manifests.Items {
		var head struct{ Kind control.Kind }
		_ = json.Unmarshal(text, &head) // without a kind it is refused
		if !slices.ContainsFunc(kinds.Applied, func(k kinds.Row) bool { return k.Kind == head.Kind }) {
			continue
		}
		m, err := decodeMutation(control.Apply, head.Kind, nil, nil, text)
		if deletes {
			m = control.Mutation{Verb: control.Delete, Kind: m.Kind, Name: m.Name}
		}
		if err == nil && new(timed(m)).Validate() == nil {
			list[i] = m
		}
	}
	return list, nil
}

// judgeAndApply returns the harms of a mutation, and applies it to the registry of the facts.
func judgeAndApply(m control.Mutation, fate harm.Fate, facts harm.Facts) []status.Harm {
	state := facts.State
	if m.Kind == "" {
		return nil
	}
	if m.Queue != nil && m.Queue.Replicas == 0 {
		state.ResolveReplicas(&m)
	}
	if m.Pool != nil {
		state.ResolvePoolReplicas(&m, false)
	}
	keepPriorityLevels(state, &m)
	m = state.WithPolicies(m)
	m.At = time.Now().UnixMilli()
	harms := harm.Judge(harm.Change{Mutation: &m, Dependents: fate}, facts).Harms
	m.CutHistory = m.Queue != nil && slices.ContainsFunc(harms, cutsHistory)
	if res := state.Apply(state.Version()+1, control.Command{Mutation: &m}); res.Err != nil && m.Definition != nil {
		return nil // the apply reports that. The refusal of a queue may end with a later manifest.
	}
	return harms
}
