// Package rabbitapi serves RabbitMQ's management API. docs/rabbitmq-definitions.md describes it.
//
// It reads queues and exchanges from the node's registry, and asks the leaders for their counts. For everything else it
// calls the admin API on behalf of the caller, which checks permissions and writes the audit log.
//
// A field that weida cannot know is left out. A count that no leader has given is never 0. It is left out of a list of
// all queues, and fails a request that names its queues, because an autoscaler reads an absent count as 0.
package rabbitapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/rabbit/rabbitapi/accounts"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
)

// Node is what the routes need of a node. admin.Operations implements it.
type Node interface {
	Registry() status.Registry
	RegistryOfName(name string) status.Registry
	ReadState(f func(*control.State))
	CatchUp(ctx context.Context) bool
	QueueCounts(ctx context.Context, uid uint64) (status.QueueCounts, error)
	AllQueueCounts(ctx context.Context) map[uint64]*status.QueueCounts
	GroupFacts(ctx context.Context, group uint64) []status.Facts
	Health() status.Health
}

// Options connect a Server to its node.
type Options struct {
	Node          Node
	Admin         http.Handler // serves the admin API
	Name, Version string       // of the node
	ClusterID     func() string
	Listeners     func() []Listener
	Certificate   func() status.CertificateState // of the https port

	Declare declare.Options // without its field Admin
	// Connect returns an AMQP connection that acts as a caller, or a *httpapi.Refusal.
	Connect func(caller access.Caller, from string) (net.Conn, error)
}

// Listener is an open port of the node.
type Listener struct {
	Node     string `json:"node"`
	Protocol string `json:"protocol"` // in RabbitMQ's terms
	Address  string `json:"ip_address"`
	Port     int    `json:"port"`
}

// Server answers requests. It is safe for concurrent use, and has no goroutine between requests.
type Server struct {
	o           Options
	meter       *meter
	declarer    *declare.Declarer
	largeBodies chan struct{} // a semaphore
}

// New returns a Server.
func New(o Options) *Server {
	o.Declare.Admin = o.Admin
	return &Server{
		o: o, meter: newMeter(o.Node), declarer: declare.New(o.Declare), largeBodies: make(chan struct{}, largeBodiesMax),
	}
}

// request is one request of a caller that has logged in.
type request struct {
	*Server
	w     http.ResponseWriter
	call  *httpapi.Call
	ctx   context.Context
	who   access.Principal
	query url.Values
	pace  pacer

	hostsKnown *accounts.Store // see localHosts
	hostNames  *accounts.Store // see placeOf

	// From the path. host is "" if it has none.
	host, prefix, name, unit, user, target, key string
}

// route has a path whose segments in braces stand for the fields of a request.
type route struct {
	method, path string
	serve        func(*request) error
}

// routes has all routes. The first that fits a request serves it.
var routes = slices.Concat(monitoringRoutes, topologyRoutes, accessRoutes, policyRoutes("policies", false),
	policyRoutes("operator-policies", true))

var monitoringRoutes = []route{
	{"GET", "overview", (*request).overview},
	{"GET", "cluster-name", (*request).clusterName},
	{"GET", "feature-flags", (*request).featureFlags},
	{"GET", "whoami", (*request).whoami},
	{"GET", "nodes", (*request).nodes},
	{"GET", "nodes/{name}", (*request).node},
	{"GET", "nodes/{name}/memory", (*request).nodeMemory},
	{"GET", "vhosts/{host}/channels", (*request).channels},
	{"GET", "vhosts/{host}/connections", (*request).connections},
	{"DELETE", "queues/{host}/{name}/contents", (*request).purge},

	{"GET", "channels", (*request).channels},
	{"GET", "connections", (*request).connections},
	{"GET", "connections/{name}", (*request).connection},
	{"DELETE", "connections/{name}", (*request).closeConnection},
	{"GET", "connections/username/{name}", (*request).userConnections},
	{"DELETE", "connections/username/{name}", (*request).closeUserConnections},
	{"GET", "consumers", (*request).consumers},
	{"GET", "consumers/{host}", (*request).consumers},

	{"GET", "aliveness-test/{host}", (*request).checkReady},
	{"GET", "healthchecks/node", (*request).checkThisNode},
	{"GET", "healthchecks/node/{name}", (*request).checkNamedNode},
	{"GET", "health/checks/is-in-service", (*request).checkReady},
	{"GET", "health/checks/ready-to-serve-clients", (*request).checkReady},
	{"GET", "health/checks/virtual-hosts", (*request).checkReady},
	{"GET", "health/checks/alarms", (*request).checkAlarms},
	{"GET", "health/checks/local-alarms", (*request).checkLocalAlarms},
	{"GET", "health/checks/node-is-quorum-critical", (*request).checkCanStop},
	{"GET", "health/checks/port-listener/{name}", (*request).checkPort},
	{"GET", "health/checks/protocol-listener/{name}", (*request).checkProtocols},
	{"GET", "health/checks/certificate-expiration/{name}/{unit}", (*request).checkCertificate},
}

