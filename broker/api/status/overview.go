package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
)

// Overview is the answer of GET /v1/overview: the cluster's health, and one page of its queues. Its size does not
// depend on the number of queues.
type Overview struct {
	// AgeSeconds is the age of the sample that the answer is made from. A sample is used for RefreshSeconds.
	AgeSeconds     float64 `json:"ageSeconds"`
	RefreshSeconds float64 `json:"refreshSeconds"`

	Healthy      bool                `json:"healthy"`
	Counts       map[GroupHealth]int `json:"counts"`   // of groups
	Problems     []OverviewProblem   `json:"problems"` // the first 20
	ProblemCount int                 `json:"problemCount"`
	Nodes        []Member            `json:"nodes"`
	Counters     Counters            `json:"counters"` // of the answering node

	QueueCount int  `json:"queueCount"`
	Totals     Load `json:"totals"` // of the queues whose leaders answered
	// Uncounted is the number of queues whose leaders did not answer. Unless it is 0, the true totals are unknown.
	Uncounted int        `json:"uncounted,omitempty"`
	Matched   int        `json:"matched"` // queues that the search finds
	Offset    int        `json:"offset"`  // of the first of Queues among those
	Queues    []QueueRow `json:"queues"`
	// VirtualHosts are those of all the queues, in order. It has the first 500.
	VirtualHosts []string `json:"virtualHosts,omitempty"`
}

const virtualHostsMax = 500

// virtualHostOf returns the part of a queue's name before its first slash, or "/".
func virtualHostOf(queue string) string {
	if host, _, found := strings.Cut(queue, "/"); found && host != "" {
		return host
	}
	return "/"
}

// OverviewProblem is something in the cluster that needs attention.
type OverviewProblem struct {
	Object string `json:"object"` // node/NAME, queue/NAME, pool/NAME, connector/NAME or control
	State  string `json:"state"`
	Why    string `json:"why"`
	Remedy string `json:"remedy"` // may be ""
}

// QueueRow is the summary of one queue.
type QueueRow struct {
	Name     string      `json:"name"`
	Health   GroupHealth `json:"health"`
	Leader   string      `json:"leader"`
	Replicas int         `json:"replicas"`
	Load     *Load       `json:"load"` // nil: its leader did not answer
	// DeadLetterTrouble says why its dead messages cannot be moved.
	DeadLetterTrouble string `json:"deadLetterTrouble,omitempty"`
	// DataLossEvents counts the data-loss events that are not acknowledged.
	DataLossEvents uint64 `json:"dataLossEvents,omitempty"`
	Stream         bool   `json:"stream,omitempty"`
	Pool           string `json:"pool,omitempty"`
	Paused         bool   `json:"paused,omitempty"`
	// StalledSeconds is as in Live.
	StalledSeconds float64 `json:"stalledSeconds,omitempty"`
	// Notices is as in Live.
	Notices *[]Notice `json:"notices,omitempty"`
}

// sampledRow is a row in a sample.
type sampledRow struct {
	QueueRow
	judgedAs uint64 // its uid, that of its pool, or that of the first dormant queue that is like it
	folded   string // the name in lower case
	problems []OverviewProblem
}

// Load is what a queue holds, and how fast messages pass through it.
type Load struct {
	Depth            uint64  `json:"depth"` // all present messages
	Unsettled        uint64  `json:"unsettled"`
	Consumers        int     `json:"consumers"`
	OldestAgeSeconds float64 `json:"oldestAgeSeconds"`
	Rates            *Rates  `json:"rates"` // nil: there is no earlier sample
	// Bytes is the size of the present messages, or that of the history if it is larger.
	Bytes uint64 `json:"bytes"`
}

// Rates are messages per second between two samples. Out counts every way in which a message leaves.
type Rates struct {
	In  float64 `json:"in"`
	Out float64 `json:"out"`
}

// rowKeys give the number by which a column sorts. An unknown value is -1.
var rowKeys = map[string]func(*QueueRow) float64{
	"name":      func(*QueueRow) float64 { return 0 },
	"health":    func(r *QueueRow) float64 { return float64(slices.Index(healths, r.Health)) },
	"depth":     loadKey(func(l *Load) float64 { return float64(l.Depth) }),
	"unsettled": loadKey(func(l *Load) float64 { return float64(l.Unsettled) }),
	"size":      loadKey(func(l *Load) float64 { return float64(l.Bytes) }),
	"consumers": loadKey(func(l *Load) float64 { return float64(l.Consumers) }),
	"oldest":    loadKey(func(l *Load) float64 { return l.OldestAgeSeconds }),
	"in":        rateKey(func(r *Rates) float64 { return r.In }),
	"out":       rateKey(func(r *Rates) float64 { return r.Out }),
}

