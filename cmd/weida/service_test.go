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
)

// singleNode returns a stopped node whose file is node.yaml, and whose data directory is data.
func singleNode(t *testing.T, env ...string) *node {
	t.Helper()
	n := &node{dir: t.TempDir(), env: append(os.Environ(), env...)}
	file := "name: n1\ndata: data\nlisten: 127.0.0.1:0\ntrust: []\n"
	if err := os.WriteFile(filepath.Join(n.dir, "node.yaml"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.kill() }) // only a failed test leaves it running
	return n
}

func TestServeNotifiesAndSurvivesHangup(t *testing.T) {
	t.Parallel()
	address := &net.UnixAddr{Net: "unixgram", Name: "@" + t.TempDir()}
	manager, err := net.ListenUnixgram(address.Net, address)
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	if err := manager.SetReadDeadline(time.Now().Add(hangTimeout)); err != nil {
		t.Fatal(err)
	}
	expect := func(want string) {
		t.Helper()
		b := make([]byte, 100)
		if size, err := manager.Read(b); err != nil || string(b[:size]) != want {
			t.Fatalf("the service manager got %q, %v; want %q", b[:size], err, want)
		}
	}

	n := singleNode(t, "NOTIFY_SOCKET="+address.Name)
	if err := n.start("serve", "--config", "node.yaml"); err != nil {
		t.Fatal(err)
	}
	expect("READY=1")
	if err := n.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if err := n.stop(); err != nil { // without a handler, SIGHUP would be the cause of the exit
		t.Fatal(err)
	}
	expect("STOPPING=1")
}

func TestServeWithoutItsServiceManager(t *testing.T) {
	t.Parallel()
	n := singleNode(t, "NOTIFY_SOCKET=missing")
	if err := n.start("serve", "--config", "node.yaml"); err != nil {
		t.Fatal(err)
	}
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(n.err.String(), "cannot send READY=1 to NOTIFY_SOCKET") {
		t.Errorf("the node gave no warning:\n%s", &n.err)
	}
}

// Kubernetes gives a pod's fsGroup access to every file of a volume before it starts the pod again.
func TestServeOnVolumeWithGroupPermissions(t *testing.T) {
	t.Parallel()
	n := singleNode(t)
	run := func() (key string) {
		t.Helper()
		if err := n.start("serve", "--config", "node.yaml"); err != nil {
			t.Fatal(err)
		}
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
		_, key, _ = strings.Cut(n.said(), "sha256:")
		return key
	}
	first := run()
	err := filepath.WalkDir(n.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.Chmod(path, 0o770|fs.ModeSetgid)
		}
		return os.Chmod(path, 0o660)
	})
	if err != nil {
		t.Fatal(err)
	}
	if second := run(); first == "" || second != first {
		t.Errorf("the node's key changed from %q to %q", first, second)
	}
}
