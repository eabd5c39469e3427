package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

func TestAcknowledgeLoss(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 1)
	d.run(0, "", "create queue a --wait")
	d.run(0, "", "create queue b --wait")
	d.run(0, "queue/a has no data-loss event", "quorum acknowledge-loss a")
	recoverCluster := func() {
		t.Helper()
		d.check(d.nodes["n1"].stop())
		d.run(0, "", "quorum recover --config c/n1/node.yaml --copies --yes")
		d.start("n1")
		d.run(0, "", "status --wait healthy")
	}
	const quiet = "weida_data_loss_last_timestamp_seconds 0\n"
	shown := func(want ...string) {
		t.Helper()
		out := d.run(0, "", "status --wait healthy")
		var got []string
		for _, m := range regexp.MustCompile(`queue/(.) is recovered \(DataLoss\)`).FindAllStringSubmatch(out, -1) {
			got = append(got, m[1])
		}
		if _, metrics := d.probe("n1", "/metrics"); !slices.Equal(got, want) ||
			strings.Contains(metrics, quiet) != (len(want) == 0) {
			t.Fatalf("want events of %v, and an alert only then:\n%s", want, out)
		}
	}
	d.run(0, "", "pub a first")
	recoverCluster()
	d.run(0, "queue/a would be acknowledged: the loss from offset 1 on", "quorum acknowledge-loss --all --dry-run")
	d.run(0, "queue/a has later events, which stay: 1", "quorum acknowledge-loss a --term 1")
	shown("a", "b")
	d.run(exit.Refused, "queue/a acknowledged: the loss from offset 1 on", "quorum acknowledge-loss absent queue/a")
	shown("b")
	d.run(0, `"queue":"b","events":[{"fromOffset":0,`, "quorum acknowledge-loss --all -o json")
	shown()
	d.run(0, "acknowledged: after a power cut", "describe queue a")

	d.kill("n1")
	d.start("n1")
	shown()
	recoverCluster()
	shown("a", "b")
	if out := d.run(0, "", "quorum acknowledge-loss a"); strings.Count(out, "acknowledged") != 1 {
		t.Errorf("only the new event is left to acknowledge:\n%s", out)
	}
	d.run(exit.Usage, "name the queues, or use --all", "quorum acknowledge-loss")
}
