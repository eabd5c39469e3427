package bench

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"weida/broker/api/wording"
	"weida/internal/lists"
	"weida/workload/load"
)

// Limit is what has kept a point from a higher rate.
type Limit struct {
	Kind LimitKind `json:"kind"`
	Node string    `json:"node,omitempty"`
	Text string    `json:"text"`
}

// LimitKind is the part that limits a rate.
type LimitKind string

// The kinds of limit.
const (
	None    LimitKind = "none" // an open loop has reached its rate
	Client  LimitKind = "client"
	CPU     LimitKind = "cpu"
	Shard   LimitKind = "shard"
	Disk    LimitKind = "disk"
	Network LimitKind = "network"
	Unknown LimitKind = "unknown" // the counters prove no limit
)

// use is what a measurement has used. Shares are from 0 to 1, and times are in seconds.
type use struct {
	result       load.Result
	spec         load.Spec
	client       cpuUse
	clientPaused float64   // the share of the time in which the client's process did not run
	nodes        []nodeUse // none of another broker
	silent       []string  // the nodes that gave no counters
	unknown      string    // why nodes are missing
}

// cpuUse is the processor time of one process.
type cpuUse struct {
	seconds   float64 // between the two readings
	machine   string
	cores     int     // on which it may run
	used      float64 // cores
	busy      float64 // the share of the time in which those cores ran any process
	throttled float64 // the share of the periods in which it used up its quota
}

type nodeUse struct {
	name string
	cpuUse
	slow                 string
	shards, busiestShard float64 // the shares of the time in rounds: the sum, and the highest
	flushing             float64 // the share of the time in flush rounds
	flush, commit        float64 // the mean times of a flush round, and from a proposal to its evidence
	peerTrip, clientTrip float64
	rateLimited          float64 // the share of the time in which a publish waited for a client's limit
}

const (
	// saturated is the share of the time from which a core or a shard counts as fully used.
	saturated = 0.85
	// heldBack is the share of the time from which throttling, pauses or a rate limit count.
	heldBack = 0.3
	// othersBusy is the share of fully used cores from which other programs make the run's processes wait.
	othersBusy = 0.25
	// diskBusy is the share of the time from which flushes follow each other closely.
	diskBusy = 0.7
	// latencyShare is the share of a message's latency from which flushes or round trips count.
	latencyShare = 0.25
	// longTrip is a round trip that only a slow link or fully used cores explain.
	longTrip = 0.010
	// fewInFlight is the number of messages in flight below which they hardly share flushes and packets.
	fewInFlight = 16
	// connectionCores is the CPU time from which the goroutines of one connection may be fully used.
	connectionCores = 1.5
	// idleCores is the CPU time of a process below which it mostly waits.
	idleCores = 0.3
)

// limit applies the rules in order. Quotas come first, because their counters hold on any host. The other limits of CPU
// time follow, because they also lengthen rounds, flushes and round trips.
func (u use) limit() Limit {
	if u.spec.Rate > 0 && (u.result.Rate() >= 0.95*u.spec.Rate || u.result.Max < u.result.Took/20) {
		return Limit{Kind: None, Text: "none: it keeps up with --rate"}
	}
	return cmp.Or(
		u.quota(), u.busyHost(), u.slowClient(), u.pausedNode(), u.longTrips(), u.sharedCores(), u.missingCounters(),
		u.shard(), u.fewInFlight(), u.disk(), u.connection(), u.network(),
		Limit{Kind: Unknown, Text: "unknown: no part is fully used; more messages in flight may raise the rate"},
	)
}

func limitIf(applies bool, kind LimitKind, node, format string, args ...any) Limit {
	if !applies {
		return Limit{}
	}
	return Limit{kind, node, fmt.Sprintf(format, args...)}
}

// most returns the node with the highest value.
func (u use) most(value func(nodeUse) float64) nodeUse {
	if len(u.nodes) == 0 {
		return nodeUse{}
	}
	return slices.MaxFunc(u.nodes, func(a, b nodeUse) int { return cmp.Compare(value(a), value(b)) })
}

