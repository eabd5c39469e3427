package admin

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/status"
	"weida/broker/control"
)

// problemsShown limits the lines of a health response, unless it is verbose.
const problemsShown = 100

// infoRoutes serves what a node says about itself: its health, metrics, build and API.
type infoRoutes struct {
	*observer
	options     Options
	messages    *httpmsg.Server
	metrics     metrics
	description func() []byte // in OpenAPI
}

func (s *infoRoutes) routes() []httpapi.Route {
	health := []httpapi.Answer{
		{Status: http.StatusOK, Body: status.HealthBody{}, Kind: textKind},
		{Status: http.StatusServiceUnavailable, Body: status.HealthBody{}, Kind: textKind},
	}
	scraped := append(httpapi.OKAs(metricKind),
		httpapi.Answer{Status: http.StatusServiceUnavailable, Kind: textKind}) // too many scrapes are under way
	verbose := []httpapi.Param{{Name: "verbose", Doc: "also show the effect and remedy of each problem"}}
	return []httpapi.Route{
		httpapi.JSON(s.status, httpapi.Route{
			Method: "GET", Path: "/v1/status", Needs: httpapi.ClusterViewer, Summary: "a summary of this node",
		}),
		{
			Method: "GET", Path: "/v1/openapi.yaml", Needs: httpapi.AnyKey, Serve: s.openAPI,
			Summary: "this description", Answers: httpapi.OKAs(yamlKind),
		},
		{
			Method: "GET", Path: "/livez", Needs: httpapi.ClusterViewer, Serve: s.livez,
			Summary: "whether the node should be restarted", Params: verbose, Answers: health,
		},
		{
			Method: "GET", Path: "/readyz", Needs: httpapi.ClusterViewer, Serve: s.readyz,
			Summary: "whether the node takes traffic", Params: verbose, Answers: health,
		},
		{
			Method: "GET", Path: "/metrics", Needs: httpapi.ClusterViewer, Serve: s.metrics.sums,
			Summary: "Prometheus text", Params: []httpapi.Param{{Name: "queues", Doc: "1 adds each queue"}},
			Answers: scraped,
		},
		{
			Method: "GET", Path: "/metrics/queues", Needs: httpapi.ClusterViewer, Serve: s.metrics.queues,
			Summary: "Prometheus text of each queue", Answers: scraped,
		},
		httpapi.JSON(s.members, httpapi.Route{
			Method: "GET", Path: "/v1/members", Needs: httpapi.AnyKey, Summary: "the nodes' keys and addresses",
		}),
		httpapi.JSON(s.whoami, httpapi.Route{
			Method: "GET", Path: "/v1/whoami", Needs: httpapi.AnyKey, Summary: "the caller's name, role and permissions",
		}),
		httpapi.JSON(s.https, httpapi.Route{
			Method: "GET", Path: "/v1/https", Needs: httpapi.ClusterViewer,
			Summary: "the https port of each node, and its authority",
		}),
		{
			Method: "GET", Path: "/v1/ca.pem", Needs: httpapi.AnyKey, Serve: s.authorities,
			Summary: "the certificate that verifies this node's api port; on the https port also the cluster's authority",
			Answers: httpapi.OKAs(pemKind),
		},
		httpapi.JSON(func(*httpapi.Call) (status.Version, error) { return s.options.Version, nil }, httpapi.Route{
			Method: "GET", Path: "/version", Needs: httpapi.AnyKey, Summary: "the node's build",
		}),
	}
}

func (s *infoRoutes) openAPI(w http.ResponseWriter, _ *httpapi.Call) error {
	httpapi.Write(w, http.StatusOK, yamlKind, s.description())
	return nil
}

func (s *infoRoutes) status(c *httpapi.Call) (status.Status, error) {
	reg, health := s.node.Registry(), s.health()
	return status.Status{
		Node: s.options.Node, Version: s.options.Version, ResourceVersion: reg.Version,
		Alive: first(health.Alive), Ready: first(health.Ready), QueueProblems: first(health.Queues),
		Queues: status.SumQueues(reg.Queues, s.node.Served()), Connectors: status.SumConnectors(reg.Connectors),
		Counters: s.node.Counters(), Messages: s.messages.Serves(c),
	}, nil
}

