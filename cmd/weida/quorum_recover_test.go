package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// disaster is a cluster of real processes that a test damages and recovers.
type disaster struct {
	*site
	addresses map[string]string
	nodes     map[string]*node
	want      map[string]string // by queue, the lines that must be in it
}

func newDisaster(t *testing.T, size int) *disaster {
	d := &disaster{newSite(t), make(map[string]string), make(map[string]*node), make(map[string]string)}
	command := "init --out c"
	for i := range size {
		name := fmt.Sprint("n", i+1)
		d.addresses[name] = d.address()
		command += " " + name + "=" + d.addresses[name]
	}
	d.run(0, "", command)
	for name := range d.addresses {
		d.start(name)
	}
	d.until(fmt.Sprint(`"current":`, control.MaxClusterVersion), 1, "status -o json")
	return d
}

func (d *disaster) start(names ...string) {
	d.t.Helper()
	for _, name := range names {
		d.nodes[name] = d.serve("c/"+name, "")
	}
}

func (d *disaster) kill(names ...string) {
	d.t.Helper()
	for _, name := range names {
		d.check(d.nodes[name].kill())
	}
}

// queue creates a queue with a replica on each of the nodes.
func (d *disaster) queue(name string, nodes ...string) {
	d.t.Helper()
	d.place(name, len(nodes), nodes...)
	d.run(0, "", "status --wait healthy")
}

func (d *disaster) place(name string, replicas int, pins ...string) {
	d.t.Helper()
	d.check(os.WriteFile(d.path("queue.yaml"), fmt.Appendf(nil, "kind: Queue\nmetadata: {name: %s}\n"+
		"spec: {replicas: %d, placement: {nodes: [%s]}}\n", name, replicas, strings.Join(pins, ", ")), 0o600))
	d.run(0, "", "apply -f queue.yaml --wait")
}

// publish publishes n lines, and returns them.
func (d *disaster) publish(queue, label string, n int, flags string) string {
	d.t.Helper()
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, "%s-%d\n", label, i)
	}
	d.check(os.WriteFile(d.path("lines"), []byte(lines.String()), 0o600))
	d.run(0, "", "pub "+queue+" --lines lines --producer till "+flags)
	return lines.String()
}

// verify checks that each queue holds exactly its lines.
func (d *disaster) verify() {
	d.t.Helper()
	for queue, want := range d.want {
		d.until("replicated 3", 1, "pub "+queue+" end --want replicated:3:flushed --producer end --seq 1")
		want += "end\n"
		if got := d.receive(queue, strings.Count(want, "\n")); got != want {
			same := 0
			for same < min(len(got), len(want)) && got[same] == want[same] {
				same++
			}
			d.t.Errorf("%s holds %d bytes, want %d; from byte %d on it has %.200q, want %.200q",
				queue, len(got), len(want), same, got[same:], want[same:])
		}
	}
}

// copyData copies a stopped node's data directory.
func (d *disaster) copyData(name, to string) {
	d.t.Helper()
	if out, err := exec.Command("cp", "-a", d.path("c/"+name+"/data"), d.path(to)).CombinedOutput(); err != nil {
		d.t.Fatalf("%v: %s", err, out)
	}
}

func (d *disaster) putBack(name, from string) {
	d.t.Helper()
	d.check(os.RemoveAll(d.path("c/" + name + "/data")))
	d.check(os.Rename(d.path(from), d.path("c/"+name+"/data")))
}

// content returns the digest of every file in a node's data directory.
func (d *disaster) content(name string) map[string][32]byte {
	d.t.Helper()
	files := make(map[string][32]byte)
	d.check(filepath.WalkDir(d.path("c/"+name+"/data"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		files[path] = sha256.Sum256(b)
		return err
	}))
	return files
}

// fenced waits until a node exits because the cluster was recovered without it.
func (d *disaster) fenced(name string) {
	d.t.Helper()
	n := d.nodes[name]
	if status := n.wait(); status != exit.Displaced || !n.logged("recovered without this") {
		d.t.Fatalf("%s ended with status %d, want 13:\n%s", name, status, n.output())
	}
}