func loadKey(key func(*Load) float64) func(*QueueRow) float64 {
	return func(r *QueueRow) float64 {
		if r.Load == nil {
			return -1
		}
		return key(r.Load)
	}
}

func rateKey(key func(*Rates) float64) func(*QueueRow) float64 {
	return loadKey(func(l *Load) float64 {
		if l.Rates == nil {
			return -1
		}
		return key(l.Rates)
	})
}

// SortKeys returns the columns by which an overview can be sorted.
func SortKeys() []string { return slices.Sorted(maps.Keys(rowKeys)) }

// RowQuery selects a page of an overview's queues.
type RowQuery struct {
	Search        string // in lower case
	VirtualHost   string // "" for all
	Sort          string // one of SortKeys
	Reverse       bool
	Offset, Limit int
	// Only, unless it is nil, limits the whole overview to the queues that it accepts. Nodes and counters are left out.
	Only func(queue string) bool
}

// fill sets the page of an overview. The rows are sorted by name, and equal keys keep that order.
func (q RowQuery) fill(o *Overview, rows []sampledRow) {
	type entry struct {
		key float64
		row int
	}
	var found []entry
	key, hosts := rowKeys[q.Sort], make(map[string]bool)
	for i := range rows {
		host := virtualHostOf(rows[i].Name)
		hosts[host] = true
		if !strings.Contains(rows[i].folded, q.Search) || (q.VirtualHost != "" && host != q.VirtualHost) {
			continue
		}
		e := entry{key(&rows[i].QueueRow), i}
		if q.Reverse {
			e.key = -e.key
		}
		found = append(found, e)
	}
	if q.Sort == "name" && q.Reverse {
		slices.Reverse(found)
	} else {
		slices.SortFunc(found, func(a, b entry) int { return cmp.Or(cmp.Compare(a.key, b.key), a.row-b.row) })
	}
	o.VirtualHosts = slices.Sorted(maps.Keys(hosts))[:min(len(hosts), virtualHostsMax)]
	o.Matched, o.Offset, o.Queues = len(found), q.Offset, []QueueRow{}
	if o.Offset >= len(found) {
		o.Offset = max(len(found)-1, 0) / q.Limit * q.Limit
	}
	for _, e := range found[o.Offset:min(o.Offset+q.Limit, len(found))] {
		o.Queues = append(o.Queues, rows[e.row].QueueRow)
	}
}

// QueueOverview is the answer of GET /v1/overview/queues/NAME. Its cost does not depend on the number of queues.
type QueueOverview struct {
	Queue    Queue        `json:"queue"`
	Group    GroupState   `json:"group"`
	Replicas []ReplicaRow `json:"replicas"`
}

// ReplicaRow is the state of one replica of a queue.
type ReplicaRow struct {
	Node    string `json:"node"`
	Number  uint64 `json:"number"`  // of the node
	Reached bool   `json:"reached"` // the node answered
	Role    string `json:"role"`    // as the replica sees it; "" if its node does not report it
	InSync  bool   `json:"inSync"`  // it keeps up with the leader
	Flushed uint64 `json:"flushed"` // log index
	Applied uint64 `json:"applied"`
	Trouble string `json:"trouble"` // why it is lost or takes no proposals, or ""
	// Recovering says that it may have lost unflushed entries, and neither votes nor counts yet.
	Recovering bool `json:"recovering,omitempty"`
}

// OverviewOfQueue describes the only queue in the registry of c. live is as for NewPresenter.
func OverviewOfQueue(c *Cluster, live func(uid uint64) (Live, bool)) QueueOverview {
	q, group := c.onlyQueue()
	p := NewPresenter(live).WithCluster(c)
	v := p.cluster.viewOfUID(group.Metadata.UID)
	o := QueueOverview{Queue: *p.Queue(q), Group: c.fullState(v), Replicas: []ReplicaRow{}}
	for _, r := range group.Status.Placement {
		o.Replicas = append(o.Replicas, c.replicaRow(v, r))
	}
	return o
}

func (c *Cluster) replicaRow(v *view, p control.Replica) ReplicaRow {
	row := ReplicaRow{Node: c.nameOfKey(p.Node), Number: p.Number, Trouble: p.Lost}
	if n := c.nodeNamed(p.Node); n != nil {
		row.Number = n.Number()
	}
	if row.Reached = c.answers(row.Number); !row.Reached || p.Lost != "" {
		return row
	}
	g := v.on(row.Number)
	if g == nil {
		return row
	}
	row.Role, row.Flushed, row.Applied, row.Trouble = string(g.Role), g.Flushed, g.Applied, g.Trouble
	row.InSync, row.Recovering = g == v.leader, g.recovering()
	if v.leader != nil && v.leader.Replication != nil {
		row.InSync = slices.ContainsFunc(v.leader.Replication.Followers, func(f Follower) bool {
			return f.Node == row.Number && c.inStep(v, f)
		})
	}
	return row
}
