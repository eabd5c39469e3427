package admin

import (
	"cmp"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/session/gateway"
)

// Options of a handler. The zero value works.
type Options struct {
	// Version is what GET /version answers. Default: empty.
	Version status.Version
	// Operations does the work of the routes that goes beyond Node. Default: that of a node without queues and members.
	Operations *Operations
	// Node is the node's name, for people. Default: empty.
	Node string
	// Profile serves net/http/pprof under /debug/pprof. Default: no.
	Profile bool
	// MutationsMax bounds the mutations under way; one more is answered 503. Default: 128.
	MutationsMax int
	// MutationTime is how long a mutation may take to be committed; then it is answered 504. Default: 30 s.
	MutationTime time.Duration
	// Log receives the audit log, and requests refused by the origin check. Default: silent.
	Log *slog.Logger
	// Authority is what GET /v1/ca.pem answers: see endpoint.Identity.Authority. Default: empty.
	Authority string
	// Messages does the work of the message routes. Default: they are refused.
	Messages *gateway.Gateway
	// LoopbackMessages serves the message routes on the loopback port too. Default: no.
	LoopbackMessages bool
	// StallTime is how long the body of a message request may take for each 128 KiB. Default: 10 s.
	StallTime time.Duration
	// OutdatedArguments returns what an AMQP declare may state before a change of a queue and not after it, each as
	// NAME=VALUE. Default: no warning names them.
	OutdatedArguments func(before, after *control.QueueSpec) []string
}

func (o Options) withDefaults() Options {
	o.MutationsMax = cmp.Or(o.MutationsMax, 128)
	o.MutationTime = cmp.Or(o.MutationTime, 30*time.Second)
	o.StallTime = cmp.Or(o.StallTime, httpmsg.DefaultStallTime)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Operations == nil {
		o.Operations = emptyOperations(o.Log)
	}
	return o
}

// handler admits the requests of all ports, and passes each to its route.
type handler struct {
	routes  []httpapi.Route
	profile bool // serve profilePath too

	origin  originCheck
	clients clientRequests
	audit   *auditLog

	observer observer
	queue    *queueRoutes
	quorum   quorumRoutes // Ports.Survey uses it too
	overview overviewRoutes
}

// NewHandler returns the handler of a node's admin port. It may serve any number of requests at a time.
func NewHandler(n Node, o Options) http.Handler { return newHandler(n, o) }

func newHandler(n Node, o Options) *handler {
	o = o.withDefaults()
	h := &handler{profile: o.Profile, origin: originCheck{log: o.Log, now: time.Now}, audit: newAuditLog(o.Log)}
	observer := &h.observer
	observer.node = n
	observer.ops = o.Operations
	changes := &changeLimits{slots: make(chan struct{}, o.MutationsMax), timeout: o.MutationTime}
	turnedAway := func() uint64 { return h.origin.count() + h.audit.denied.Load() }

	resources := &resourceRoutes{observer: observer, changes: changes, clients: &h.clients, outdated: o.OutdatedArguments}
	queue := &queueRoutes{observer: observer, changes: changes, users: o.Operations, redriver: o.Operations}
	h.queue = queue
	messages := &httpmsg.Server{
		Gateway: o.Messages, OnLoopback: o.LoopbackMessages, StallTime: o.StallTime, Admitted: countAsMessageConn,
		Node: o.Operations, QueueUID: observer.queueUID,
	}
	h.quorum = quorumRoutes{observer: observer, changes: changes, log: o.Log}
	h.overview = overviewRoutes{observer: observer, sampler: status.Sampler{Now: time.Now}}
	info := &infoRoutes{
		observer: observer, options: o, messages: messages, metrics: newMetrics(observer, changes, turnedAway, o),
		description: sync.OnceValue(func() []byte { return describeAPI(h.routes) }),
	}

	// The OpenAPI description lists the routes in this order.
	h.routes = slices.Concat(
		resources.routes(), resources.bindingRoutes(), queue.userRoutes(), queue.redriveRoutes(), queue.lossRoutes(),
		queue.holdRoutes(), queue.leverRoutes(), queue.readerRoutes(), selectionRoutes{queue, messages}.routes(),
		purgeRoutes{queue, o.Messages}.routes(), messages.Routes(), resources.keyWindowRoutes(), resources.nodeRoutes(),
		restoreRoutes{observer, changes}.routes(), usageRoutes{observer}.routes(),
		h.quorum.routes(), placementRoutes{observer, changes}.routes(), h.overview.routes(),
		amqpRoutes{observer}.routes(), clientLimitRoutes{observer}.routes(), info.routes(), pageRoutes(),
	)
	return h
}