// stopAndRead stops a node and checks that its log has the texts.
func (d *disaster) stopAndRead(name string, texts ...string) {
	d.t.Helper()
	d.check(d.nodes[name].stop())
	for _, text := range texts {
		if n := d.nodes[name]; !n.logged(text) {
			d.t.Errorf("the log of %s lacks %q:\n%s", name, text, n.output())
		}
	}
}

// documented returns the indented commands in the section of the operations page about a lost majority.
func (d *disaster) documented() (commands []string) {
	_, section, _ := strings.Cut(readPage(d.t, "docs/operations/recovery.md"), "## Recover a lost majority\n")
	section, _, _ = strings.Cut(section, "\n## ")
	here := strings.NewReplacer("/etc/weida/", "c/n1/", "10.0.0.2:7443", d.address(), "10.0.0.3:7443", d.address(),
		"10m", "2m")
	for _, m := range regexp.MustCompile(`(?m)^    weida (.*)$`).FindAllStringSubmatch(section, -1) {
		commands = append(commands, here.Replace(m[1]))
	}
	return commands
}

// Two of three disks are destroyed, and the commands of the operations page bring back three healthy nodes.
func TestRecoverTwoLostDisks(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 3)
	steps := d.documented()
	if len(steps) != 5 {
		t.Fatalf("the page has the commands %q, want two to recover, two to add nodes and one to wait", steps)
	}
	d.queue("orders", "n1", "n2", "n3")
	d.queue("solo", "n2")
	const all = "--want replicated:3:flushed"
	settled := d.publish("orders", "settled", 20, all)
	d.want["orders"] = d.publish("orders", "kept", 280, all)
	d.run(0, settled, "sub orders --count 20")
	large := strings.Repeat("large", 300_000)
	d.check(os.WriteFile(d.path("large"), []byte(large), 0o600))
	d.run(0, "", "pub orders --file large --producer large "+all)
	d.want["orders"] += large + "\n"
	d.publish("solo", "lost", 3, "")

	d.run(exit.Usage, "stop the node first", steps[0])
	d.kill("n1")
	d.run(exit.Refused, "a majority of the control group is running (", steps[1]+" --yes")
	d.until("replicated 2", 1, "pub orders lost --want replicated:2:flushed --producer till --seq 301")
	d.kill("n2", "n3")
	for _, name := range []string{"n2", "n3"} {
		d.check(os.Rename(d.path("c/"+name+"/data"), d.path("old-"+name)))
	}

	before := d.content("n1")
	plan := d.run(0, "nothing was changed", steps[0])
	for _, text := range []string{`Removed: +n2, n3`, `queue/orders +n1 +\d+ +\d+ +281 +301 +keep`, `solo: all messages`} {
		if !regexp.MustCompile(text).MatchString(plan) {
			t.Errorf("the dry run lacks %q:\n%s", text, plan)
		}
	}
	d.run(exit.Usage, "use --yes", steps[1])
	if !maps.Equal(before, d.content("n1")) {
		t.Fatal("the directory has changed without a confirmation")
	}
	d.run(0, "from offset 301 on", steps[1]+" --yes")
	before = d.content("n1")
	if d.run(0, "Recovered", steps[1]); !maps.Equal(before, d.content("n1")) {
		t.Error("a second run has changed the directory")
	}

	d.start("n1")
	d.run(0, "orders/299 ", "pub orders kept-279 --producer till --seq 300") // a retry of a kept message
	again := d.run(0, "orders/301 ", "pub orders again --producer till --seq 301")
	if !regexp.MustCompile(`term \d{7}`).MatchString(again) {
		t.Errorf("an offset is used again without a far higher term: %s", again)
	}
	d.want["orders"] += "again\n"
	d.run(exit.Refused, "", "pub orders single "+all)

	// The old majority returns.
	d.putBack("n2", "old-n2")
	d.putBack("n3", "old-n3")
	d.start("n2", "n3")
	d.fenced("n2")
	d.fenced("n3")
	d.run(exit.Displaced, "recovered without this", "serve --config c/n2/node.yaml")

	d.run(0, "", steps[2])
	d.run(0, "", steps[3])
	d.serve("recovered/n2", "")
	d.serve("recovered/n3", "")
	d.run(0, "", steps[4])
	d.until(" member ", 3, "get nodes")
	d.await("no queue is under-replicated", func() (string, bool) { // solo is not served while its new owner reopens it
		status, out := d.try("check", "under-replicated")
		return out, status == 0
	})
	d.run(0, "solo/0 ", "pub solo first")
	d.stopAndRead("n1", "cluster recovered", "queue recovered", "from offset 301 on")
	d.start("n1")
	d.run(0, "", steps[4])
	d.verify()
}

