package cluster

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/raftstore"
)

// awayMax is how long another node may be without a link before that is a warning. A restart takes less.
const awayMax = time.Minute

// nodeLog logs what happens to the other nodes, with their names. It takes no other lock than its own.
type nodeLog struct {
	log *slog.Logger

	mu sync.Mutex
	// guarded by mu
	names  map[raftstore.NodeID]string
	away   map[raftstore.NodeID]*time.Timer
	closed bool
}

// setMembers records the names. With announce, it logs the nodes that were added or removed since the last call.
func (l *nodeLog) setMembers(nodes []control.Node, announce bool) {
	names := make(map[raftstore.NodeID]string, len(nodes))
	for i := range nodes {
		names[raftstore.NodeID(nodes[i].Number())] = nodes[i].Metadata.Name
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, name := range names {
		if announce && l.names[id] == "" {
			l.log.Info("node added to the cluster", "node", uint64(id), "name", name)
		}
	}
	for id, name := range l.names {
		if announce && names[id] == "" {
			l.log.Info("node removed from the cluster", "node", uint64(id), "name", name)
		}
	}
	l.names = names
}

func (l *nodeLog) name(id raftstore.NodeID) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.names[id]
}

// link logs an event of a link. An orderly stop is no warning, and neither is a node that has yet to start.
func (l *nodeLog) link(e peer.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	log := l.log.With("node", uint64(e.Node), "name", l.names[e.Node])
	ended, _ := errors.AsType[*peer.EndedError](e.Err)
	switch {
	case e.Kind == peer.Up:
		if e.Via == 0 {
			log.Info("link up")
		} else {
			log.Warn("link up through another node; check that UDP reaches the node directly", "via", l.names[e.Via])
		}
		if t := l.away[e.Node]; t != nil {
			t.Stop()
			delete(l.away, e.Node)
		}
		return
	case l.closed:
		return
	case e.Kind == peer.Down && ended != nil && ended.Why == peer.Stopping:
		log.Info("link down", "why", "the node has stopped")
	case e.Kind == peer.Unreachable, l.names[e.Node] == "" && e.Node != 0:
		log.Info("link "+e.Kind.String(), WithErr(e.Err)...)
	default:
		log.Warn("link "+e.Kind.String(), WithErr(e.Err)...)
	}
	if l.away[e.Node] == nil && e.Node != 0 {
		l.away[e.Node] = time.AfterFunc(awayMax, func() {
			if l.name(e.Node) != "" {
				log.Warn("the node has been unreachable for a minute; check that it runs, and that UDP reaches it")
			}
		})
	}
}

// close ends the logging of links that go down, because this node is about to close them.
func (l *nodeLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, t := range l.away {
		t.Stop()
	}
}
