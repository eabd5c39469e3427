package rabbitapi

import "cmp"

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
		for _, sum := range r.passedByHost() {
			l.traffic.count(sum)
		}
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
		Name        string `json:"name"`
		State       string `json:"state"`
		Stability   string `json:"stability"`
		Description string `json:"desc"`
		Docs        string `json:"doc_url"`
		Provider    string `json:"provided_by"`
	}
	flags := []flag{
		{"quorum_queue", "enabled", "required", "Queues of the type quorum", "", "rabbit"},
		{"stream_queue", "enabled", "required", "Queues of the type stream", "", "rabbit"},
	}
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