// Copies of three ages continue as one cluster, with each queue's newest copy.
func TestRecoverCopies(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 3)
	d.queue("orders", "n1", "n2", "n3")
	d.queue("solo", "n1")
	solo := d.publish("solo", "solo", 3, "")
	for _, name := range []string{"n1", "n2", "n3"} {
		d.queue("before-"+name, "n1", "n2", "n3")
		for _, queue := range []string{"orders", "before-" + name} {
			d.want[queue] += d.publish(queue, name, 50, "--want replicated:3:flushed")
		}
		d.check(d.nodes[name].stop())
		d.copyData(name, "copy-"+name)
		d.start(name)
		d.run(0, "", "status --wait healthy")
	}
	d.publish("orders", "after the copies", 5, "")
	d.kill("n1", "n2", "n3")
	d.copyData("n3", "original")
	surveys := ""
	for name := range d.nodes {
		d.putBack(name, "copy-"+name)
		d.run(0, "Wrote", "quorum recover --config c/"+name+"/node.yaml --save-survey "+name+".survey")
		surveys += " --survey " + name + ".survey"
	}
	command := func(name string) string { return "quorum recover --yes --config c/" + name + "/node.yaml" + surveys }
	d.run(exit.Usage, "exists", "quorum recover --config c/n1/node.yaml --save-survey n2.survey")
	d.run(exit.Refused, "add --copies", command("n1"))
	ids := make(map[string]bool)
	recoverCopy := func(name string) {
		var plan broker.RecoveryPlan
		d.check(json.Unmarshal([]byte(d.run(0, "", command(name)+" --copies -o json")), &plan))
		if ids[plan.ID] = true; len(ids) != 1 || plan.Control.Keep != "n3" || len(plan.Lost) != 0 {
			t.Fatalf("%s has the plan %+v; the plans are %v", name, plan, ids)
		}
	}
	recoverCopy("n2")
	recoverCopy("n3")
	d.run(exit.Refused, "was recovered by the plan", "quorum recover --yes --config c/n3/node.yaml")

	// n1 has the only copy of a queue, and comes late.
	d.start("n3", "n2")
	d.run(exit.Refused, "stop them and run this command again", command("n1")+" --copies")
	d.check(d.nodes["n2"].stop())
	d.check(d.nodes["n3"].stop())
	recoverCopy("n1")

	d.start("n3")
	d.start("n1", "n2")
	d.run(0, "", "status --wait healthy --timeout 2m")
	d.run(0, solo, "sub solo --count 3")
	d.verify()

	d.check(d.nodes["n3"].stop())
	d.run(0, "Recovered", command("n3"))
	d.putBack("n3", "original") // newer than every copy, and of the old history
	d.start("n3")
	d.fenced("n3")
}

