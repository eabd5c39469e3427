package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"weida/internal/host/wait"
	"weida/raftstore"
)

const (
	// versionWait is how long requests wait for a cluster version that no linked node holds back.
	versionWait = 5 * time.Second
	// versionWaitEvery is the time between two such waits. A node that is down may hold the version back for hours, and
	// the requests in between are refused at once.
	versionWaitEvery = time.Minute
	// reportWait is versionWait for ReportVersion, whose callers succeed without the version.
	reportWait  = 2 * time.Second
	versionPoll = 10 * time.Millisecond
)

// versionWaiters gives all waiting requests one deadline. The zero value is ready.
type versionWaiters struct {
	mu    sync.Mutex
	began time.Time // guarded by mu
}

func (w *versionWaiters) deadline(wait time.Duration) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.began.IsZero() || time.Since(w.began) > versionWaitEvery {
		w.began = time.Now()
	}
	return w.began.Add(wait)
}

// AwaitVersion reports whether a cluster version is in effect on this node. Another node may learn of a raise
// first, so AwaitVersion waits briefly unless a node is known to hold the version back.
func (m *Manager) AwaitVersion(ctx context.Context, version uint32) bool {
	return m.versions.await(ctx, version, &m.versions.waiters, versionWait)
}

// ReportVersion is AwaitVersion for a request that only asks for the version. It waits less, and does not use up the
// wait of the requests that need the version.
func (m *Manager) ReportVersion(ctx context.Context, version uint32) bool {
	return m.versions.await(ctx, version, &m.versions.reports, reportWait)
}

func (k *versionKeeper) await(ctx context.Context, version uint32, w *versionWaiters, limit time.Duration) bool {
	for k.version() < version && k.mayReach(version) && time.Now().Before(w.deadline(limit)) {
		if !wait.Sleep(ctx, versionPoll) {
			return false
		}
	}
	return k.version() >= version
}

// mayReach reports whether this node and all that are linked to it allow a version.
func (k *versionKeeper) mayReach(version uint32) bool {
	holdsBack := func(id raftstore.NodeID) bool {
		limit, linked := k.limitOf(id)
		return linked && limit < version
	}
	return k.ownLimit() >= version && (k.peers == nil || !slices.ContainsFunc(k.peers.others(), holdsBack))
}
