package main

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

// singleNode returns a stopped node whose file is node.yaml, and whose data directory is data.
func singleNode(t *testing.T, env ...string) *node {
	t.Helper()
	n := stoppedNode(t, t.TempDir(), env...)
	file := "name: n1\ndata: data\nlisten: 127.0.0.1:0\ntrust: []\n"
	must(t, os.WriteFile(filepath.Join(n.WorkDir, "node.yaml"), []byte(file), 0o600))
	return n
}

func TestServeNotifiesAndSurvivesHangup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	address := &net.UnixAddr{Net: "unixgram", Name: "@" + t.TempDir()}
	manager, err := net.ListenUnixgram(address.Net, address)
	must(t, err)
	defer manager.Close()
	must(t, manager.SetReadDeadline(time.Now().Add(hangTimeout)))
	expect := func(want string) {
		t.Helper()
		b := make([]byte, 100)
		if size, err := manager.Read(b); err != nil || string(b[:size]) != want {
			t.Fatalf("the service manager got %q, %v; want %q", b[:size], err, want)
		}
	}

	n := singleNode(t, "NOTIFY_SOCKET="+address.Name)
	must(t, n.start("serve", "--config", "node.yaml"))
	expect("READY=1")
	must(t, syscall.Kill(n.Pid(), syscall.SIGHUP))
	must(t, n.stop()) // without a handler, SIGHUP would be the cause of the exit
	expect("STOPPING=1")
}

func TestServeWithoutItsServiceManager(t *testing.T) {
	tier.System(t)
	t.Parallel()
	n := singleNode(t, "NOTIFY_SOCKET=missing")
	must(t, n.start("serve", "--config", "node.yaml"))
	must(t, n.stop())
	if !n.logged("cannot send READY=1 to NOTIFY_SOCKET") {
		t.Errorf("the node gave no warning:\n%s", n.output())
	}
}

// Kubernetes gives a pod's fsGroup access to every file of a volume before it starts the pod again.
func TestServeOnVolumeWithGroupPermissions(t *testing.T) {
	tier.System(t)
	t.Parallel()
	n := singleNode(t)
	run := func() (key string) {
		t.Helper()
		must(t, n.start("serve", "--config", "node.yaml"))
		must(t, n.stop())
		_, key, _ = strings.Cut(n.Stdout(), "sha256:")
		return key
	}
	first := run()
	err := filepath.WalkDir(n.WorkDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.Chmod(path, 0o770|fs.ModeSetgid)
		}
		return os.Chmod(path, 0o660)
	})
	must(t, err)
	if second := run(); first == "" || second != first {
		t.Errorf("the node's key changed from %q to %q", first, second)
	}
}
