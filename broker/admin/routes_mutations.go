package admin

import (
	"bytes"
	"cmp"
	"net/http"
	"strconv"
	"sync"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/internal/text/duration"
)

// put answers an apply, whose name is in the path, or a create, whose name is in the body.
func (s *resourceRoutes) put(w http.ResponseWriter, c *httpapi.Call, k *kind, verb control.Verb) error {
	expected, err := version(c.Query)
	if err != nil {
		return err
	}
	var name *string
	if verb == control.Apply {
		name = &c.Name
	}
	if err := s.changes.begin(c); err != nil {
		return err
	}
	defer s.changes.end(c)
	m, err := s.decode(c.Request, verb, k.Kind, name, expected)
	if err != nil {
		return err
	}
	if m.CutHistory, err = c.Flag(paramCutHistory.Name); err != nil {
		return err
	}
	if m.IgnoreQuotas, err = ignoresQuotas(c); err != nil {
		return err
	}
	m.AbsentNodes = httpapi.AbsentNodes(c.Request)
	if err := s.askForDefaults(c, &m); err != nil {
		return err
	}
	return s.mutate(w, c, k, m)
}

// decode reads a request's body into a pooled buffer.
func (s *resourceRoutes) decode(r *http.Request, verb control.Verb, kind control.Kind, name *string,
	expected *uint64,
) (control.Mutation, error) {
	memory := bodyMemory.Get().(*bytes.Buffer)
	defer func() {
		memory.Reset()
		bodyMemory.Put(memory)
	}()
	body, err := readBody(r, memory)
	if err != nil {
		return control.Mutation{}, err
	}
	done := s.beginParsing(body)
	defer done()
	return decodeMutation(verb, kind, name, expected, body)
}

// beginParsing lets large bodies be parsed one at a time, so that many of them cannot take the CPUs from messages.
func (s *resourceRoutes) beginParsing(body []byte) (done func()) {
	const large = 64 << 10 // bytes
	if len(body) <= large {
		return func() {}
	}
	s.parsing.Lock()
	return s.parsing.Unlock
}

// bodyMemory holds *bytes.Buffer. Decoded values never refer to its bytes.
var bodyMemory = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (s *resourceRoutes) remove(w http.ResponseWriter, c *httpapi.Call, k *kind) error {
	m := control.Mutation{Verb: control.Delete, Kind: k.Kind, Name: c.Name}
	var err error
	if m.Expected, err = version(c.Query); err != nil {
		return err
	}
	if text, ok := c.Query["drainDeadline"]; ok {
		d, err := duration.Parse(text)
		if err != nil || d < 0 {
			return httpapi.Bad("drainDeadline is a duration such as 30s or 5m, not %q", status.Clip(text))
		}
		m.Drain = (*control.Duration)(&d)
	}
	if err := s.changes.begin(c); err != nil {
		return err
	}
	defer s.changes.end(c)
	body, err := readBody(c.Request, new(bytes.Buffer))
	if err != nil {
		return err
	}
	if len(body) != 0 {
		return httpapi.WrongField("", "a deletion takes no body")
	}
	return s.mutate(w, c, k, m)
}

// version is the expected version of a query, nil where there is none.
func version(q map[string]string) (*uint64, error) {
	text, ok := q["expectedVersion"]
	if !ok {
		return nil, nil
	}
	v, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return nil, httpapi.Bad("expectedVersion is a whole number, not %q", status.Clip(text))
	}
	return &v, nil
}

// judgementsMax bounds how often a mutation is judged again, because its queue has changed before the commit.
const judgementsMax = 50

// mutate judges a mutation, proposes it, and sends the response.
func (s *resourceRoutes) mutate(w http.ResponseWriter, c *httpapi.Call, k *kind, m control.Mutation) error {
	dry, dryErr := c.Flag(paramDryRun.Name)
	review, reviewErr := c.Flag(paramReview.Name)
	if err := cmp.Or(dryErr, reviewErr); err != nil {
		return err
	}
	noteMutation(c, m)
	if err := s.mayChange(c, m); err != nil {
		return err
	}
	for judgements := 1; ; judgements++ {
		j, err := s.judgeMutation(c, m, dry)
		if err != nil {
			return err
		}
		if review {
			httpapi.WriteJSON(w, http.StatusOK, status.Review{Harms: append([]status.Harm{}, j.needConsent...)})
			return nil
		}
		res, err := s.proposeJudged(c, k, &j, dry)
		if err != nil {
			return err
		}
		overtaken := res.Err != nil && res.Err.Reason == control.Conflict && m.Expected == nil &&
			j.Expected != nil && res.Err.Now != *j.Expected
		if !overtaken || judgements == judgementsMax {
			return s.answer(w, k, res, m, answerOf{dry: flagOf(dry), warnings: j.warnings})
		}
	}
}

