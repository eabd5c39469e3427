package rabbitapi

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"weida/broker/internal/httpapi"
	"weida/internal/admin/status"
	"weida/internal/cluster/feature"
)

// imitatedVersion is the release of RabbitMQ whose API this is.
const imitatedVersion = "4.2.0"

type overview struct {
	Product           string     `json:"product_name"`
	ProductVersion    string     `json:"product_version"`
	RabbitMQVersion   string     `json:"rabbitmq_version"`
	ManagementVersion string     `json:"management_version"`
	Cluster           string     `json:"cluster_name"`
	Node              string     `json:"node"`
	RatesMode         string     `json:"rates_mode"`
	DisableStats      bool       `json:"disable_stats"`
	Listeners         []Listener `json:"listeners"`
	Depth             *depth     `json:"queue_totals,omitzero"`
	Traffic           *traffic   `json:"message_stats,omitzero"`
	Totals            struct {
		Queues      int     `json:"queues"`
		Exchanges   int     `json:"exchanges"`
		Consumers   *uint64 `json:"consumers,omitzero"`
		Connections *int    `json:"connections,omitzero"`
		Channels    *int    `json:"channels,omitzero"`
	} `json:"object_totals"`
}

// overview adds up what the caller may see.
func (r *request) overview() error {
	o := overview{
		Product: "weida", ProductVersion: r.o.Version, RabbitMQVersion: imitatedVersion,
		ManagementVersion: imitatedVersion, Cluster: r.cluster(), Node: r.o.Name, RatesMode: "basic",
	}
	if r.who.SeesStatus() {
		o.Listeners = r.o.Listeners()
	}
	queues := r.visibleQueues()
	o.Totals.Queues, o.Totals.Exchanges = len(queues), len(r.visibleExchanges())
	var l load
	for _, reading := range r.read(queues, false) {
		l.add(reading)
	}
	if !l.partial {
		o.Depth, o.Traffic, o.Totals.Consumers = &l.depth, &l.traffic, &l.consumers
	}
	connections, complete, err := r.visibleConnections()
	if err != nil {
		return err
	}
	if complete {
		o.Totals.Connections, o.Totals.Channels = new(len(connections)), new(0)
		for i := range connections {
			*o.Totals.Channels += connections[i].Channels
		}
	}
	return write(r, &o)
}

// cluster returns the cluster's id. A node without seeds has none.
func (r *request) cluster() string { return cmp.Or(r.o.ClusterID(), r.o.Name) }

func (r *request) clusterName() error {
	return write(r, &struct {
		Name string `json:"name"`
	}{r.cluster()})
}

// featureFlags lists those of RabbitMQ's flags that tell a client which types of queue it may declare.
func (r *request) featureFlags() error {
	type flag struct {
		Name      string `json:"name"`
		State     string `json:"state"`
		Stability string `json:"stability"`
	}
	streams := "enabled"
	if r.o.Node.Registry().ClusterVersion < feature.History {
		streams = "disabled"
	}
	flags := []flag{{"quorum_queue", "enabled", "required"}, {"stream_queue", streams, "required"}}
	return writeItems(r, flags, func(f flag) string { return f.Name })
}

func (r *request) whoami() error {
	tag := "management"
	if r.who.IsAdmin() {
		tag = "administrator"
	} else if r.who.SeesStatus() {
		tag = "monitoring"
	}
	name, _, _ := r.call.BasicAuth()
	return write(r, &struct {
		Name string   `json:"name"`
		Tags []string `json:"tags"`
	}{name, []string{tag}})
}

type node struct {
	Name          string `json:"name"`
	Type          string `json:"type"`
	Running       bool   `json:"running"`
	DiskFree      *int64 `json:"disk_free,omitzero"`
	DiskFreeLimit *int64 `json:"disk_free_limit,omitzero"`
	DiskFreeAlarm *bool  `json:"disk_free_alarm,omitzero"`
}

func (n node) hasAlarm() bool { return n.DiskFreeAlarm != nil && *n.DiskFreeAlarm }

// askNodes returns all nodes by name.
func (r *request) askNodes() (list []node) {
	ctx, cancel := context.WithTimeout(r.ctx, surveyTimeout)
	defer cancel()
	for _, f := range r.o.Node.GroupFacts(ctx, status.ControlID) {
		n := node{Name: f.Name, Type: "disc", Running: f.Why == ""}
		if d := f.Disk; d != nil {
			n.DiskFreeAlarm = new(status.IsFull(d))
			if d.TotalBytes > 0 {
				n.DiskFree, n.DiskFreeLimit = &d.FreeBytes, &d.ReserveBytes
			}
		}
		list = append(list, n)
	}
	slices.SortFunc(list, func(a, b node) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func (r *request) nodes() error {
	if err := r.call.Authorize(httpapi.ClusterViewer, ""); err != nil {
		return err
	}
	return writeItems(r, r.askNodes(), func(n node) string { return n.Name })
}

// findNode returns the node in the path.
func (r *request) findNode() (*node, error) {
	if err := r.call.Authorize(httpapi.ClusterViewer, ""); err != nil {
		return nil, err
	}
	list := r.askNodes()
	if i := slices.IndexFunc(list, func(n node) bool { return n.Name == r.name }); i >= 0 {
		return &list[i], nil
	}
	return nil, notFound("node", r.name)
}

func (r *request) node() error {
	n, err := r.findNode()
	if err != nil {
		return err
	}
	return write(r, n)
}

// nodeMemory has no fields, because all are about Erlang. Telegraf drops a node's figures if the route fails.
func (r *request) nodeMemory() error {
	if _, err := r.findNode(); err != nil {
		return err
	}
	return write(r, &struct{}{})
}
