package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/setup"
	"weida/fuzz/testbed/tier"
)

func TestInitWritesEverythingOrNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.run(exit.Usage, "nothing was written", "init --out c n1=a:1 n2=b:1 n3=b:2")
	s.absent("c")

	var w setup.Cluster
	out := s.run(0, "", "init --out c -o json b=[2001:DB8::1]:7443 a=Two.example.com:7443 1=10.0.0.3:7443")
	s.check(json.Unmarshal([]byte(out), &w))
	listens := []string{"[::]:7443", "0.0.0.0:7443", "0.0.0.0:7443"}
	for i, n := range w.Nodes {
		var f nodefile.File
		s.check(nodefile.Read(s.path(n.Config), &f))
		s.check(f.Check())
		key, err := setup.LoadKey(s.path(filepath.Dir(n.Config)), "node") // also checks its mode
		s.check(err)
		if f.Name != n.Name || f.Listen != listens[i] || f.Advertise != n.Address || f.Data != "" || f.Admin != "" ||
			f.Seeds[i].Fingerprint != key.Fingerprint().String() {
			t.Errorf("%s: %+v", n.Config, f)
		}
	}

	before, err := os.ReadFile(s.path("c/admin/admin.key"))
	s.check(err)
	s.run(exit.Usage, "c/admin exists", "init --out c other=10.0.0.1:7443")
	s.absent("c/other")
	after, err := os.ReadFile(s.path("c/admin/admin.key"))
	s.check(err)
	entries, err := os.ReadDir(s.path("c"))
	s.check(err)
	if !bytes.Equal(before, after) || len(entries) != 4 {
		t.Errorf("the second init changed the directory: %v", entries)
	}
}

// The data directory is systemd's, or else beside the file. A node never starts empty next to its own data, nor on
// another node's.
func TestDataDirectoryOfAFolder(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.run(0, "serve --config c/n1/node.yaml", "init --out c n1="+s.address())
	s.check(s.serve("c/n1", "").stop())
	state := s.path("state")
	n := stoppedNode(t, s.dir, "STATE_DIRECTORY="+state)
	err := n.start("serve", "--config", "c/n1/node.yaml")
	if err == nil || !strings.Contains(err.Error(), "move the data") {
		t.Fatal(errors.Join(errors.New("it started without its data"), err, n.kill()))
	}
	s.check(os.Rename(s.path("c/n1/data"), state))
	s.check(s.serve("c/n1", state+":/other").stop())
	s.absent("c/n1/data")

	s.run(0, "", "init --out d --data "+state+" n1="+s.address())
	s.run(exit.Usage, "holds the data of the node with the key", "serve --config d/n1/node.yaml")
	s.check(os.Remove(s.path("d/n1/node.key")))
	s.run(exit.Usage, "the node's key cannot be used", "serve --config d/n1/node.yaml")
	s.absent("d/n1/node.key")
}

// A connector directory that cannot be created stops only the connectors. One in the data directory is refused, because
// the store would move it aside.
func TestConnectorDirectoryOfAFolder(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	file, err := os.ReadFile(s.path("c/n1/node.yaml"))
	s.check(err)
	setDir := func(dir string) { s.write("c/n1/node.yaml", fmt.Sprintf("%sconnectors: {dir: %s}\n", file, dir)) }
	setDir("node.crt/files")
	s.check(s.serve("c/n1", "").stop())

	s.check(os.Mkdir(s.path("c/n1/data/files"), 0o700))
	kept := s.write("c/n1/data/files/out.txt", "accepted\n")
	for _, dir := range []string{"data", "data/files", s.path("c/n1/data/files")} {
		setDir(dir)
		s.run(exit.Usage, "is in the data directory", "serve --config c/n1/node.yaml")
		s.run(exit.Usage, "is in the data directory", "doctor --config c/n1/node.yaml")
	}
	_, err = os.Stat(s.path(kept))
	s.check(err)
	setDir("data-connectors")
	s.check(s.serve("c/n1", "").stop())
}

// A seed whose disk is lost or not mounted must not found its cluster again, unless the operator asks for that.
func TestStartedNodeRefusesAnEmptyDirectory(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	s.check(s.serve("c/n1", "").stop())
	s.check(os.Rename(s.path("c/n1/data"), s.path("unmounted")))
	s.run(exit.Displaced, "holds none of its data", "serve --config c/n1/node.yaml")
	s.absent("c/n1/data")

	s.run(0, "", "init --out d n1="+s.address())
	s.check(os.Rename(s.path("c/n1/node.started"), s.path("d/n1/node.started")))
	s.check(s.serve("c/n1", "").stop()) // without the mark
	s.check(s.serve("d/n1", "").stop()) // with the mark of another key
}

