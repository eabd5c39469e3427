//go:build system

package kubernetes

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/cmd/weida/internal/backup"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/server"
	"weida/cmd/weida/internal/setup"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/internal/lists"
)

// startNode starts a node whose queue holds one body of the given size.
func startNode(t *testing.T, size int) remote.Cluster {
	c := inprocess.New(t, 1)
	written, err := setup.Init(&setup.Layout{Out: filepath.Join(c.Dir, "cluster")}, []string{"n1=" + virtual.FreeAddr(t)})
	must(t, err)
	var file nodefile.File
	must(t, nodefile.Read(written.Nodes[0].Config, &file))
	config, err := server.Config(&file, written.Nodes[0].Config)
	must(t, err)
	c.Configs = []broker.Config{config}
	c.StartAll()
	c.MakeQueue("orders", control.QueueSpec{Replicas: 1})
	cluster := remote.Cluster{ContextFlag: written.Context}
	conn, err := cluster.Dial(c.Ctx)
	must(t, err)
	defer conn.Close()
	body := make([]byte, size)
	rand.Read(body)
	_, err = conn.Publish(c.Ctx, "orders", body)
	must(t, err)
	return cluster
}

func TestFullClaimKeepsItsBackups(t *testing.T) {
	tier.System(t, tier.Root)
	n := newNamespace(t)
	n.values.BackupKeep = 1
	claim := n.paths.Backups
	must(t, syscall.Mount("weida", claim, "tmpfs", 0, "size=1m"))
	t.Cleanup(func() { must(t, syscall.Unmount(claim, 0)) })
	const ofLostCluster = "w-19990101T000000Z-00000000.backup"
	must(t, os.WriteFile(filepath.Join(claim, ofLostCluster), nil, 0o600))
	r := n.open()

	virtual.Test(t, func(t *testing.T) {
		files := func() []string {
			entries, err := os.ReadDir(claim)
			must(t, err)
			return lists.Map(entries, os.DirEntry.Name)
		}
		cluster := startNode(t, 600<<10)
		must(t, r.Backup(t.Context(), cluster))
		first := files()

		time.Sleep(time.Minute)
		if err := r.Backup(t.Context(), cluster); err == nil || !strings.Contains(err.Error(), "room for 2 backups") {
			t.Errorf("a backup that does not fit ends with %v", err)
		}
		if got := files(); len(got) != 2 || !slices.Equal(got, first) {
			t.Fatalf("the full claim has %q, and had %q", got, first)
		}
		_, err := backup.Restore(t.Context(), cluster, r.backupPath(first[1]), backup.RestoreOptions{VerifyOnly: true})
		must(t, err)

		must(t, syscall.Mount("weida", claim, "tmpfs", syscall.MS_REMOUNT, "size=2m"))
		must(t, r.Backup(t.Context(), cluster))
		if got := files(); len(got) != 2 || got[0] != ofLostCluster || got[1] <= first[1] {
			t.Errorf("the enlarged claim has %q, and had %q", got, first)
		}
	})
}
