package admin

import (
	"cmp"
	"context"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/raftstore"
)

// Connectors implements Node.
func (o *Operations) Connectors() []status.ConnectorActivity { return o.cluster.Connectors() }

// Live implements Node.
func (o *Operations) Live(uid uint64) (status.Live, bool) {
	if k, exists := o.registry.QueueOf(uid); exists {
		return o.liveOfQueue(&k)
	}
	return status.Live{}, false
}

func (o *Operations) liveOfQueue(k *control.Queue) (status.Live, bool) {
	if !k.HasGroup() {
		return o.pooledLive(k, true)
	}
	q, summary := o.cluster.ReplicaOf(k)
	if q != nil {
		raft := q.Group().Status()
		summary = o.closedSince(&raft)
		if summary == nil {
			return o.leaderLive(q, &raft)
		}
	}
	return o.dormantLive(summary)
}

// closedSince returns the summary of a replica that was found open, but had been closed when its status was read.
func (o *Operations) closedSince(raft *raftstore.Status) *dormant.Summary {
	if raft.ReadOnly == nil {
		return nil
	}
	return o.cluster.Dormant(uint64(raft.Group))
}

// leaderLive returns false unless an open replica leads.
func (o *Operations) leaderLive(q *engine.Queue, raft *raftstore.Status) (status.Live, bool) {
	if raft.Role != raftstore.Owner && raft.Role != raftstore.LeaderRole {
		return status.Live{}, false
	}
	live := o.LiveOf(q, raft)
	o.addNotices(&live, q)
	return live, true
}

// LiveOf returns the state of an open replica, without its notices.
func (o *Operations) LiveOf(q *engine.Queue, raft *raftstore.Status) status.Live {
	live, isPool := o.cluster.Queues.HeldIn(q)
	if !isPool {
		live = cluster.CountsOf(q)
	}
	o.addGroupState(&live, raft)
	now := q.Time()
	q.Read(func(s *queue.State) {
		live.StalledSeconds = o.activity.Stalled(uint64(q.ID()), activityCounts(s.Counts())).Seconds()
		live.Pause = pauseOf(s, now)
	})
	live.DeadLetterTrouble, live.History = q.MoveTrouble(), o.historyOf(q)
	return live
}

// addGroupState adds what the group of a queue knows.
func (o *Operations) addGroupState(live *status.Live, raft *raftstore.Status) {
	live.Leader = o.c.Name
	live.Term = uint64(raft.Marks.Term)
	live.DiskBytes = uint64(raft.Store.PhysicalBytes)
	if raft.ReadOnly != nil {
		live.Trouble = raft.ReadOnly.Error()
	}
}

// allGroups is no group's id. It selects every group.
const allGroups = 0

// Local implements Node.
func (o *Operations) Local() status.Facts { return o.briefFacts(o.replicas()) }

func (o *Operations) briefFacts(list replicaList) status.Facts {
	f := o.listedFacts(list)
	f.Dormant = list.dormant.Replicas()
	return f
}

// listedFacts reports on the queues of a list that are not dormant.
func (o *Operations) listedFacts(list replicaList) status.Facts {
	f := o.factsAbout(allGroups, list.singles)
	f.Pooled = o.pooledFacts(list, !list.isPart)
	return f
}

// LocalInFull implements Node.
func (o *Operations) LocalInFull() status.Facts { return o.facts(allGroups) }

// facts reports in full on the control group, and on one other group or allGroups. For the uid of a pooled queue, it
// reports on that queue and its pool.
func (o *Operations) facts(group uint64) status.Facts {
	f := o.factsAbout(group, o.queuesOf(group))
	if group == allGroups {
		f.Pooled = o.pooledFacts(o.replicas(), true)
	} else if k, exists := o.registry.QueueOf(group); exists && !k.HasGroup() {
		f.Pooled = o.pooledFacts(replicaList{pooled: []*control.Queue{&k}, noticed: map[uint64]bool{group: true}}, false)
	}
	return f
}

