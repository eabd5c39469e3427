package admin

import (
	"net/http"
	"slices"
	"sort"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
	"weida/internal/lists"
)

// servedKinds has every row of kinds.All, in the order of the OpenAPI description.
var servedKinds = []*kind{
	queues, connectors, clients, nodes, exchanges, queueDefaults, quotas, issuers, definitions, pools,
}

var (
	queues = newKind[control.QueueSpec](control.KindQueue,
		func(r *status.Registry) []control.Queue { return r.Queues },
		func(q *control.Queue) *control.Metadata { return &q.Metadata },
		func(p *status.Presenter, q *control.Queue, _ answerOf) *status.Queue { return p.Queue(q) })
	pools = newKind[control.PoolSpec](control.KindPool,
		func(r *status.Registry) []control.Pool { return r.Pools },
		func(p *control.Pool) *control.Metadata { return &p.Metadata },
		func(s *status.Presenter, p *control.Pool, _ answerOf) *status.Pool { return s.Pool(p) })
	connectors = newKind[control.ConnectorSpec](control.KindConnector,
		func(r *status.Registry) []control.Connector { return r.Connectors },
		func(c *control.Connector) *control.Metadata { return &c.Metadata },
		func(p *status.Presenter, c *control.Connector, _ answerOf) *status.Connector { return p.Connector(c) })
	clients = newKind[control.ClientSpec](control.KindClient,
		func(r *status.Registry) []control.Client { return r.Clients },
		func(c *control.Client) *control.Metadata { return &c.Metadata },
		func(_ *status.Presenter, c *control.Client, how answerOf) *status.Client {
			return &status.Client{Client: *c, Changed: how.changed, DryRun: how.dry, Warnings: how.warnings}
		})
	nodes = newKind[control.NodeSpec](control.KindNode,
		func(r *status.Registry) []control.Node { return r.Nodes },
		func(n *control.Node) *control.Metadata { return &n.Metadata },
		func(p *status.Presenter, n *control.Node, _ answerOf) *status.Member { return p.Member(*n) })
	exchanges = withDelayQueues(newKind[control.ExchangeSpec](control.KindExchange,
		func(r *status.Registry) []control.Exchange { return r.Exchanges },
		func(e *control.Exchange) *control.Metadata { return &e.Metadata },
		func(_ *status.Presenter, e *control.Exchange, how answerOf) *status.Exchange {
			return &status.Exchange{Exchange: *e, Changed: how.changed, DryRun: how.dry, Warnings: how.warnings}
		}))
	queueDefaults = newKind[control.QueueDefaultsSpec](control.KindQueueDefaults,
		func(r *status.Registry) []control.QueueDefaults { return r.QueueDefaults },
		func(d *control.QueueDefaults) *control.Metadata { return &d.Metadata },
		func(_ *status.Presenter, d *control.QueueDefaults, how answerOf) *status.QueueDefaults {
			return &status.QueueDefaults{QueueDefaults: *d, Changed: how.changed, DryRun: how.dry, Warnings: how.warnings}
		})
	issuers = newKind[control.IssuerSpec](control.KindIssuer,
		func(r *status.Registry) []control.Issuer { return r.Issuers },
		func(i *control.Issuer) *control.Metadata { return &i.Metadata },
		func(_ *status.Presenter, i *control.Issuer, how answerOf) *status.Issuer {
			return &status.Issuer{Issuer: *i, Changed: how.changed, DryRun: how.dry, Warnings: how.warnings}
		})
	definitions = newKind[control.DefinitionSpec](control.KindDefinition,
		func(r *status.Registry) []control.Definition { return r.Definitions },
		func(d *control.Definition) *control.Metadata { return &d.Metadata },
		func(_ *status.Presenter, d *control.Definition, how answerOf) *status.Definition {
			return &status.Definition{Definition: *d, Changed: how.changed, DryRun: how.dry}
		})
	quotas = newKind[control.QuotaSpec](control.KindQuota,
		func(r *status.Registry) []control.Quota { return r.Quotas },
		func(q *control.Quota) *control.Metadata { return &q.Metadata },
		func(_ *status.Presenter, q *control.Quota, how answerOf) *status.Quota {
			return &status.Quota{Quota: *q, Changed: how.changed, DryRun: how.dry, Warnings: how.warnings}
		})
)

// kind describes how to find, show and decode the resources of one kind.
type kind struct {
	kinds.Row
	count func(*status.Registry) int
	meta  func(*status.Registry, int) *control.Metadata
	view  func(*status.Presenter, *status.Registry, int) any
	// answer shows the resource of a mutation's result. It serves the kinds that need no presenter.
	answer func(*control.Result, answerOf) any
	// decode reads a request, gives its spec to the mutation, and returns the kind and the metadata that it states.
	decode func(body []byte, m *control.Mutation) (control.Kind, requestMeta, error)
	// These are zero values, from whose types the OpenAPI description is made.
	one, list, body any
}

// newKind describes a kind that the registry holds as Stored, and that the API returns as Shown.
func newKind[Spec, Stored, Shown any](k control.Kind, all func(*status.Registry) []Stored,
	meta func(*Stored) *control.Metadata, show func(*status.Presenter, *Stored, answerOf) *Shown,
) *kind {
	return &kind{
		Row: kinds.Of(k), one: *new(Shown), list: List[Shown]{}, body: request[Spec]{},
		count:  func(r *status.Registry) int { return len(all(r)) },
		meta:   func(r *status.Registry, i int) *control.Metadata { return meta(&all(r)[i]) },
		view:   func(p *status.Presenter, r *status.Registry, i int) any { return show(p, &all(r)[i], answerOf{}) },
		answer: func(res *control.Result, how answerOf) any { return show(nil, kinds.InResult[Stored](res, k), how) },
		decode: func(body []byte, m *control.Mutation) (control.Kind, requestMeta, error) {
			var r request[Spec]
			err := httpapi.Unmarshal(body, &r)
			kinds.SetSpec(m, r.Spec)
			return r.Kind, r.Metadata, err
		},
	}
}

// servedKind returns the description of a known kind.
func servedKind(name control.Kind) *kind {
	return servedKinds[slices.IndexFunc(servedKinds, func(k *kind) bool { return k.Kind == name })]
}

// kindNames returns the values of the field kind.
func kindNames() []any {
	return lists.Map(servedKinds, func(k *kind) any { return k.Kind })
}

// find returns the index of the first resource whose name is not below name, and whether it has that name.
func (k *kind) find(r *status.Registry, name string) (int, bool) {
	n := k.count(r)
	i := sort.Search(n, func(i int) bool { return k.meta(r, i).Name >= name })
	return i, i < n && k.meta(r, i).Name == name
}

func (k *kind) notFound(name string) error {
	return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "%s %q", k.Kind, status.Clip(name))
}
