package admin

import (
	"cmp"
	"net/http"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
)

func (s *resourceRoutes) nodeRoutes() []httpapi.Route {
	change := []httpapi.Param{paramExpected, paramDryRun}
	force := httpapi.Param{
		Name: "force", Doc: "1 replaces a node that still answers, or that a queue needs for its majority",
	}
	verb := func(verb control.Verb, summary string) httpapi.Route {
		return httpapi.JSON(func(c *httpapi.Call) (status.NodeAnswer, error) { return s.changeNode(c, verb, c.Name, nil) },
			httpapi.Route{
				Method: "POST", Path: "/v1/nodes/{name}/" + string(verb), Needs: httpapi.ClusterAdmin,
				Summary: summary, Params: change,
			})
	}
	return []httpapi.Route{
		{
			Method: "GET", Path: "/v1/nodes", Needs: httpapi.ClusterViewer,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.all(w, c, nodes) },
			Summary: "list the nodes by name, or watch them",
			Params:  []httpapi.Param{paramLimit, paramAfter, paramWatch, paramWatchFrom},
			Answers: append(httpapi.OK(List[status.Member]{}), eventStream),
		},
		httpapi.JSON(s.addNode, httpapi.Route{
			Method: "POST", Path: "/v1/nodes", Needs: httpapi.ClusterAdmin,
			Summary: "add a node, which joins when it starts", Params: change, Body: NodeRequest{},
		}),
		{
			Method: "GET", Path: "/v1/nodes/{name}", Needs: httpapi.ClusterViewer,
			Serve:   func(w http.ResponseWriter, c *httpapi.Call) error { return s.one(w, c, nodes) },
			Summary: "get a node", Answers: httpapi.OK(status.Member{}),
		},
		verb(control.NodeDrain, "move replicas and leaderships off the node"),
		verb(control.NodeUndrain, "allow replicas on the node again"),
		verb(control.NodeRemove, "remove the node from the cluster permanently"),
		httpapi.JSON(s.joinSettings, httpapi.Route{
			Method: "GET", Path: "/v1/join", Needs: httpapi.ClusterAdmin, Summary: "the settings that a new node takes over",
		}),
		httpapi.JSON(s.replaceNode, httpapi.Route{
			Method: "POST", Path: "/v1/nodes/{name}/replace", Needs: httpapi.ClusterAdmin,
			Summary: "give the node a new key, and rebuild its replicas",
			Params:  []httpapi.Param{paramExpected, paramDryRun, force}, Body: status.ReplaceRequest{},
		}),
	}
}

func (s *resourceRoutes) joinSettings(*httpapi.Call) (status.JoinSettings, error) {
	return s.ops.c.JoinSettings(), nil
}

func (s *resourceRoutes) addNode(c *httpapi.Call) (a status.NodeAnswer, err error) {
	var q NodeRequest
	switch err := readJSON(c, &q); {
	case err != nil:
		return a, err
	case q.Kind != "" && q.Kind != control.KindNode:
		return a, wrongKind(q.Kind, control.KindNode)
	case q.Metadata.Name == "":
		return a, httpapi.WrongField("metadata.name", "a name is missing")
	case q.Spec == nil || q.Spec.Fingerprint == "":
		return a, httpapi.WrongField("spec.fingerprint", "the node's fingerprint is missing: it is the node's identity")
	}
	return s.changeNode(c, control.NodeAdd, q.Metadata.Name, q.Spec)
}

func (s *resourceRoutes) replaceNode(c *httpapi.Call) (a status.NodeAnswer, err error) {
	var q status.ReplaceRequest
	if err := readJSON(c, &q); err != nil {
		return a, err
	}
	if q.Spec == nil || q.Spec.Fingerprint == "" {
		return a, httpapi.WrongField("spec.fingerprint", "the node's new fingerprint is missing")
	}
	return s.changeNode(c, control.NodeReplace, c.Name, q.Spec)
}

// changeNode proposes a change of a node, or tries it in a dry run.
func (s *resourceRoutes) changeNode(c *httpapi.Call, verb control.Verb, name string, spec *control.NodeSpec) (
	a status.NodeAnswer, err error,
) {
	dry, dryErr := c.Flag("dryRun")
	expected, versionErr := version(c.Query)
	force, forceErr := c.Flag("force")
	if err := cmp.Or(dryErr, versionErr, forceErr); err != nil {
		return a, err
	}
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	m := control.Mutation{Verb: verb, Kind: control.KindNode, Name: name, Node: spec, Expected: expected}
	a = status.NodeAnswer{DryRun: dry, Verdict: status.Verdict{Findings: []status.Finding{}, Pauses: []string{}}}
	switch verb {
	case control.NodeDrain, control.NodeRemove:
		a.Verdict, err = status.CheckLeaving(s.cluster(c.Context()), m, dry)
	case control.NodeReplace:
		err = status.CheckReplacing(s.cluster(c.Context()), m, force)
	default:
	}
	if err != nil {
		return a, refusedByRule(err)
	}
	noteMutation(c, m)
	res, err := s.propose(c, nodes, m, dry)
	if err != nil {
		return a, err
	}
	if res.Err != nil {
		now, _ := s.result(&res, answerOf{})
		return a, refusedBy(res.Err, now).Because(status.CauseOf(m, res.Err))
	}
	a.Changed = res.Changed
	if res.Node != nil {
		a.Node.Node = status.ShownNode(*res.Node)
	}
	return a, nil
}
