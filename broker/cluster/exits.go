package cluster

import (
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
// runs on an old copy of the directory gets no link, so the code of its handshake tells them.

// exitsFile has the exits that the peers have announced, as JSON.
const exitsFile = "exits"

const (
	// announceTimeout limits the wait for a peer to record an exit.
	announceTimeout = 2 * time.Second
	// divergedAnnouncedMax limits the replicas that an exit names.
	divergedAnnouncedMax = 100
)

// announceExit tells the linked peers why this node is about to exit, also if ctx has ended.
func (m *Manager) announceExit(ctx context.Context, why string) {
	if m.Version() < feature.ExitNotices {
		return
	}
	diverged := m.divergences()
	request, err := json.Marshal(status.Exit{
		Disk: m.self.disk, Why: why, Diverged: diverged[:min(len(diverged), divergedAnnouncedMax)],
	})
	if err != nil {
		panic("bug: cluster: " + err.Error())
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, id := range m.Peers.others() {
		// One peer is enough, because the status asks all.
		calls.Go(func() { _, _ = m.Peers.links.Call(ctx, id, append([]byte{callExit}, request...)) })
	}
	calls.Wait()
}

func (m *Manager) divergences() []status.Divergence {
	return m.Replicas.Divergences(lists.Map(m.Registry.Copy().Queues, func(k control.Queue) *control.Queue { return &k }))
}

// announceStop announces the exit after a failure of the whole disk, and an orderly stop with diverged replicas.
func (m *Manager) announceStop(ctx context.Context) {
	host := m.Replicas.host
	wait.For(ctx, host.Failed())
	if err := host.Err(); err != nil {
		m.announceExit(ctx, "its storage failed: "+err.Error()+"; repair that, and start the node again")
	} else if m.DisplacedBy() == nil && m.Replicas.diverged.any() && len(m.divergences()) > 0 {
		m.announceExit(ctx, "it was stopped, and has diverged replicas")
	}
}

// peerExits has the peers that have exited on purpose, until their links come up again.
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
	var exit status.Exit
	if err := json.Unmarshal(request, &exit); err != nil {
		return err
	}
	exit.Node = uint64(from)
	p.dir.Log.Warn("another node exits", "node", exit.Node, "why", exit.Why)
	p.mu.Lock()
	p.announced[exit.Node] = exit
	p.mu.Unlock()
	return p.store()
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
	if _, announced := p.announced[node]; announced && e.Kind == peer.Up {
		delete(p.announced, node)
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

// Exits returns the peers that have exited on purpose.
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