// Serve answers a request whose caller is known. An error is a *httpapi.Refusal, and nothing has been sent then.
// It is no method, because the methods of Server would be part of the API of package admin.
func (s *Server) Serve(w http.ResponseWriter, c *httpapi.Call) (err error) {
	r := &request{Server: s, w: w, call: c, ctx: c.Context()}
	if r.who, err = c.Principal(); err != nil {
		return err
	}
	if r.query, err = url.ParseQuery(c.URL.RawQuery); err != nil {
		return httpapi.Bad("the query cannot be read: %v", err)
	}
	method := c.Method
	if httpapi.Reads(c.Request) {
		method = http.MethodGet
	}
	segments := strings.Split(strings.TrimSuffix(strings.TrimPrefix(c.URL.EscapedPath(), httpapi.RabbitMQPrefix), "/"),
		"/")
	nameDefaultExchange(segments)
	for _, rt := range routes {
		if pattern := strings.Split(rt.path, "/"); rt.method == method && fits(pattern, segments) {
			if err := r.readPath(pattern, segments); err != nil {
				return err
			}
			return rt.serve(r)
		}
	}
	return unsupported(method, segments)
}

// nameDefaultExchange replaces the empty name of an exchange in the segments of a path.
func nameDefaultExchange(segments []string) {
	for i := 2; i < len(segments); i++ {
		isExchange := (segments[0] == "exchanges" && i == 2) ||
			(segments[0] == "bindings" && (i == 3 || i == 5) && segments[i-1] == "e")
		if isExchange && segments[i] == "" {
			segments[i] = control.DefaultExchange
		}
	}
}

func fits(pattern, segments []string) bool {
	if len(pattern) != len(segments) {
		return false
	}
	for i, want := range pattern {
		if segments[i] != want && (want[0] != '{' || segments[i] == "") {
			return false
		}
	}
	return true
}

func (r *request) readPath(pattern, segments []string) (err error) {
	fields := map[string]*string{
		"{host}": &r.host, "{name}": &r.name, "{unit}": &r.unit, "{user}": &r.user, "{target}": &r.target, "{key}": &r.key,
	}
	for i, want := range pattern {
		if field := fields[want]; field != nil {
			if *field, err = url.PathUnescape(segments[i]); err != nil {
				return httpapi.Bad("the path cannot be read: %v", err)
			}
		}
	}
	if r.prefix, err = rabbitspec.PrefixOf(r.host); err != nil {
		return httpapi.Bad("%v", err)
	}
	return nil
}

// admin returns a client of the admin API that acts as the caller.
func (r *request) admin() *adminclient.Client {
	return adminclient.Over(httpapi.InProcess{Handler: r.o.Admin, Caller: r.call.Caller, From: r.call.RemoteAddr})
}

// passOn turns an error of the admin API into the refusal of this request. It returns nil or a refusal as it is.
func passOn(err error) error {
	if no, ok := errors.AsType[*httpapi.Refusal](err); ok {
		return no
	}
	refused, ok := errors.AsType[*adminclient.Error](err)
	switch {
	case err == nil:
		return nil
	case !ok:
		return unavailable("%v", err)
	case refused.Code == wire.NotAllowed: // the audit log has it already, so it gets another code
		return httpapi.Refuse(refused.Status, wire.BadRequest, "%s", refused.Detail)
	}
	return httpapi.Refuse(refused.Status, refused.Code, "%s", refused.Message)
}