// factsAbout is facts with the queues that it covers.
func (o *Operations) factsAbout(group uint64, records []*control.Queue) status.Facts {
	disk := o.disk()
	f := status.Facts{
		Node: o.members.Number(), Name: o.c.Name, At: o.cluster.Clocks.Own().UnixMilli(), Disk: &disk,
		MaxClusterVersion: o.c.MaxVersion, HoldVersion: o.c.HoldVersion,
		ClockOffsetMS: o.cluster.Clocks.Offset().Milliseconds(),
		Groups:        []status.Group{status.GroupOf(o.registry.Group().Status(), "", raftstore.TickEvery)},
	}
	f.Latency, f.Kafka, f.Unopened = o.c.Latency.Histograms(), o.Ports.Kafka.Load(), o.cluster.Closed.Unopened()
	f.FixedAt = o.cluster.FixedTime()
	f.Exits = o.cluster.Exits()
	f.Unchecked = o.cluster.Closed.Unchecked()
	f.Slow = string(o.cluster.Slow.Sign())
	f.Tunnels = o.cluster.Peers.Tunnels()
	if o.cluster.DormantSet.Len() > 0 {
		f.Reached = o.members.Reached()
	}
	for _, k := range records {
		if q, s := o.cluster.ReplicaOf(k); q != nil {
			f.Groups = append(f.Groups, o.GroupOf(q))
			if group != allGroups {
				f.Opened = uint64(q.Group().Status().Opened)
			}
		} else if s != nil {
			f.Groups = append(f.Groups, o.dormantGroup(s))
		}
	}
	f.Diverged, f.Failures = o.cluster.Replicas.Divergences(records), o.registry.Failures()
	if group == allGroups {
		f.Connectors, f.Certificate = o.Connectors(), o.c.Certificate(o.Address())
		f.Issuers = o.c.IssuerKeys()
		f.Overruns = o.Ports.AMQP.Load().Overruns()
		for _, gap := range o.c.Router.RouteGaps() {
			f.RouteGaps = append(f.RouteGaps, status.RouteGap(gap))
		}
	}
	if group == allGroups || group == status.ControlID {
		f.Memory, f.Build, f.Process = o.memoryState(), o.c.Build, o.process()
	}
	if group == status.ControlID {
		f.Usage = o.usage()
	} else if group != allGroups {
		f.Start = o.c.Start
		f.PutBack = o.cluster.PutBack()
	}
	if group == status.ControlID && f.Process.ID != 0 {
		f.Process.Sockets = countSockets()
	}
	return f
}

// GroupOf reports on an open replica.
func (o *Operations) GroupOf(q *engine.Queue) status.Group {
	raft, counts := q.Group().Status(), q.Counts()
	if s := o.closedSince(&raft); s != nil {
		return o.dormantGroup(s)
	}
	g := status.GroupOf(raft, q.Name(), raftstore.TickEvery)
	g.Tail = &status.Tail{Term: uint64(raft.LastTerm), Messages: counts.Present(), NextOffset: counts.In}
	if held, isPool := o.cluster.Queues.HeldIn(q); isPool {
		g.Tail.Messages = held.Present()
	}
	if ref := raft.Damage.Shared; ref != (raftstore.BodyRef{}) {
		if holder, offset := o.cluster.Queues.HolderOf(q, ref); holder != nil {
			g.Damage.Offset = &offset
			g.Damage.Queue = holder.Name()
		}
	}
	if live, ok := o.leaderLive(q, &raft); ok {
		g.Live = &live
		terms := lists.Map(q.TermStarts(), func(t engine.TermStart) status.TermStart { return status.TermStart(t) })
		if g.Replication != nil && len(terms) > 0 {
			g.TermStarts = &terms
		}
	}
	return g
}

// queuesOf returns the records of the queues that a group id selects.
func (o *Operations) queuesOf(group uint64) (records []*control.Queue) {
	if group == allGroups {
		all := o.registry.Copy().Queues
		for i := range all {
			if all[i].HasGroup() {
				records = append(records, &all[i])
			}
		}
		return records
	}
	var k control.Queue
	var ok bool
	o.registry.Read(func(s *control.State) { k, ok = s.GroupOf(group) })
	if !ok {
		return nil
	}
	if o.cluster.Dormant(k.Metadata.UID) == nil {
		o.cluster.Hasten(k.Metadata.UID)
	}
	return []*control.Queue{&k}
}

// Others implements Node.
func (o *Operations) Others(ctx context.Context) []status.Facts {
	return o.othersBriefly(ctx, o.c.Closer.Parts(), nil)
}

// QueueFacts implements Node.
func (o *Operations) QueueFacts(ctx context.Context, uids []uint64) []status.Facts {
	own := o.replicas().only(uids)
	return append([]status.Facts{o.briefFacts(own)}, o.othersBriefly(ctx, own.dormant, uids)...)
}

