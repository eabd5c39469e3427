//go:build full

package packaging_test

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// bootAll runs systemd in a container on each node. The commands ssh and scp of the workstation then reach them.
func bootAll(t *testing.T, workstation *host, nodes []*host) {
	t.Helper()
	hosts := t.TempDir()
	workstation.env = []string{"PATH=" + testdata(t, "bin") + ":/usr/sbin:/usr/bin:/sbin:/bin", "HOSTS=" + hosts}
	var groups []string
	for _, h := range nodes {
		groups = append(groups, boot(t, h))
	}
	for i, address := range nodeAddresses {
		eventually(t, func() error {
			init, err := os.ReadFile(filepath.Join(groups[i], "payload/init.scope/cgroup.procs"))
			if err != nil {
				return err
			}
			first, _, _ := strings.Cut(string(init), "\n")
			writeFile(t, filepath.Join(hosts, address), first, 0o600)
			_, err = workstation.try(t, "ssh root@"+address+" systemctl is-active basic.target")
			return err
		})
		t.Cleanup(func() {
			if t.Failed() {
				ctx := context.WithoutCancel(t.Context())
				journal := workstation.command(ctx, "ssh", "root@"+address, "journalctl --no-pager -u weida")
				out, err := journal.CombinedOutput()
				t.Logf("journal of %s: %v\n%s", address, err, out)
			}
		})
	}
}

// boot starts a container, and returns the directory of its control group.
func boot(t *testing.T, h *host) (group string) {
	t.Helper()
	group = newControlGroup(t)
	dir, err := os.Open(group)
	must(t, err)
	defer dir.Close()
	ctx := context.WithoutCancel(t.Context()) // a failed test reads the journal during its clean-up
	cmd := h.command(ctx, "unshare", "--mount", "--cgroup", "--pid", "--mount-proc", "--kill-child",
		testdata(t, "boot"), h.dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd())}
	start(t, cmd)
	return group
}

var (
	cgroupMount = regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 `)
	ownGroup    = regexp.MustCompile(`(?m)^0::(.*)$`)
)

// newControlGroup creates a group of version 2 below that of the test.
func newControlGroup(t *testing.T) string {
	t.Helper()
	mount := cgroupMount.FindStringSubmatch(readFile(t, "/proc/self/mounts"))
	own := ownGroup.FindStringSubmatch(readFile(t, "/proc/self/cgroup"))
	if mount == nil || own == nil {
		t.Skip("systemd needs a mounted cgroup2 file system")
	}
	group := filepath.Join(mount[1], own[1], "weida-test-"+rand.Text())
	must(t, os.Mkdir(group, 0o755))
	t.Cleanup(func() { eventually(t, func() error { return removeGroup(group) }) })
	return group
}

// removeGroup removes a control group and those below it. It fails while one of them has a process.
func removeGroup(group string) error {
	var dirs []string
	err := filepath.WalkDir(group, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			dirs = append(dirs, path)
		}
		return err
	})
	for _, dir := range slices.Backward(dirs) {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}
