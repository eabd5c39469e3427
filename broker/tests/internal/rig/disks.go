package rig

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
)

// CopyDir copies a data directory. Its node may be running, and so may rename or remove a file during the copy. The
// copy then starts again, because leaving the file out could give a state that the directory never had.
func CopyDir(t testing.TB, from, to string) {
	t.Helper()
	err := os.CopyFS(to, os.DirFS(from))
	for tries := 1; errors.Is(err, fs.ErrNotExist) && tries < 100; tries++ {
		if err = os.RemoveAll(to); err == nil {
			err = os.CopyFS(to, os.DirFS(from))
		}
	}
	Must(t, errors.Join(err, os.Chmod(to, 0o700)))
}

// Disks is a cluster of three whose disks can be made full.
type Disks struct {
	*Cluster
	Files []*faultfs.FS
}

func NewDisks(t *testing.T, changes ...inprocess.Option) *Disks {
	d := &Disks{}
	d.Cluster = NewCluster(t, 3, func(c *broker.Config) {
		d.Files = append(d.Files, faultfs.New(fsync.OS()))
		OnFiles(c, d.Files[len(d.Files)-1])
		for _, change := range changes {
			change(c)
		}
	})
	t.Cleanup(func() { // before the nodes stop
		for _, f := range d.Files {
			f.SetFull(false)
		}
	})
	return d
}

// At is which node has a number in the registry.
func (d *Disks) At(number uint64) int {
	return slices.IndexFunc(d.Nodes, func(n *broker.Node) bool { return n.Local().Node == number })
}

// Full fills the given disks, frees all others, and waits until every node knows.
func (d *Disks) Full(which ...int) {
	d.T.Helper()
	for i, f := range d.Files {
		f.SetFull(slices.Contains(which, i))
	}
	d.Until("all nodes know which disks are full", func() bool {
		for i := range d.Nodes {
			if d.Nodes[i].Local().Disk.State == "full" != slices.Contains(which, i) {
				return false
			}
			for _, g := range d.Nodes[i].Local().Groups {
				if g.Replication == nil {
					continue
				}
				for _, f := range g.Replication.Followers {
					if f.Disk == "full" != slices.Contains(which, d.At(f.Node)) {
						return false
					}
				}
			}
		}
		return true
	})
}

// RecoverAlone recovers a cluster from the directory of one node.
func RecoverAlone(c broker.Config) (plan *broker.RecoveryPlan, err error) {
	var r broker.Recovery
	defer func() { err = errors.Join(err, r.Close()) }()
	if err := r.AddDirectory(c); err != nil {
		return nil, err
	}
	if plan, _, err = r.Plan(); err != nil {
		return nil, err
	}
	return plan, r.Apply()
}

func Move(t testing.TB, from, to string) {
	t.Helper()
	Must(t, os.Rename(from, to))
}

// Flip flips one bit of the node's file that contains the given bytes.
func (r *Cluster) Flip(i int, what string) (path string) {
	r.T.Helper()
	list, err := filepath.Glob(filepath.Join(r.Configs[i].Dir, "groups", "*", "*"))
	r.Check(err)
	for _, path := range list {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // it went
		}
		at := bytes.Index(b, []byte(what))
		if at < 0 {
			continue
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		r.Check(err)
		_, err = f.WriteAt([]byte{b[at+1] ^ 4}, int64(at+1))
		r.Check(f.Close())
		r.Check(err)
		return path
	}
	r.T.Fatalf("node %d does not have %q", i+1, what)
	return ""
}