// othersBriefly asks about some queues, or all if uids is empty. own has this node's dormant replicas of them.
func (o *Operations) othersBriefly(ctx context.Context, own dormant.Parts, uids []uint64) []status.Facts {
	request := briefRequest{own.Digests(), uids}
	return o.askForFacts(ctx, func(node uint64) (*status.Facts, error) {
		reply, err := readBriefFacts.On(ctx, o.members, node, request)
		if f := reply.Facts; f != nil {
			ahead := cmp.Or(f.FixedAt, f.At) - o.cluster.FixedTime() // each node has fixed its time at its own start
			for i := range reply.Dormant.Others {
				reply.Dormant.Others[i].At -= ahead
			}
			f.Dormant = own.Resolve(reply.Dormant)
		}
		return reply.Facts, err
	})
}

type briefRequest struct {
	Digests []uint64 `json:"digests"` // of the asking node's dormant replicas
	UIDs    []uint64 `json:"uids"`    // of the queues; empty for all
}

// briefReply has facts without the dormant replicas that the asking node has too.
type briefReply struct {
	Facts   *status.Facts `json:"facts"`
	Dormant dormant.Reply `json:"dormant"`
}

var readBriefFacts = nodecall.Declare(&calls, "briefFacts",
	func(o *Operations, _ context.Context, r briefRequest) (briefReply, error) {
		list := o.replicas()
		if len(r.UIDs) > 0 {
			list = list.only(r.UIDs)
		}
		return briefReply{new(o.listedFacts(list)), list.dormant.Reply(r.Digests, o.c.Closer.Links())}, nil
	})

// GroupFacts implements Node.
func (o *Operations) GroupFacts(ctx context.Context, group uint64) []status.Facts {
	return append([]status.Facts{o.facts(group)}, o.otherFacts(ctx, group)...)
}

// readFacts asks for the facts about one group, or about allGroups.
var readFacts = nodecall.DeclareForGroup(&calls, "groups",
	func(o *Operations, _ context.Context, group uint64, _ nodecall.None) (*status.Facts, error) {
		return new(o.facts(group)), nil
	})

func (o *Operations) otherFacts(ctx context.Context, group uint64) []status.Facts {
	return o.askForFacts(ctx, func(node uint64) (*status.Facts, error) {
		return readFacts.ForGroup(ctx, o.members, node, group, nodecall.None{})
	})
}

func (o *Operations) askForFacts(ctx context.Context, ask func(node uint64) (*status.Facts, error)) []status.Facts {
	return nodecall.AskAll(o.members.Others(), func(node *control.Node) (f status.Facts) {
		o.awaitFirstLink(ctx, raftstore.NodeID(node.Number()))
		facts, err := ask(node.Number())
		if peers := o.cluster.Peers; err != nil && peers != nil {
			err = cmp.Or(peers.Links().Outdated(raftstore.NodeID(node.Number())), err)
			f.LastHeld = o.cluster.LastHeld(node)
		}
		switch {
		case err != nil:
			f.Why = err.Error()
		case facts == nil:
			f.Why = "its reply was empty"
		default:
			f = *facts
		}
		f.Node, f.Name = node.Number(), node.Metadata.Name
		return f
	})
}

const (
	// linkWait is how long after its start a node expects its links. A peer that is down delays the others by a second.
	linkWait = 1500 * time.Millisecond
	linkPoll = 10 * time.Millisecond
)

// awaitFirstLink keeps a node that has just started from reporting a peer as away before it has tried to reach it.
func (o *Operations) awaitFirstLink(ctx context.Context, node raftstore.NodeID) {
	for o.cluster.Peers != nil && !o.cluster.Peers.Links().Reachable(node) {
		if due := o.linksDue.Load(); due != nil && time.Now().After(*due) || !wait.Sleep(ctx, linkPoll) {
			return
		}
	}
}

// historyOf returns nil if the queue keeps no history.
func (o *Operations) historyOf(q *engine.Queue) *status.History {
	if !q.KeepsHistory() {
		return nil
	}
	info, _, refused := q.History()
	if refused != nil { // the spec has not reached the queue's log yet
		return nil
	}
	h := status.HistoryWith(info, describeReaders(q.ReaderLags(false), info), o.cluster.Clocks.Own())
	h.MissedRecently = q.MissedRecently()
	return h
}
