package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/nodefile"
	"weida/fuzz/testbed/tier"
)

// An operator's commands, from a new cluster with zones to a repair.
func TestZonesRebalanceAndRepair(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(1, "the zone", "init --out c --zones a,b/c n1="+s.address())
	s.run(0, "", fmt.Sprintf("init --out c --zones a,b,c n1=%s n2=%s n3=%s", s.address(), s.address(), s.address()))
	s.write("c/n3/node.yaml", s.text("c/n3/node.yaml")+"logFormat: json\n")
	third := s.serve("c/n3", "")
	first, second := s.serve("c/n1", ""), s.serve("c/n2", "")
	s.until("15m0s", 1, "cluster get")
	s.run(0, "", "create queue a --replicas 3 --wait")
	s.run(0, "", "create queue b --replicas 3 --wait")
	s.run(0, "n4 has no zone", "node add --out c --dry-run n4="+s.address())
	s.run(0, "", "node add --out c --zone c n4="+s.address())
	fourth := s.serve("c/n4", "")
	s.until("member", 4, "get nodes")
	s.until("zone ", 1, "describe node n4")
	s.until("would move 1 replica", 1, "rebalance --dry-run")
	s.run(0, "the rebalance has ended", "rebalance --wait")
	s.run(0, "no replica has to move", "rebalance")
	s.until("can-stop zone c: yes", 1, "check can-stop --zone c")
	s.run(3, "No node is in the zone", "check can-stop --zone d")

	s.run(1, "neither off nor a time", "cluster set --repair-after soon")
	s.run(0, "10s", "cluster set --repair-after 10s")
	s.check(third.stop())
	s.untilStatusSays("unreachable for 10s")
	s.untilStatusSays("3 of 3 groups are healthy, 3 of 4 nodes answer")
	s.await("a node logs the repair", func() (string, bool) {
		logs := first.output() + second.output() + fourth.output()
		return logs, strings.Contains(logs, "repair begins")
	})
	var messages []string
	for line := range strings.Lines(third.output()) {
		var record struct{ Msg, Name string }
		if json.Unmarshal([]byte(line), &record) == nil && strings.HasPrefix(record.Msg, "node ") {
			messages = append(messages, record.Msg+" "+record.Name)
		}
	}
	const want = "node starting n3; node started n3; node added to the cluster n4; node stopping n3; node stopped n3"
	if got := strings.Join(messages, "; "); got != want {
		t.Errorf("the log has %q:\n%s", got, third.output())
	}
}

// A leader's process is stopped for 570 ms of every 600.
func TestLeadershipLeavesAPausedNode(t *testing.T) {
	tier.Long(t)
	s := newSite(t)
	nodes := s.serveThree()
	s.write("q.yaml", "{kind: Queue, metadata: {name: q}, spec: {replicas: 3, placement: {preferredLeader: n3}}}\n")
	s.run(0, "", "apply -f q.yaml --wait")
	s.until("n3 · term", 1, "describe queue q")
	ctx, resume := context.WithCancel(t.Context())
	var pausing sync.WaitGroup
	defer pausing.Wait()
	defer resume()
	pausing.Go(func() {
		for ctx.Err() == nil {
			_ = nodes[2].Freeze() // the test fails if the node has ended
			time.Sleep(570 * time.Millisecond)
			_ = nodes[2].Thaw() // likewise
			time.Sleep(30 * time.Millisecond)
		}
	})
	began := time.Now()
	s.until("n3 · term", 0, "describe queue q")
	t.Logf("the leadership has moved after %v", time.Since(began))
	s.untilStatusSays("node/n3 is slow (Slow): its process often waits")
	resume()
	s.until("n3 · term", 1, "describe queue q")
}

func TestInitAndNodeAddWriteAMQP(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(1, "needs the certificate", "init --amqp --no-https --out c n1=10.0.0.1:7443")
	s.run(0, "", "init --amqp --out far n1=10.0.0.1:7443")
	if text := s.text("far/n1/node.yaml"); !strings.Contains(text, "listen: 0.0.0.0:5671") {
		t.Errorf("the node file is\n%s", text)
	}
	// The new listener keeps the distance between the first two ports. Only a positive one always gives a valid port.
	addresses := []string{s.address(), s.address(), s.address()}
	slices.Sort(addresses)
	slices.Sort(s.ports)
	s.run(0, "", "init --no-https --out c n1="+addresses[0])
	s.write("c/n1/node.yaml", s.text("c/n1/node.yaml")+"amqp: {listen: '"+addresses[1]+"', declare: admin}\n")
	s.serve("c/n1", "")
	s.awaitNewestVersion()
	s.run(0, "", "node add --out c n2="+addresses[2])
	var f nodefile.File
	s.check(nodefile.Read(s.path("c/n2/node.yaml"), &f))
	want := fmt.Sprint("127.0.0.1:", s.ports[2]+s.ports[1]-s.ports[0])
	if f.AMQP == nil || f.AMQP.Listen != want || f.AMQP.Declare != "admin" {
		t.Errorf("the new node has %+v, want %s", f.AMQP, want)
	}
}

func TestPlanNamesAJoiningNode(t *testing.T) {
	text := string(planText(&status.RebalancePlan{Unused: []status.UnusedNode{{Node: "n4", Why: "it is still joining"}}}))
	if want := "no replica can move now\n! node/n4 takes no replicas now: it is still joining\n"; text != want {
		t.Errorf("got %q, want %q", text, want)
	}
}
