package rabbitapi

import (
	"context"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
)

// process is what a node that answers adds to its description. A goroutine stands for a process of Erlang.
type process struct {
	UptimeMS        int64    `json:"uptime"`
	ID              string   `json:"os_pid"`
	Processors      int      `json:"processors"`
	Runnable        uint64   `json:"run_queue"`
	Goroutines      int      `json:"proc_used"`
	GoroutineLimit  int      `json:"proc_total"`
	Descriptors     int      `json:"fd_used"`
	DescriptorLimit int      `json:"fd_total"`
	Sockets         int      `json:"sockets_used"`
	SocketLimit     int      `json:"sockets_total"` // any descriptor can be a socket
	Memory          int      `json:"mem_used"`
	MemoryLimit     int64    `json:"mem_limit"`
	MemoryAlarm     bool     `json:"mem_alarm"`
	RatesMode       string   `json:"rates_mode"`
	Plugins         []string `json:"enabled_plugins"`
	Partitions      []string `json:"partitions"` // none, because a minority decides nothing
}

// processOf returns nil for a node that does not answer.
func processOf(f *status.Facts) *process {
	p := &f.Process
	if p.ID == 0 {
		return nil
	}
	return &process{
		UptimeMS: int64(p.UptimeSeconds * 1000), ID: strconv.Itoa(p.ID), Processors: p.Processors, Runnable: p.Runnable,
		Goroutines: p.Goroutines, GoroutineLimit: math.MaxInt32, Descriptors: p.Descriptors,
		DescriptorLimit: p.DescriptorLimit, Memory: p.ResidentBytes, MemoryLimit: f.Memory.Budget,
		MemoryAlarm: f.Memory.Incoming.Full, RatesMode: "basic", Plugins: []string{"rabbitmq_management"},
		Sockets: p.Sockets, SocketLimit: p.DescriptorLimit,
	}
}

// nodeName returns the name of the node in the path. Agents make up a name such as rabbit@HOST. HOST is then a node's
// name, the host of its address, or the host at which the request has reached this node.
func (r *request) nodeName() string {
	nodes := r.o.Node.RegistryOfName("").Nodes
	exists := func(name string) bool {
		return slices.ContainsFunc(nodes, func(n control.Node) bool { return n.Metadata.Name == name })
	}
	_, host, found := strings.Cut(r.name, "@")
	switch {
	case !found || exists(r.name):
		return r.name
	case exists(host):
		return host
	}
	var matches []string
	for i := range nodes {
		if hasHost(nodes[i].Spec.Address, host) {
			matches = append(matches, nodes[i].Metadata.Name)
		}
	}
	switch {
	case len(matches) == 1:
		return matches[0]
	case hasHost(r.call.Host, host) || host == "localhost":
		return r.o.Name
	}
	return r.name
}

// hasHost reports whether a text is the host of an address, or that host's first label.
func hasHost(address, text string) bool {
	host := (&url.URL{Host: address}).Hostname()
	label, _, _ := strings.Cut(host, ".")
	return text != "" && (strings.EqualFold(host, text) || strings.EqualFold(label, text))
}

type node struct {
	Name          string `json:"name"`
	Type          string `json:"type"`
	Running       bool   `json:"running"`
	DiskFree      *int64 `json:"disk_free,omitzero"`
	DiskFreeLimit *int64 `json:"disk_free_limit,omitzero"`
	DiskFreeAlarm *bool  `json:"disk_free_alarm,omitzero"`
	Draining      bool   `json:"being_drained"`
	*process
}

func (n node) hasAlarm() bool { return n.DiskFreeAlarm != nil && *n.DiskFreeAlarm }

// askNodes returns all nodes by name.
func (r *request) askNodes() (list []node) {
	ctx, cancel := context.WithTimeout(r.ctx, surveyTimeout)
	defer cancel()
	for _, f := range r.o.Node.GroupFacts(ctx, status.ControlID) {
		n := node{Name: f.Name, Type: "disc", Running: f.Why == "", process: processOf(&f)}
		n.Draining = slices.ContainsFunc(r.o.Node.RegistryOfName("").Nodes, func(m control.Node) bool {
			return m.Number() == f.Node && m.Status.State == control.NodeDraining
		})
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
	list, name := r.askNodes(), r.nodeName()
	if i := slices.IndexFunc(list, func(n node) bool { return n.Name == name }); i >= 0 {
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
