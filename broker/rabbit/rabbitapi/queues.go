package rabbitapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

// queueRow is a queue of the registry.
type queueRow struct {
	place
	*control.Queue
	replicas []control.Replica // of its group
}

// isListed reports whether a queue exists for AMQP clients.
func isListed(q *control.Queue) bool {
	return q.Metadata.DeletionTimestamp == 0 && !q.Spec.IsPool && !routing.IsOwnQueue(q.Metadata.Name)
}

// visibleQueues returns the queues that the caller may see in the request's virtual host, or in all.
func (r *request) visibleQueues() []queueRow {
	reg := r.o.Node.Registry()
	all := reg.Queues
	rows := make([]queueRow, 0, len(all))
	for i := range all {
		q := &all[i]
		p, inside := r.locate(q.Metadata.Name, q.Spec.VirtualHost)
		if inside && isListed(q) && httpapi.MaySee(r.who, q.Metadata.Name) {
			rows = append(rows, queueRow{p, q, reg.GroupRecord(q).Status.Placement})
		}
		r.pace.step()
	}
	slices.SortStableFunc(rows, func(a, b queueRow) int { return strings.Compare(a.Host, b.Host) })
	return rows
}

// findQueue returns the queue in the path.
func (r *request) findQueue() (row queueRow, _ error) {
	full := r.prefix + r.name
	if err := r.call.Authorize(httpapi.QueueUser, full); err != nil {
		return row, err
	}
	err := r.find("queue", func() bool {
		row = queueRow{place{r.name, r.host, r.prefix}, r.storedQueue(full), nil}
		if row.Queue == nil {
			return false
		}
		row.replicas = row.Status.Placement
		return isListed(row.Queue) && !r.isOfOuterHost(full, row.Spec.VirtualHost)
	})
	return row, err
}

func (r *request) storedQueue(full string) (stored *control.Queue) {
	r.o.Node.ReadState(func(state *control.State) {
		if q, exists := state.Queue(full); exists {
			stored = &q
		}
	})
	return stored
}

// find returns an error unless look finds the resource in the path. Only a current registry proves that it is absent.
func (r *request) find(kind string, look func() bool) error {
	if look() {
		return nil
	}
	if err := r.catchUp(); err != nil || look() {
		return err
	}
	return notFound(kind, r.prefix+r.name)
}

func (r *request) catchUp() error {
	ctx, cancel := context.WithTimeout(r.ctx, leaderWait)
	defer cancel()
	if !r.o.Node.CatchUp(ctx) {
		return unavailable("no leader of the control group confirms that this node knows all queues and exchanges")
	}
	return nil
}

func (r *request) read(rows []queueRow, needed bool) []reading {
	queues := make([]*control.Queue, len(rows))
	for i := range rows {
		queues[i] = rows[i].Queue
	}
	return r.meter.read(r.ctx, queues, needed)
}

func notCounted(q queueRow) error {
	return unavailable("no leader of the queue %s answers, so its counts are not known; `weida status` says why",
		httpapi.Quoted(q.Metadata.Name))
}

// queues serves a list. A request with a filter is an autoscaler's, so it gets all counts or an error.
func (r *request) queues() error {
	needed := r.query.Get("name") != ""
	if needed {
		if err := r.catchUp(); err != nil {
			return err
		}
	}
	rows := r.visibleQueues()
	total := len(rows)
	rows, err := filter(r, rows, queueRow.name)
	if err != nil {
		return err
	}
	readings, left := r.read(rows, needed), 0
	for i, reading := range readings {
		if reading.deleted() {
			continue
		}
		if needed && reading.now == nil {
			return notCounted(rows[i])
		}
		rows[left], readings[left] = rows[i], reading
		left++
	}
	view := r.newQueueView()
	return writeList(r, left, total, func(i int) *queue { return view.of(rows[i], readings[i]) })
}

func (r *request) queue() error {
	row, err := r.findQueue()
	if err != nil {
		return err
	}
	switch reading := r.read([]queueRow{row}, true)[0]; {
	case reading.deleted():
		return notFound("queue", row.Metadata.Name)
	case reading.now == nil:
		return notCounted(row)
	default:
		return write(r, r.newQueueView().of(row, reading))
	}
}

