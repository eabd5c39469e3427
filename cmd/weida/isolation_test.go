package main

import (
	"fmt"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"weida/broker/api/adminclient"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// probe gets a path from a node's monitor port.
func (d *disaster) probe(node, path string) (status int, body string) {
	d.t.Helper()
	at := netip.MustParseAddrPort(d.addresses[node])
	monitor := adminclient.New(fmt.Sprintf("http://%v:%d", at.Addr(), at.Port()+1))
	defer monitor.Close()
	res, err := monitor.Do(d.t.Context(), adminclient.Request{Path: path})
	if res.Status == 0 {
		d.t.Fatal(err)
	}
	return res.Status, string(res.Body)
}

// awaitProbe waits until the answer to a probe has a text.
func (d *disaster) awaitProbe(node, path, text string) {
	d.t.Helper()
	d.await(fmt.Sprintf("%s of %s has %q", path, node, text), func() (string, bool) {
		_, body := d.probe(node, path)
		return body, strings.Contains(body, text)
	})
}

func TestASpecThatCannotBeMetAffectsOnlyItsQueue(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 3)
	d.queue("grown", "n1", "n2", "n3")
	d.write("pinned.yaml", "kind: Queue\nmetadata: {name: pinned}\nspec: {placement: {nodes: [n9]}}\n")
	d.write("grown.yaml", "kind: Queue\nmetadata: {name: grown}\nspec: {replicas: 5}\n")
	printed := d.run(0, "", "create queue big --replicas 5") + d.run(0, "", "apply -f pinned.yaml -f grown.yaml")
	d.until("NotEnoughNodes", 2, "get queues")
	for node := range d.addresses {
		d.awaitProbe(node, "/metrics", `weida_queues{phase="Pending"} 2`)
		if status, body := d.probe(node, "/readyz"); status != http.StatusOK {
			t.Fatalf("%s is not ready: %s", node, body)
		}
		d.awaitProbe(node, "/metrics", `weida_health_problems{check="queue"} 2`)
	}
	for _, want := range []string{
		"warning: queue/big: it takes no messages until it can be placed; 5 replicas need 5 nodes, and only 3",
		`warning: queue/pinned: it takes no messages until it can be placed; spec.placement.nodes names "n9"`,
		"warning: queue/grown: it keeps its present replicas; 5 replicas need 5 nodes",
	} {
		if !strings.Contains(printed, want) {
			t.Errorf("no %q in:\n%s", want, printed)
		}
	}
	d.run(0, "! queue/big is unavailable: 5 replicas need 5 nodes", "status --wait healthy --timeout 1m")
	d.run(0, "! queue/grown is unchanged (NotEnoughNodes)", "status")
	for _, check := range []string{"leaderless", "under-replicated", "can-stop n1"} {
		d.run(0, "", "check "+check)
	}
	d.kill("n3") // the replicas that it has still count
	d.run(exit.Unhealthy, "queue/grown: ", "check under-replicated")
}

// The advice of each error is followed, with one node of three down and then with two.
func TestAdviceWhileNodesAreDown(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 3)
	d.queue("jobs", "n1", "n2", "n3")
	d.queue("single", "n3")
	d.run(0, "", "pub jobs kept --want replicated:3:flushed")
	d.write("sink.yaml", "kind: Connector\nmetadata: {name: out}\nspec: {protocol: file, direction: sink, address: out, "+
		"queue: single, evidence: flushed, loss: duplicates, policy: {node: n3}}\n")
	d.run(0, "", "apply -f sink.yaml")
	d.until(`"number":3`, 1, "get connector out -o json")

	d.kill("n3")
	d.untilStatusSays("if its disk is lost, run `weida quorum recover queue/single`")
	d.run(exit.Unhealthy, "! connector/out is Paused (OutOfSight)", "status")
	d.run(0, "out   Paused", "get connectors")
	d.await("the refusal names the stopped node", func() (string, bool) {
		out := d.run(exit.Refused, "", "node remove n3")
		return out, strings.Contains(out, "does not answer; needed: start it")
	})
	d.run(0, "", "quorum recover queue/single --dry-run")

	d.kill("n2")
	d.awaitProbe("n1", "/readyz", "node: it reaches no majority of the cluster")
	online := regexp.MustCompile("quorum recover (queue/|QUEUE|`)|--force")
	for command, status := range map[string]int{
		"pub jobs lost": exit.Refused, "status": exit.Unhealthy, "describe queue single": 0,
		"node replace n2 --out new": exit.Refused,
	} {
		if out := d.run(status, "`weida quorum recover --config FILE`", command); online.MatchString(out) {
			t.Errorf("%s advises what needs the control group:\n%s", command, out)
		}
	}
	d.run(exit.Refused, "two replicas tolerate no failure", "create queue pair --replicas 2")
	d.check(d.nodes["n1"].stop())
	d.run(0, "", "quorum recover --config c/n1/node.yaml --yes")
	d.start("n1")
	d.until("kept", 1, "peek jobs")
	d.until("stored", 1, "pub single again")
}

func TestNewNodesNeedANewCAFile(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 3)
	d.run(0, "", "status --wait healthy")
	const hint = "client ca > ca.pem"
	d.kill("n3")
	d.run(0, hint, "node replace n3 --out new")
	d.run(0, hint, "node add n4="+d.address()+" --out new")
	d.run(0, hint, "node add n5 --fingerprint sha256:"+strings.Repeat("ab", 32))
}

// No error repeats a huge value in full, or passes a control character to the terminal.
func TestErrorsRepeatLittle(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 1)
	d.run(0, "", "create queue q --wait")
	d.write("huge.yaml", "kind: Queue\nmetadata: {name: "+strings.Repeat("x", 15_000_000)+"}\nspec: {}\n")
	const exceeds = "the name exceeds 512 bytes"
	for command, text := range map[string]string{
		"apply -f huge.yaml": exceeds, "create -f huge.yaml -o json": exceeds, "diff -f huge.yaml": exceeds,
		"create queue @": exceeds, "get queue @ q": exceeds, "describe node @": exceeds, "delete queue @": exceeds,
		"redrive q --to @": exceeds, "check can-stop @": exceeds, "node drain @": exceeds, "client revoke @": exceeds,
		"@": "", "get @": "", "create queue a --ttl @": "", "pub q x --want @": "", "pub q --file @": "", "key show @": "",
		"node add n9 --fingerprint @": "", "quorum describe @": "", "quorum recover @ --dry-run": "", "apply -f @": "",
		"quorum transfer-leader @ n1": "", "client add @": "", "status --context @": "",
	} {
		values := []string{strings.Repeat("x", 100_000), strings.Repeat("x ", 50_000), "a\x1b[2Jb"}
		if !strings.Contains(command, "@") {
			values = values[:1]
		}
		for _, value := range values {
			args := strings.Fields(command)
			for i := range args {
				args[i] = strings.Replace(args[i], "@", value, 1)
			}
			status, out := d.try(args...)
			named := len(value) <= 512 || strings.Contains(out, text)
			if status == 0 || len(out) > 2000 || strings.Contains(out, "\x1b") || !named {
				t.Errorf("%s with %.10q: status %d, %d bytes: %.300q", command, value, status, len(out), out)
			}
		}
	}
}
