package raftstore_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"weida/fsync"
	"weida/raftstore"
	"weida/wal"
)

// counter is a Machine that adds up its commands. Its group calls it on one goroutine.
type counter struct {
	raftstore.BaseMachine
	sum     int
	pending raftstore.Index // the entry of the last proposal, until that is flushed and applied
	done    chan error      // gets the outcome of each proposal
}

func (c *counter) Apply(_ raftstore.Term, _ raftstore.Index, items []raftstore.Item) {
	for _, item := range items {
		c.sum += int(item.Command[0])
	}
}

func (c *counter) Appended(_ uint64, _ raftstore.Term, i raftstore.Index) { c.pending = i }

func (c *counter) Dropped(_ uint64, o raftstore.Outcome) { c.done <- o.Err }

func (c *counter) Moved(m raftstore.Marks) {
	if c.pending != 0 && min(m.Flushed, m.Applied) >= c.pending {
		c.pending = 0
		c.done <- nil
	}
}

func (c *counter) Role(raftstore.Role, raftstore.Term, raftstore.Leader) {}

func (c *counter) Snapshot() raftstore.BodySource {
	return raftstore.PlainSnapshot(strconv.Itoa(c.sum))
}

func (c *counter) Restore(from raftstore.Source) (err error) {
	var text strings.Builder
	if _, err = from.WriteTo(&text); err == nil {
		c.sum, err = strconv.Atoi(text.String())
	}
	return err
}

// add opens a directory, adds a number to the counter in it, and returns the sum.
func add(dir string, n byte) int {
	root, err := fsync.OS().OpenDir(dir)
	exitOn(err)
	boot, err := fsync.BootID(dir)
	exitOn(err)
	flusher := fsync.NewFlusher(fsync.Options{Root: root})
	flusher.Start()
	store, err := wal.OpenStore(fsync.OS(), dir, wal.Options{Flusher: flusher, Boot: boot})
	exitOn(err)
	host := raftstore.NewHost(raftstore.HostOptions{Store: store})
	host.Start()

	c := &counter{done: make(chan error, 1)}
	group, err := host.OpenOwner(1, c, raftstore.OwnerOptions{Create: true}) // applies the stored commands
	exitOn(err)
	exitOn(group.Propose(&raftstore.Batch{Items: []raftstore.Item{{Command: []byte{n}}}}))
	exitOn(<-c.done)

	exitOn(host.Stop())
	exitOn(store.Close())
	exitOn(flusher.Close())
	return c.sum
}

func exitOn(err error) {
	if err != nil {
		panic(err)
	}
}

// A counter that survives a restart. With OpenReplica and a Transport, the same Machine runs on several nodes.
func Example() {
	dir, err := os.MkdirTemp("", "counter-")
	exitOn(err)
	defer os.RemoveAll(dir)
	fmt.Println(add(dir, 2))
	fmt.Println(add(dir, 3))
	// Output:
	// 2
	// 5
}
