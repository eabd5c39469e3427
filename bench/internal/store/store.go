package store

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync/atomic"

	"weida/bench/internal/runner"
	"weida/fsync"
	"weida/internal/host/wait"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// runningStore is a store on the real file system with a running Flusher.
type runningStore struct {
	Flusher *fsync.Flusher
	Store   *wal.Store
}

func startFlusher(dir string, strategy fsync.Strategy) (*fsync.Flusher, error) {
	root, err := fsync.OS().OpenDir(dir)
	if err != nil {
		return nil, err
	}
	f := fsync.NewFlusher(fsync.Options{Root: root, Strategy: strategy})
	f.Start()
	return f, nil
}

// OpenStore opens or creates the store dir/name, as the broker does.
func OpenStore(dir, name string) (*runningStore, error) {
	if err := fsync.CheckKernel(); err != nil {
		return nil, err
	}
	boot, err := fsync.BootID(dir)
	if err != nil {
		return nil, err
	}
	f, err := startFlusher(dir, fsync.Auto)
	if err != nil {
		return nil, err
	}
	s, err := wal.OpenStore(fsync.OS(), filepath.Join(dir, name), wal.Options{Flusher: f, Boot: segment.Boot(boot)})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &runningStore{Flusher: f, Store: s}, nil
}

func (r *runningStore) close() error { return errors.Join(r.Store.Close(), r.Flusher.Close()) }

// waker is an fsync.Waker that a goroutine can wait for by receiving from woken.
type waker struct{ Woken chan struct{} }

func NewWaker() *waker { return &waker{make(chan struct{}, 1)} }

func (w *waker) Wake() {
	wait.Notify(w.Woken)
}

// counter is a minimal state machine that counts messages and never releases their bodies.
type counter struct {
	raftstore.BaseMachine
	applied atomic.Int64
	flushed atomic.Uint64
	last    atomic.Uint64 // index of the last entry appended
	dropped atomic.Pointer[error]
	waker   *waker
}

func (c *counter) Appended(_ uint64, _ raftstore.Term, i raftstore.Index) { c.last.Store(uint64(i)) }

func (c *counter) Dropped(_ uint64, o raftstore.Outcome) {
	c.dropped.Store(&o.Err)
	c.waker.Wake()
}

func (c *counter) Apply(_ raftstore.Term, _ raftstore.Index, items []raftstore.Item) {
	c.applied.Add(int64(len(items)))
}

func (c *counter) Moved(m raftstore.Marks) {
	c.flushed.Store(uint64(m.Flushed))
	c.waker.Wake()
}

func (c *counter) Role(raftstore.Role, raftstore.Term, raftstore.Leader) {}

func (c *counter) Snapshot() raftstore.BodySource { return raftstore.PlainSnapshot(nil) }

func (c *counter) Restore(s raftstore.Source) error {
	_, err := s.WriteTo(io.Discard)
	return err
}

// neverBytes keeps the groups from taking snapshots, which would list none of their bodies.
const neverBytes = 1 << 60

// hostedGroups is a store with a running host and groups 1 to n.
type hostedGroups struct {
	*runningStore
	host     *raftstore.Host
	groups   []raftstore.Group
	counters []*counter
	waker    *waker
}

// openHost opens n groups from several goroutines, as a starting broker does.
func openHost(dir string, n int, create bool) (*hostedGroups, error) {
	r, err := OpenStore(dir, "data")
	if err != nil {
		return nil, err
	}
	nd := &hostedGroups{
		runningStore: r, host: raftstore.NewHost(raftstore.HostOptions{Store: r.Store, SnapshotBytes: neverBytes}),
		waker:  NewWaker(),
		groups: make([]raftstore.Group, n), counters: make([]*counter, n),
	}
	nd.host.Start()
	return nd, runner.ForEach(n, openers, func(i int) (err error) {
		nd.counters[i] = &counter{waker: nd.waker}
		nd.groups[i], err = nd.host.OpenOwner(raftstore.GroupID(i+1), nd.counters[i], raftstore.OwnerOptions{Create: create})
		return err
	})
}

// openers is how many groups are opened concurrently. Opening mostly waits for the disk.
const openers = 64

// fill publishes messages of size bytes to every group, a batch at a time, and returns when all is flushed.
func (nd *hostedGroups) fill(messages, size int) error {
	const batch = 100
	body := make([]byte, size)
	for i := range body {
		body[i] = byte(i)
	}
	for sent := 0; sent < messages; {
		n := min(batch, messages-sent)
		for g, group := range nd.groups {
			for {
				b := &raftstore.Batch{Tag: uint64(sent) + 1, Items: make([]raftstore.Item, n)}
				for i := range b.Items {
					b.Items[i] = raftstore.Item{HasBody: true, Inline: body}
				}
				err := group.Propose(b)
				if err == nil {
					break
				}
				if !errors.Is(err, raftstore.ErrFull) {
					return fmt.Errorf("group %d: %w", g+1, err)
				}
				<-nd.waker.Woken
			}
		}
		sent += n
	}
	return nd.awaitFlushed(int64(messages))
}

// awaitFlushed waits until every group has applied and flushed that many messages.
func (nd *hostedGroups) awaitFlushed(messages int64) error {
	for i := 0; i < len(nd.counters); {
		c := nd.counters[i]
		if e := c.dropped.Load(); e != nil {
			return *e
		}
		if err := nd.host.Err(); err != nil {
			return err
		}
		if c.applied.Load() >= messages && c.flushed.Load() >= c.last.Load() {
			i++
			continue
		}
		<-nd.waker.Woken
	}
	return nil
}
