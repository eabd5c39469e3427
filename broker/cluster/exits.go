package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/endpoint/peer"
	"weida/broker/internal/datadir"
	"weida/internal/host/slowlock"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/raftstore"
)

// A node that exits on purpose first tells its peers why, because only they can report it afterwards. A process that
// runs on an old copy of the directory gets no link, so the code of its handshake tells them. A crash leaves no time
// for that, so a node tells its peers of its diverged replicas as soon as it has any.

// exitsFile has the exits that the peers have announced, as JSON.
const exitsFile = "exits"

const (
	// announceTimeout limits the wait for a peer to record an exit.
	announceTimeout = 2 * time.Second
	// divergedAnnouncedMax limits the replicas that an exit names.
	divergedAnnouncedMax = 100
	// divergedPause precedes each look at the diverged replicas. A group's status shows a change only after its round.
	divergedPause = 250 * time.Millisecond
)

// exitNotice is the request of callExit.
type exitNotice struct {
	status.Exit
	// Complete says that the node follows the control leader. Any other node may have yet to find a diverged replica
	// again, so its notice withdraws none.
	Complete bool `json:"complete,omitempty"`
}

// noticeOf encodes an exitNotice. why is "" if the node goes on.
func (m *Manager) noticeOf(why string, diverged []status.Divergence) []byte {
	diverged = diverged[:min(len(diverged), divergedAnnouncedMax)]
	r := m.Registry.Group().Status().Replication
	notice, err := json.Marshal(exitNotice{
		Exit:     status.Exit{Disk: m.self.disk, Why: why, Diverged: diverged},
		Complete: r != nil && r.Leader.Node != 0 && r.Conflict == nil,
	})
	if err != nil {
		panic("bug: cluster: " + err.Error())
	}
	return append([]byte{callExit}, notice...)
}

// announceExit tells the linked peers why this node is about to exit, also if ctx has ended.
func (m *Manager) announceExit(ctx context.Context, why string) {
	if m.Version() < feature.ExitNotices {
		return
	}
	request := m.noticeOf(why, m.divergences())
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, id := range m.Peers.others() {
		// One peer is enough, because the status asks all.
		calls.Go(func() { _, _ = m.Peers.links.Call(ctx, id, request) })
	}
	calls.Wait()
}

func (m *Manager) divergences() []status.Divergence {
	return m.Replicas.Divergences(lists.Map(m.Registry.Copy().Queues, func(k control.Queue) *control.Queue { return &k }))
}

// announceDiverged tells each peer of this node's diverged replicas when they change, and when its link comes up.
func (m *Manager) announceDiverged(ctx context.Context) {
	type told struct {
		link    <-chan struct{}
		request string
	}
	last := make(map[raftstore.NodeID]told)
	for wait.Sleep(ctx, divergedPause) {
		changed := m.Registry.Changed() // also closed after a link came up or a replica was recorded as diverged
		known := max(m.Version(), m.Registry.DurableClusterVersion()) >= feature.ExitNotices
		failed := false
		request := m.noticeOf("", m.lastCopies())
		for _, id := range m.Peers.others() {
			now := told{m.Peers.states.down(id), string(request)}
			if !known || wait.Closed(now.link) || now == last[id] {
				continue
			}
			call, cancel := context.WithTimeout(ctx, announceTimeout)
			if _, err := m.Peers.links.Call(call, id, request); err == nil {
				last[id] = now
			} else {
				failed = true
			}
			cancel()
		}
		if failed {
			continue
		}
		select {
		case <-changed:
		case <-m.Registry.Stale(): // the control log may have diverged, and the node exits within seconds
		case <-ctx.Done():
		}
	}
}

// lastCopies lists the replicas that a majority has contradicted. It does not visit all queues.
func (m *Manager) lastCopies() []status.Divergence {
	list := m.Replicas.Divergences(m.Replicas.recordedDiverged())
	return slices.DeleteFunc(list, func(d status.Divergence) bool { return d.Against != 0 })
}

// announceStop announces the exit after a failure of the whole disk, and an orderly stop with diverged replicas.
func (m *Manager) announceStop(ctx context.Context) {
	host := m.Replicas.host
	wait.For(ctx, host.Failed())
	if err := host.Err(); err != nil {
		m.announceExit(ctx, "its storage failed: "+err.Error()+"; repair that, and start the node again")
	} else if m.DisplacedBy() == nil && len(m.lastCopies()) > 0 {
		m.announceExit(ctx, "it was stopped, and has diverged replicas")
	}
}