// quota applies if a CPU quota or a client's rate limit holds the load back.
func (u use) quota() Limit {
	c, limited := u.client, u.most(func(n nodeUse) float64 { return n.rateLimited })
	n := u.most(func(n nodeUse) float64 { return n.throttled })
	return cmp.Or(
		limitIf(c.throttled >= heldBack, Client, "", "the client: it uses up its CPU quota, at %.2f cores", c.used),
		limitIf(limited.rateLimited >= heldBack, Client, "", "the client: its rate limit on %s", limited.name),
		limitIf(n.throttled >= heldBack, CPU, n.name, "the CPU of %s: it uses up its quota, at %.2f cores", n.name, n.used),
	)
}

// busyHost applies if other programs compete for the cores of a process of the run. The waits for a core then look like
// pauses, slow flushes and long round trips, so the counters cannot tell the host from a slow disk or link.
func (u use) busyHost() Limit {
	for _, n := range append([]nodeUse{{cpuUse: u.client}}, u.nodes...) {
		users, used := u.usersOf(n.cpuUse)
		if others := n.busy - ratio(used, float64(n.cores)); n.busy >= saturated && others >= othersBusy {
			programs := "other programs"
			if len(u.nodes) == 0 || u.unknown != "" {
				programs = "other programs or the broker"
			}
			return limitIf(true, Unknown, n.name, "unknown on a busy host: %s use %s of the %s of %s", programs,
				percent(others), cores(n.cores), users)
		}
	}
	return Limit{}
}

// usersOf names the processes of the run that are on the cores of one of them, and returns how many cores they use.
func (u use) usersOf(c cpuUse) (users string, used float64) {
	var names []string
	for _, n := range append(slices.Clip(u.nodes), nodeUse{name: "the client", cpuUse: u.client}) {
		if n.sharesCores(c) {
			names = append(names, n.name)
			used += n.used
		}
	}
	return wording.Join(names, "and"), used
}

// sharesCores reports whether two processes seem to run on the same cores.
func (c cpuUse) sharesCores(other cpuUse) bool {
	return c.machine == other.machine && c.cores == other.cores && math.Abs(c.busy-other.busy) < 0.1
}

func (u use) slowClient() Limit {
	c := u.client
	besideNode := slices.ContainsFunc(u.nodes, func(n nodeUse) bool { return n.sharesCores(c) })
	return cmp.Or(
		limitIf(u.clientPaused >= heldBack && !(besideNode && c.busy >= saturated), Client, "",
			"the client: it is paused for %s of the time", percent(u.clientPaused)),
		limitIf(c.busy >= saturated && (c.used >= saturated*float64(c.cores) || !besideNode),
			Client, "", "the client's CPU: %s of %s busy", percent(c.busy), cores(c.cores)),
	)
}

func (u use) pausedNode() Limit {
	n, isPaused := lists.Lookup(u.nodes, func(n nodeUse) bool { return n.slow == "pauses" })
	return limitIf(isPaused, CPU, n.name, "the CPU of %s: its process is often paused", n.name)
}

// sharedCores names the node whose cores are fully used, with the other processes of the run on them.
func (u use) sharedCores() Limit {
	n := u.most(func(n nodeUse) float64 { return n.busy })
	if n.busy < saturated {
		return Limit{}
	}
	users, _ := u.usersOf(n.cpuUse)
	return limitIf(true, CPU, n.name, "the CPU of %s: %s of %s busy", users, percent(n.busy), cores(n.cores))
}

func (u use) missingCounters() Limit {
	return limitIf(len(u.nodes) == 0 || u.unknown != "", Unknown, "", "unknown: %s",
		cmp.Or(u.unknown, "it is not the client's CPU"))
}

func (u use) shard() Limit {
	n := u.most(func(n nodeUse) float64 { return n.busiestShard })
	return limitIf(n.busiestShard >= saturated, Shard, n.name, "one shard of %s: %s busy; a queue uses one core", n.name,
		percent(n.busiestShard))
}

func (u use) fewInFlight() Limit {
	return limitIf(u.spec.Rate == 0 && u.spec.InFlight < fewInFlight, Client, "", "the client: only %d in flight",
		u.spec.InFlight)
}

// latency returns the time that a message takes. An open loop that falls behind adds its backlog, which is left out.
func (u use) latency() float64 {
	if commit := u.most(func(n nodeUse) float64 { return n.commit }).commit; u.spec.Rate > 0 && commit > 0 {
		return min(u.result.Mean.Seconds(), 2*commit)
	}
	return u.result.Mean.Seconds()
}