func (r *request) purge() error {
	full := r.prefix + r.name
	if q := r.storedQueue(full); q != nil && httpapi.MaySee(r.who, full) && r.isOfOuterHost(full, q.Spec.VirtualHost) {
		return notFound("queue", full)
	}
	var err error
	if !r.who.May(access.Admin, full) && r.who.May(access.Consume, full) { // a consumer can discard the messages too
		err = r.topologyHost().Purge(r.name)
	} else {
		_, err = r.admin().Purge(r.ctx, full, false)
	}
	if err != nil {
		return passOn(err)
	}
	r.w.WriteHeader(http.StatusNoContent)
	return nil
}

type queue struct {
	place
	Type           string `json:"type"`
	Durable        bool   `json:"durable"`
	AutoDelete     bool   `json:"auto_delete"`
	Exclusive      bool   `json:"exclusive"`
	Arguments      table  `json:"arguments"`
	Policy         string `json:"policy,omitzero"`
	OperatorPolicy string `json:"operator_policy,omitzero"`
	// Effective has the values of policies and defaults. NServiceBus waits for a minute if it is absent.
	Effective table `json:"effective_policy_definition"`
	// DeliveryLimit is present only if a policy lifts that limit.
	DeliveryLimit string   `json:"delivery_limit,omitzero"`
	State         string   `json:"state"`
	Node          string   `json:"node,omitzero"`
	Leader        string   `json:"leader,omitzero"`
	Members       []string `json:"members,omitempty"`

	*depth
	Consumers *uint64  `json:"consumers,omitzero"`
	Traffic   *traffic `json:"message_stats,omitzero"`
}

// queueView describes one queue after the other in the same memory.
type queueView struct {
	nodes map[uint64]string // names by number
	queue queue
	load  load
}

func (r *request) newQueueView() *queueView {
	v := &queueView{nodes: make(map[uint64]string)}
	for _, n := range r.o.Node.RegistryOfName("").Nodes {
		v.nodes[n.Number()] = n.Metadata.Name
	}
	return v
}

func (v *queueView) of(row queueRow, r reading) *queue {
	spec, q := &row.Spec, &v.queue
	*q = queue{
		place: row.place, Type: spec.RabbitMQType(), Durable: spec.Durability == control.Flushed || spec.Stream,
		AutoDelete: spec.Lifetime.AutoDelete, Exclusive: spec.IsExclusive(), State: "down", Members: q.Members[:0],
		Arguments: table(rabbitspec.Arguments(q.Arguments[:0]).AppendQueue(spec, row.prefix)),
	}
	if cmp.Or(spec.DeclaredArguments, spec.Policies, spec.IgnoredArguments, spec.AcceptedArguments) != "" ||
		row.Status.Defaults != nil {
		q.showDeclared(row)
	}
	if r.now != nil {
		v.load = load{}
		v.load.add(r)
		v.load.traffic.count(r.total)
		q.State, q.Node = "running", v.nodes[r.now.Leader]
		q.depth, q.Traffic, q.Consumers = &v.load.depth, &v.load.traffic, &v.load.consumers
	}
	if q.Type != "classic" {
		q.Leader = q.Node
		for i := range row.replicas {
			if replica := &row.replicas[i]; !replica.Learner {
				q.Members = append(q.Members, cmp.Or(v.nodes[replica.Number], replica.Node))
			}
		}
	}
	return q
}

// showDeclared replaces the flags and arguments that describe the queue's spec by those of its declare.
func (q *queue) showDeclared(row queueRow) {
	declared := definitions.ReadBack(row.Queue, row.prefix)
	applied := row.Spec.PolicyRecord()
	q.Durable = declared.Durable
	q.AutoDelete = declared.AutoDelete
	q.Arguments = table(declared.Arguments.Arguments())
	q.Policy = applied.Policy
	q.OperatorPolicy = applied.OperatorPolicy
	q.Effective = table(declared.Beyond(&row.Spec, row.prefix).Arguments())
	if applied.Definition["delivery-limit"] != nil && row.Spec.Delivery.MaxAttempts == 0 {
		q.DeliveryLimit = "unlimited"
	}
}