// peerExits has the reasons of the peers that have exited on purpose, until their links come up again. It has their
// diverged replicas until they withdraw them.
type peerExits struct {
	dir     datadir.Dir
	writing slowlock.Mutex // held while the file is written, before mu
	writes  sync.WaitGroup

	mu        sync.Mutex
	announced map[uint64]status.Exit // guarded by mu; by node
	putBack   map[uint64]bool        // guarded by mu; the nodes whose data directories had gone back in time
}

func (p *peerExits) load(dir datadir.Dir) error {
	p.dir = dir
	p.putBack = make(map[uint64]bool)
	p.announced = make(map[uint64]status.Exit)
	data, err := dir.Read(exitsFile)
	if err != nil || data == nil {
		return err
	}
	var list []status.Exit
	if json.Unmarshal(data, &list) != nil {
		if err := dir.KeepDamaged(exitsFile, data, "it said why other nodes have exited"); err != nil {
			return err
		}
		return p.store()
	}
	for _, exit := range list {
		p.announced[exit.Node] = exit
	}
	return nil
}

// record serves callExit.
func (p *peerExits) record(from raftstore.NodeID, request []byte) error {
	var notice exitNotice
	if err := json.Unmarshal(request, &notice); err != nil {
		return err
	}
	exit := notice.Exit
	exit.Node = uint64(from)
	if exit.Why != "" {
		p.dir.Log.Warn("another node exits", "node", exit.Node, "why", exit.Why)
	}
	p.mu.Lock()
	old, known := p.announced[exit.Node]
	exit.Why = cmp.Or(exit.Why, old.Why)
	for _, d := range old.Diverged {
		again := slices.ContainsFunc(exit.Diverged, func(x status.Divergence) bool { return x.Group == d.Group })
		if !again && !notice.Complete && old.Disk == exit.Disk {
			exit.Diverged = append(exit.Diverged, d)
		}
	}
	kept := p.setLocked(exit)
	p.mu.Unlock()
	if !known && !kept {
		return nil
	}
	return p.store()
}

// setLocked replaces what is known of a node. It returns false if the exit says nothing.
func (p *peerExits) setLocked(exit status.Exit) (kept bool) {
	if exit.Why == "" && len(exit.Diverged) == 0 {
		delete(p.announced, exit.Node)
		return false
	}
	p.announced[exit.Node] = exit
	return true
}

func (p *peerExits) store() error {
	p.writing.Lock()
	defer p.writing.Unlock()
	p.mu.Lock()
	data, err := json.Marshal(slices.Collect(maps.Values(p.announced)))
	p.mu.Unlock()
	if err != nil {
		return err
	}
	return p.dir.Write(exitsFile, data)
}

// note takes the event of a link. It does not block.
func (p *peerExits) note(e peer.Event) {
	node := uint64(e.Node)
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer.ShowsPutBack(e.Err) {
		p.putBack[node] = true
	} else if e.Kind == peer.Up || e.Kind == peer.Down {
		delete(p.putBack, node)
	}
	if exit := p.announced[node]; exit.Why != "" && e.Kind == peer.Up {
		exit.Why = ""
		p.setLocked(exit)
		p.writes.Go(func() { _ = p.store() }) // after a restart, the next link removes it again
	}
}

// PutBack returns the numbers of the peers that have left because their data directories had gone back in time.
func (m *Manager) PutBack() []uint64 {
	if m.Peers == nil {
		return nil
	}
	p := &m.Peers.exits
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.putBack))
}

// PeerDiverged reports whether a peer has a diverged replica of a queue.
func (m *Manager) PeerDiverged(uid uint64) bool {
	return slices.ContainsFunc(m.Exits(), func(e status.Exit) bool {
		return slices.Contains(m.Peers.others(), raftstore.NodeID(e.Node)) &&
			slices.ContainsFunc(e.Diverged, func(d status.Divergence) bool { return d.Group == uid })
	})
}

// Exits returns the peers that have exited on purpose, or have diverged replicas.
func (m *Manager) Exits() []status.Exit {
	if m.Peers == nil {
		return nil
	}
	p := &m.Peers.exits
	p.mu.Lock()
	defer p.mu.Unlock()
	list := slices.Collect(maps.Values(p.announced))
	for node := range p.putBack {
		list = append(list, status.Exit{
			Node: node, Why: "its data directory is an old copy; start it on its original directory, or replace it",
		})
	}
	return list
}