func (s *infoRoutes) whoami(c *httpapi.Call) (status.Caller, error) {
	who := c.Caller.Who
	me := status.Caller{Name: who.Name, Role: string(who.Role), Messages: s.messages.Serves(c), SeesStatus: who.Monitors}
	switch {
	case c.Caller.Keys == nil:
		me.Name = who.String()
	case who.Name == "":
		me.Name = who.Key.String()
	}
	me.Permissions, me.Exchanges = status.AllPermissions(), status.AllPermissions()
	if !who.IsAdmin() {
		me.Permissions, me.Exchanges = listed(who.Permissions), listed(who.Exchanges)
	}
	return me, nil
}

// listed returns permissions without nil lists.
func listed(p access.Permissions) status.Permissions {
	return status.Permissions{
		Publish: append([]string{}, p.Publish...), Consume: append([]string{}, p.Consume...),
		Admin: append([]string{}, p.Admin...),
	}
}

func first(problems []status.Problem) []status.Problem {
	return append([]status.Problem{}, problems[:min(len(problems), problemsShown)]...)
}

func (s *infoRoutes) livez(w http.ResponseWriter, c *httpapi.Call) error {
	return answerHealth(w, c, s.withStalls(s.node.OwnHealth()).Alive)
}

// readyz reports the ready problems, and the alive ones too: a node that needs a restart is not ready.
func (s *infoRoutes) readyz(w http.ResponseWriter, c *httpapi.Call) error {
	health := s.withStalls(s.node.OwnHealth())
	return answerHealth(w, c, slices.Concat(health.Alive, health.Ready))
}

func answerHealth(w http.ResponseWriter, c *httpapi.Call, problems []status.Problem) error {
	code := http.StatusOK
	if len(problems) > 0 {
		code = http.StatusServiceUnavailable
	}
	if strings.Contains(c.Header.Get("Accept"), "application/json") {
		body := status.HealthBody{OK: len(problems) == 0, Problems: problems}
		if problems == nil {
			body.Problems = []status.Problem{}
		}
		httpapi.WriteJSON(w, code, body)
		return nil
	}
	httpapi.Write(w, code, textKind, healthText(problems, c.Given("verbose")))
	return nil
}

// healthText is one problem a line.
func healthText(problems []status.Problem, verbose bool) []byte {
	if len(problems) == 0 {
		return []byte("ok\n")
	}
	var b strings.Builder
	for i, p := range problems {
		if i == problemsShown && !verbose {
			fmt.Fprintf(&b, "and %d more\n", len(problems)-i)
			break
		}
		line := p.Object + ": " + strings.TrimSuffix(p.What, ".")
		if verbose {
			line += "; " + strings.TrimSuffix(p.Effect, ".") + "; " + strings.TrimSuffix(p.Remedy, ".")
		}
		b.WriteString(strings.Join(strings.Fields(line), " ") + "\n")
	}
	return []byte(b.String())
}

func (s *infoRoutes) https(c *httpapi.Call) (status.HTTPSList, error) {
	return status.HTTPSList{Nodes: s.ops.askHTTPS(c.Context(), s.node.Nodes(), true)}, nil
}

func (s *infoRoutes) authorities(w http.ResponseWriter, c *httpapi.Call) error {
	text := s.options.Authority
	if httpapi.OnHTTPS(c.Request) {
		text += strings.Join(status.Authorities(s.ops.askHTTPS(c.Context(), s.node.Nodes(), false)), "")
	}
	httpapi.Write(w, http.StatusOK, pemKind, []byte(text))
	return nil
}

func (s *infoRoutes) members(c *httpapi.Call) (status.MemberList, error) {
	reg := s.node.RegistryOfName("")
	list := status.MemberList{
		ResourceVersion: reg.Version, Members: []status.MemberAddress{}, ClusterAdmin: c.Caller.Who.IsAdmin(),
	}
	https := s.ops.askHTTPS(c.Context(), reg.Nodes, false)
	for i := range reg.Nodes {
		n := &reg.Nodes[i]
		m := status.MemberAddress{Name: n.Metadata.Name, Fingerprint: n.Spec.Fingerprint, HTTPS: https[i].URL}
		host, port, err := net.SplitHostPort(n.Spec.Address)
		if err == nil && host != "" && port != "0" && !net.ParseIP(host).IsUnspecified() {
			m.Address = n.Spec.Address
		}
		if n.Status.State != control.NodeMember {
			m.State = n.Status.State
		}
		list.Members = append(list.Members, m)
	}
	list.Features = []string{status.FeatureIdempotencyKeys, status.FeatureHandlerErrors}
	return list, nil
}