// disk applies if a node flushes without a pause. A message then waits for the rest of one flush, and for its own.
func (u use) disk() Limit {
	n := u.most(func(n nodeUse) float64 { return n.flushing * n.flush })
	return limitIf(n.flushing >= diskBusy && 2*n.flush >= latencyShare*u.latency(), Disk, n.name,
		"the disk of %s: it flushes %s of the time, %s each", n.name, percent(n.flushing), milliseconds(n.flush))
}

// connection applies if a process has idle cores, and uses more outside its shards than one connection's goroutines can
// get. That proves nothing, because Go does not count the time of a goroutine.
func (u use) connection() Limit {
	const text = "unknown: it may be one connection of %s, which needs %.1f cores"
	n := u.most(func(n nodeUse) float64 { return n.used - n.shards })
	return cmp.Or(
		limitIf(n.used-n.shards >= connectionCores, Unknown, n.name, text, n.name, n.used-n.shards),
		limitIf(u.client.used >= connectionCores, Unknown, "", text, "the client", u.client.used),
	)
}

// trips returns the longest round trip, and the share of a message's latency that round trips take.
func (u use) trips() (longest, share float64) {
	peer := u.most(func(n nodeUse) float64 { return n.peerTrip }).peerTrip
	client := u.most(func(n nodeUse) float64 { return n.clientTrip }).clientTrip
	return max(peer, client), ratio(peer+client, u.latency())
}

// longTrips precedes the rule for busy cores. A slow link makes batches small, and small batches keep the cores busy.
// Waits for a core also lengthen round trips, so the two together prove neither.
func (u use) longTrips() Limit {
	longest, share := u.trips()
	if longest < longTrip || share < latencyShare {
		return Limit{}
	}
	if cpu := u.sharedCores(); cpu.Kind != "" {
		return limitIf(true, Unknown, cpu.Node, "unknown: a slow network, with round trips of %s, or %s",
			milliseconds(longest), cpu.Text)
	}
	return u.network()
}

// network applies if round trips are long, or half of the latency. A link with little bandwidth may keep them short,
// because the data waits at its sender. It then leaves all processes and disks idle.
func (u use) network() Limit {
	peer := u.most(func(n nodeUse) float64 { return n.peerTrip })
	client := u.most(func(n nodeUse) float64 { return n.clientTrip })
	commit := u.most(func(n nodeUse) float64 { return n.commit }).commit
	used := max(u.client.used, u.most(func(n nodeUse) float64 { return n.used }).used)
	flush := u.most(func(n nodeUse) float64 { return n.flush }).flush
	idle := used < idleCores && 2*flush < latencyShare*u.latency()
	longest, share := u.trips()
	applies := idle || longest >= longTrip || share >= 2*latencyShare
	rate := u.result.Rate() * float64(u.spec.Bytes) / 1e6
	delaysClient := client.clientTrip >= longTrip || commit < u.result.Mean.Seconds()/2
	if len(u.nodes) == 1 || (delaysClient && peer.peerTrip < client.clientTrip) {
		return limitIf(applies, Network, "", "the network to the nodes: round trips of %s, %.1f MB/s",
			milliseconds(client.clientTrip), rate)
	}
	return limitIf(applies, Network, peer.name, "the network between the nodes: round trips of %s at %s, %.1f MB/s",
		milliseconds(peer.peerTrip), peer.name, rate)
}

// cost returns the CPU time of a message, or nil without the nodes' counters.
func (u use) cost() *Cost {
	if len(u.nodes) == 0 || u.unknown != "" {
		return nil
	}
	micros := func(cores float64) float64 { return cores / u.result.Rate() * 1e6 }
	busiest := u.most(func(n nodeUse) float64 { return n.used })
	shards := min(busiest.shards, busiest.used) // a round includes waits for a core
	return &Cost{Node: micros(busiest.used), Shards: micros(shards), Client: micros(u.client.used)}
}

func percent(share float64) string { return fmt.Sprintf("%.0f %%", 100*min(share, 1)) }

func cores(n int) string { return wording.Amount(uint64(n), "core") }

func milliseconds(seconds float64) string { return fmt.Sprintf("%.1f ms", 1000*seconds) }