const soloOnN3 = `kind: Queue
metadata: {name: solo}
spec: {replicas: 1, placement: {nodes: [n3]}}
`

func TestAddedNodeTakesOverRedo(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c --redo n1="+s.address())
	s.serve("c/n1", "")
	s.run(0, "", "status --wait healthy")
	s.run(0, "node/n2 added", "node add --out c n2="+s.address())
	if file := s.text("c/n2/node.yaml"); !strings.Contains(file, "\nredo: true\n") {
		t.Errorf("the new node's file is:\n%s", file)
	}
}

func TestAddAndReplace(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", fmt.Sprintf("init --out c n1=%s n2=%s n3=%s", s.address(), s.address(), s.address()))
	state := s.path("state")
	n1, _, n3 := s.serve("c/n1", ""), s.serve("c/n2", ""), s.serve("c/n3", state)
	s.run(0, "", "status --wait healthy")
	s.run(0, "", "create queue orders --replicas 3 --wait")
	s.run(0, "", "pub orders first --want replicated:3:flushed")
	s.run(0, "", "apply --wait -f "+s.write("solo.yaml", soloOnN3))
	s.until(fmt.Sprint(`"current":`, control.MaxClusterVersion), 1, "status -o json")

	s.run(exit.Refused, "stop it first", "node replace n3 --out new")
	s.run(exit.Refused, "n9", "node replace n9 --out new")
	s.absent("new")
	s.check(n3.kill())
	s.run(exit.Usage, "never overwritten", "node replace n3 --out c")
	s.run(exit.Refused, "the only copy of queue solo", "node replace n3 --out new")
	s.run(0, "would be replaced", "node replace n3 --out new --force --dry-run")
	s.absent("new")
	s.run(0, "node/n3 replaced", "node replace n3 --out new --force")
	s.untilStatusSays("its only copy was on n3, and that disk is gone")
	s.until("starts empty", 1, "quorum recover queue/solo --dry-run")
	s.run(0, "", "delete queue solo --yes")
	s.run(0, "node/n3 unchanged", "node replace n3 --out new")

	// An interrupted run leaves the key that the cluster already has.
	s.check(os.Remove(s.path("new/n3/node.yaml")))
	s.check(os.Rename(s.path("new/n3"), s.path("new/.n3.pending")))
	old, err := setup.LoadKey(s.path("c/n3"), "node")
	s.check(err)
	s.write("new/.n3.pending/replaced", old.Fingerprint().String())
	s.run(0, "node/n3 replaced", "node replace n3 --out new")
	s.absent("new/.n3.pending")

	s.run(0, "", "pub orders second")
	retired := s.serve("c/n3", state)
	if status := retired.wait(); status != exit.Displaced {
		t.Fatalf("the replaced node ended with status %d, want 13", status)
	}
	s.serve("new/n3", state)
	s.run(0, "", "status --wait healthy")
	s.until("replicated 3", 1, "pub orders third --want replicated:3:flushed")
	if kept, err := filepath.Glob(filepath.Join(state, "replaced", "*", "groups")); err != nil || len(kept) != 1 {
		t.Errorf("the replaced node's data is in %v: %v", kept, err)
	}

	s.run(exit.Usage, "overlap", fmt.Sprint("node add --out c n4=127.0.0.1:", s.ports[0]+1))
	s.run(exit.Refused, "name is taken", "node add --out other n2="+s.address())
	s.absent("other")
	add := "node add --out c n4=" + s.address()
	s.run(0, "node/n4 added", add)
	s.run(0, "node/n4 unchanged", add)
	s.check(n1.stop())
	s.serve("c/n1", "") // its file names the old n3, and not n4
	s.serve("c/n4", "")
	if _, out := s.try("doctor", "--config", "c/n1/node.yaml", "-o", "json"); !strings.Contains(out, "has replaced") {
		t.Errorf("the doctor does not recognise the new n3:\n%s", out)
	}
	s.until(" member ", 4, "get nodes")
	if got := s.receive("orders", 3); got != "first\nsecond\nthird\n" {
		t.Errorf("the queue holds %q", got)
	}
}

func TestInitAfterAKilledInit(t *testing.T) {
	tier.System(t)
	s := newSite(t)
	const command = "init --out c n1=127.0.0.1:7443"
	s.run(0, "", command)
	s.check(os.Mkdir(s.path("c/.weida-init-1"), 0o700))
	s.check(os.Rename(s.path("c/admin"), s.path("c/.weida-init-1/admin")))
	s.run(exit.Usage, "c/n1 is left from an init that was interrupted", command)

	// The stage that is left says nothing about the folders of a later init.
	s.check(os.RemoveAll(s.path("c/n1")))
	s.run(0, "", command)
	s.check(os.RemoveAll(s.path("c/admin")))
	s.run(exit.Usage, "never overwritten", command)
}
