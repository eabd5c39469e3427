//go:build full

package packaging_test

import (
	"strings"
	"testing"
)

// checkProve runs bench and verify from the installed package: against the cluster, and against a single node.
//
// systemd gives each start of a node a new mount namespace. A kill must still not count as a power cut.
func checkProve(t *testing.T, w *host) {
	t.Helper()
	const bench = "weida bench --queues 1,4 --duration 200ms"
	for script, wants := range map[string][]string{
		bench: {"2 of 3 replicas have flushed"},
		`weida verify --record three.jsonl --duration 5s 2>said & until grep -qs 'now kill' said; do sleep 0.1; done
		ssh root@10.0.0.2 systemctl kill --signal KILL weida; wait $!`: {
			"1 kill (n2)", "No node lost power", "replicated:3:flushed", "verdict: passed",
		},
		`weida init --out single n1=10.0.0.100:7443; weida serve --config single/n1/node.yaml >single.log 2>&1 &
		trap "kill $!; wait" EXIT; export WEIDA_CONTEXT=single/admin; weida status --wait healthy
		` + bench + "; weida verify --record one.jsonl --duration 1s": {"the only replica has flushed", "verdict: passed"},
	} {
		out := w.run(t, script)
		t.Log(out)
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("%s does not print %q", script, want)
			}
		}
	}
	w.run(t, "weida status --wait healthy")
}