// proposeJudged is propose for a mutation that may lack its consent. It completes the warnings.
func (s *resourceRoutes) proposeJudged(c *httpapi.Call, k *kind, j *judgedMutation, dry bool) (control.Result, error) {
	if !dry {
		if no := requireConsent(c, j.needConsent); no != nil {
			if res, err := s.propose(c, k, j.Mutation, true); err != nil || res.Err != nil { // consent would not help
				return res, err
			}
			return control.Result{}, no
		}
	}
	if j.dependents == harm.TakenOver || j.dependents == harm.RoutesTakenOver {
		return s.proposeWithTakeOver(c, j, dry)
	}
	m := &j.Mutation
	if m.Issuer != nil {
		var clients []control.Client
		s.node.ReadState(func(state *control.State) { clients = control.ClientsOf(state).List() })
		j.warnings = append(j.warnings, status.IssuerWarnings(m.Issuer, clients)...)
	}
	j.warnings = append(j.warnings, s.quotaWarnings(c, m)...)
	complete := s.withPolicies(*m)
	skipped := s.skippedDefaults(&complete)
	res, err := s.propose(c, k, *m, dry)
	j.warnings = append(s.reportDefaults(c, m, &res, j.warnings), skipped...)
	return res, err
}

// flagOf returns a field that a response has only if it is true.
func flagOf(set bool) *bool {
	if !set {
		return nil
	}
	return &set
}

// propose commits a mutation, or tries it in a dry run. An error is a refusal; a refusal by the registry is in the
// result.
func (s *resourceRoutes) propose(c *httpapi.Call, k *kind, m control.Mutation, dry bool) (control.Result, error) {
	if err := s.mayChange(c, m); err != nil {
		return control.Result{}, err
	}
	if err := s.checkRestoredStart(&m); err != nil {
		return control.Result{}, err
	}
	var err error
	if m.By, err = s.setter(c, &m); err != nil {
		return control.Result{}, err
	}
	if c.HasSetter() { // the node has made the spec from the present one
		return s.commit(c, k, m, dry)
	}
	who, _ := c.Principal() // mayChange has had its error
	s.node.ReadState(func(state *control.State) {
		if isInProcess(c) || !who.IsAdmin() { // an admin's manifest or backup is exact
			m = state.InInnermostHost(m)
		}
		m, err = admitToPolicies(who, state, m)
	})
	if err != nil {
		return control.Result{}, err
	}
	return s.commit(c, k, m, dry)
}

// withPolicies returns a mutation with the spec that would take effect.
func (s *resourceRoutes) withPolicies(m control.Mutation) control.Mutation {
	s.node.ReadState(func(state *control.State) { m = state.WithPolicies(m) })
	return m
}

// commit is propose for a mutation that has been checked.
func (s *resourceRoutes) commit(c *httpapi.Call, k *kind, m control.Mutation, dry bool) (control.Result, error) {
	if dry {
		return s.node.Try(m), nil
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	res, err := s.node.Mutate(ctx, m)
	s.changes.count(res, err)
	if err != nil {
		no := notAnswered(err)
		no.Now = s.now(k, m.Name)
		return res, no
	}
	c.Audit.Unchanged = res.Err == nil && !res.Changed
	return res, nil
}

// answer sends the result of a mutation.
func (s *resourceRoutes) answer(w http.ResponseWriter, k *kind, res control.Result, m control.Mutation,
	how answerOf,
) error {
	if res.Err != nil {
		now, _ := s.result(&res, answerOf{})
		if now == nil && res.Err.Reason == control.Invalid { // it was refused before it reached the registry
			now = s.now(k, m.Name)
		}
		return refusedBy(res.Err, now).Because(status.CauseOf(m, res.Err))
	}
	how.changed = &res.Changed
	view, meta := s.result(&res, how)
	code := http.StatusOK
	switch {
	case meta == nil: // deleted, and nothing is left to show
		gone := status.Gone{Kind: m.Kind, Metadata: control.Metadata{Name: m.Name}, Changed: res.Changed, DryRun: how.dry}
		view = status.Revoked{Gone: gone, Warnings: how.warnings}
	case how.dry != nil:
	case meta.DeletionTimestamp != 0:
		code = http.StatusAccepted
	case res.Changed && meta.UID == meta.ResourceVersion: // made by the entry that changed it last
		code = http.StatusCreated
	}
	httpapi.WriteJSON(w, code, view)
	return nil
}

// answerOf holds the extra fields of a mutation's response. nil fields are omitted.
type answerOf struct {
	changed, dry *bool
	warnings     []string
}

// result returns the resource after a mutation, even a refused one, or nil if there is none.
func (s *resourceRoutes) result(res *control.Result, how answerOf) (view any, meta *control.Metadata) {
	switch {
	case res.Pool != nil:
		p := s.localPresenter().Pool(res.Pool)
		p.Changed = how.changed
		p.DryRun = how.dry
		if res.Err == nil {
			p.Warnings = append(status.PlacementWarnings(res.Queue, s.node.Nodes()), how.warnings...)
		}
		return p, &res.Pool.Metadata
	case res.Queue != nil:
		q := s.localPresenter().Queue(res.Queue)
		q.Changed, q.DryRun = how.changed, how.dry
		if res.Err == nil {
			q.Warnings = append(status.PlacementWarnings(res.Queue, s.node.Nodes()), how.warnings...)
		}
		return q, &res.Queue.Metadata
	case res.Connector != nil:
		return &status.Connector{Connector: *res.Connector, Changed: how.changed, DryRun: how.dry}, &res.Connector.Metadata
	case res.Node != nil:
		return &status.Member{Node: status.ShownNode(*res.Node), Changed: how.changed, DryRun: how.dry}, &res.Node.Metadata
	}
	if k, stored := kinds.OfResult(res); k.HasManifests() && !res.Removed {
		return servedKind(k.Kind).answer(res, how), &stored
	}
	return nil, nil
}