// A queue loses two of three replicas in a cluster of five, whose control group keeps its majority.
func TestRecoverQueue(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 5)
	d.queue("orders", "n3", "n4", "n5")
	d.place("orders", 3)
	d.queue("solo", "n5")
	d.queue("other", "n1", "n2", "n4")
	d.want["orders"] = d.publish("orders", "kept", 100, "--want replicated:3:flushed")
	d.run(exit.Refused, "needs no recovery", "quorum recover orders --yes")
	d.kill("n3")
	d.until("replicated 2", 1, "pub orders lost --want replicated:2:flushed --producer lost --seq 1")
	d.kill("n4", "n5")
	d.start("n3")

	d.until("give up: its node does not answer", 3, "quorum recover orders solo --dry-run")
	d.run(exit.Refused, "E2008", "pub orders refused") // a minority does not elect
	d.run(exit.Refused, "needs no recovery", "quorum recover orders other --yes")
	d.run(exit.Usage, "use --yes", "quorum recover orders")
	d.run(0, "queue/orders continues on n3", "quorum recover orders solo --yes")
	d.until("replicated 3", 1, "pub orders new --want replicated:3:flushed --producer new --seq 1")
	d.want["orders"] += "new\n"
	d.run(exit.Refused, "needs no recovery", "quorum recover orders --yes")
	d.until("solo/0 ", 1, "pub solo first --producer till --seq 1")

	d.start("n4", "n5") // the old majority returns
	d.run(0, "", "status --wait healthy --timeout 2m")
	d.verify()
	d.await("the returning nodes have set aside their three replicas", func() (string, bool) {
		aside, err := filepath.Glob(d.path("c/n[45]/data/groups/*.lost-*"))
		d.check(err)
		return fmt.Sprint(aside), len(aside) == 3
	})
	d.stopAndRead("n3", "queue recovered")
}

// Two of five nodes survive, and each has the newest log of another queue. They elect nobody until they are recovered.
func TestRecoverTwoOfFive(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 5)
	d.queue("on-n1", "n1", "n2", "n3")
	d.queue("on-n2", "n1", "n2", "n4")
	d.place("on-n2", 3)
	publish := func(name string) {
		d.until("replicated 2", 1, "pub on-"+name+" "+name+" --want replicated:2:flushed --producer till --seq 1")
		d.want["on-"+name] = name + "\n"
	}
	d.kill("n2")
	publish("n1")
	d.kill("n1", "n3")
	d.start("n2")
	publish("n2")
	d.kill("n2", "n4", "n5")
	d.start("n1")
	d.run(exit.Refused, "E2008", "pub on-n1 refused")
	d.run(exit.Unhealthy, "control", "check leaderless")
	d.run(exit.Refused, "control group has no leader", "quorum recover on-n1 --yes")
	d.run(exit.Refused, "would be given up are running (n1)", "quorum recover --yes --config c/n2/node.yaml")
	d.kill("n1")

	out := d.run(0, "n3, n4, n5", "quorum recover control --yes --config c/n1/node.yaml --config c/n2/node.yaml")
	if strings.Contains(out, "Start n1.") {
		d.start("n1", "n2")
	} else {
		d.start("n2", "n1")
	}
	d.until("added", 1, "node add --out new n3="+d.addresses["n3"])
	d.serve("new/n3", "")
	d.run(0, "", "status --wait healthy --timeout 2m")
	d.verify()
}

func TestRecoveryPlansShowInvisibleCharacters(t *testing.T) {
	const name = "queue/a\u202eb"
	var out strings.Builder
	printQueuePlan(visibleWriter{&out}, &status.RecoverResponse{
		Group: name, Keep: "n1", Replicas: []status.RecoverReplica{{Node: "n1"}},
	})
	printClusterPlan(visibleWriter{&out}, &broker.RecoveryPlan{Queues: []broker.RecoveryGroup{{Name: name}}})
	shown := wording.Visible(name)
	header, rows, _ := strings.Cut(out.String(), "\n")
	if strings.Count(rows, shown) != 4 || strings.Index(header, "NODE") != strings.Index(rows, "n1") {
		t.Errorf("want %s four times, in aligned columns:\n%s", shown, &out)
	}
	if _, ok := new(recoverFlags).report().(visibleWriter); !ok {
		t.Error("the report is written without escapes")
	}
}
