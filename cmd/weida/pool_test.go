package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// shows runs a command whose output must match each pattern.
func (s *site) shows(status int, command string, patterns ...string) string {
	s.t.Helper()
	out := s.run(status, "", command)
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out) {
			s.t.Errorf("weida %s lacks %q:\n%s", command, pattern, out)
		}
	}
	return out
}

// lacks fails if an output has one of the texts.
func (s *site) lacks(out string, texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		if strings.Contains(out, text) {
			s.t.Errorf("the output has %q:\n%s", text, out)
		}
	}
}

// manifests writes documents of the form "KIND NAME SPEC" to a file, and returns the flag that reads it.
func (s *site) manifests(documents ...string) string {
	var text strings.Builder
	for _, d := range documents {
		parts := strings.SplitN(d, " ", 3)
		fmt.Fprintf(&text, "---\n{kind: %s, metadata: {name: %s}, spec: %s}\n", parts[0], parts[1], parts[2])
	}
	return " -f " + s.write("manifests.yaml", text.String())
}

func TestPoolCommands(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newDisaster(t, 1)
	s.shows(0, "get all", "create queue NAME")
	s.shows(exit.Refused, "create queue a --pool p", `The pool "p" does not exist`)
	s.shows(0, "create pool p --durability written --replicas 1 --wait --timeout 2m", "^pool/p ready$")
	s.shows(0, "create pool other --dry-run", "would be created")
	s.shows(exit.Refused, "create pool p --expected-version 0", "pool/p refused")
	s.shows(0, "create queue a --pool p --wait", "^queue/a ready$")
	s.shows(exit.Refused, "create queue b --pool p --durability flushed", "durability written")
	s.run(0, "", "create queue p --wait")
	s.run(0, "", "pub a x --count 3")
	s.run(0, "", "pub p x")

	s.shows(0, "get pools", `^NAME +PHASE +REPLICAS +DURABILITY +QUEUES +MESSAGES +ON DISK +LEADER +AGE$`,
		`^p +Ready +1 +written +1 +3 +[1-9].*B +n1 `)
	s.shows(0, "get queues", ` POOL$`, `^a +Ready +1 +written +3 .* p$`, `^p +Ready .* -$`)
	s.lacks(s.shows(0, "get all -o wide", `\ANAME .* QUEUES `, `^\nNAME .* POOL$`), "amq.pool")
	s.lacks(s.run(0, "", "get queue p"), "POOL")
	s.lacks(s.shows(0, "describe pool p", `queues +1$`, `3 ready \+ 0 unsettled$`, `placement +n1`), "WHY MESSAGES WAIT")
	s.lacks(s.shows(0, "describe queue a", `pool +p, whose`, "log of its pool"), "on disk", "none yet")
	s.shows(0, "status", `^healthy +pool/p +n1 `)

	s.run(0, "", "apply"+s.manifests(
		"QueueDefaults shop {match: shop/*, pools: [shared], queue: {limits: {messages: 9}}}", "Pool shared {}"))
	s.shows(0, "get queuedefaults", "pools shared$")
	s.run(0, "", "create queue shop/in --wait")
	s.run(0, "", "create queue shop/out --pool= --wait")
	s.shows(0, "get queues", `^shop/in .* shared$`, `^shop/out .* -$`)
	s.run(0, "", "apply"+s.manifests("QueueDefaults shop {match: shop/*, pools: [shared]}"))
	s.lacks(s.shows(0, "apply-defaults --yes", "^queue/shop/in configured$"), "pool:")
	s.shows(0, "describe queue shop/in", `^ +pool shared$`)

	s.run(0, "", "client add app --out app --admin a")
	s.shows(0, "get all --context app/context.yaml", `^a +Ready .* p$`)
	s.shows(0, "export --context app/context.yaml", "^pool/p: the export lacks it")

	s.shows(exit.Refused, "delete pool p", "It still has queues")
	s.run(0, "", "delete queue a --drain-deadline 0s --wait --yes")
	s.shows(0, "delete pool p --wait", "^pool/p deleting$", "^pool/p deleted$")
}

func TestPoolManifests(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newDisaster(t, 3)
	s.run(0, "", "status --wait healthy")
	file := s.manifests("Queue outer {delivery: {deadLetterQueue: inner}}",
		"Queue inner {pool: p, delivery: {deadLetterQueue: failed}}", "Queue failed {replicas: 1}",
		"Pool p {replicas: 1, durability: written}")
	s.shows(exit.Unhealthy, "diff"+file, `^\+ +pool: p$`, `^--- pool/p, there is none$`)
	s.shows(0, "apply --dry-run"+file, "^queue/inner would be created$")
	s.shows(0, "apply --wait"+file, `\Apool/p created$`, "^queue/outer ready$")
	s.lacks(s.run(0, "", "apply"+file), "configured", "created", "warning: queue/inner")
	s.run(0, "", "diff"+file)

	for _, spec := range []string{"{pool: new, stream: true}", "{pool: new, durability: written}", "{pool: absent}"} {
		s.shows(exit.Refused, "diff"+s.manifests("Pool new {}", "Queue q "+spec), "^queue/q refused")
	}
	s.shows(exit.Refused, "diff"+s.manifests("Pool new {}", "Queue failed {pool: new}"), "^queue/failed refused")

	// The pool can grow only after the dead-letter queue, and the queue fits only after the pool.
	file = s.manifests("Queue inner {pool: p, replicas: 3, delivery: {deadLetterQueue: failed}}",
		"Pool p {replicas: 3, placement: {nodes: [n1, n2, n3]}}", "Queue failed {replicas: 3}")
	s.shows(0, "apply --wait --timeout 2m"+file, "^pool/p configured$", "^queue/inner unchanged$")
	s.shows(exit.Refused, "apply"+s.manifests("Pool p {durability: written}"), "for all its queues")

	_, exported, notes := s.streams("export", "--replicas", "1")
	for _, want := range []string{
		"name: p\nspec:\n  replicas: 1\n  durability: flushed\n---", "name: inner\nspec:\n  delivery:", "  pool: p\n",
		"pool/p: spec.placement is left out",
	} {
		if !strings.Contains(exported+notes, want) {
			t.Errorf("the export lacks %q:\n%s%s", want, exported, notes)
		}
	}
}

// poolsToBackUp fills a queue of each sort, and returns the messages of each.
func poolsToBackUp(s *disaster) map[string]string {
	s.run(0, "", "apply --wait"+s.manifests("Pool p {}", "Pool shared {}", "Pool unused {durability: written}",
		"Queue jobs {pool: p, delivery: {deadLetterQueue: failed}}", "Queue failed {pool: shared}",
		"Queue plain {delivery: {deadLetterQueue: jobs}}", "QueueDefaults shop {match: shop/*, pools: [p]}"))
	s.run(0, "", "create queue shop/a --wait")
	s.run(0, "", "create queue shop/empty --wait")
	want := make(map[string]string)
	for _, queue := range []string{"jobs", "failed", "plain", "shop/a"} {
		want[queue] = s.publish(queue, queue, 600, "")
	}
	return want
}

func TestBackupOfPools(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newDisaster(t, 3)
	s.run(0, "", "status --wait healthy")
	want := poolsToBackUp(s)
	s.shows(0, "backup --out all", "^pool/unused saved$", ": 2,?400 messages$")
	s.lacks(s.shows(0, "backup --out one --queue jobs", "^pool/p saved$"), "pool/shared", "pool/unused")

	small := newDisaster(t, 1)
	restore := "restore " + s.path("all")
	out := small.shows(exit.Refused, restore, "pool/p: it has 3 replicas", "nothing was changed")
	small.lacks(out, "queue/jobs", "queue/shop")
	small.shows(0, restore+" --adapt --dry-run", "would load")
	small.lacks(small.shows(0, restore+" --adapt --queue jobs", "^pool/p created$"), "pool/shared", "pool/unused")
	small.shows(0, "get pool p -o json", `"wantedReplicas":3`)

	small.shows(exit.Refused, restore+" --queue shop/a", "pool/p: its replicas 1 and durability flushed weaken 1 queue")
	small.shows(0, restore+" --adapt", "weaken 2 queues", "^queue/jobs unchanged$", "^pool/unused created$")
	small.lacks(small.shows(0, restore+" --adapt", ": 0 messages$"), "created", "weaken")
	small.shows(0, "describe queue shop/a", `^ +pool p$`)
	for queue, lines := range want {
		small.shows(0, "describe queue "+queue, "600 in = 600 ready")
		if got := small.receive(queue, 600); got != lines {
			t.Errorf("%s has other messages after the restore:\n%s", queue, got)
		}
	}

	// A stronger pool that exists gives its replicas to the queue.
	small.run(0, "", "backup --out small --queue shop/a")
	s.run(0, "", "delete queue shop/a --drain-deadline 0s --wait --yes")
	s.shows(0, "restore "+small.path("small"), "^queue/shop/a created: 600 messages$")
	s.shows(0, "get queue shop/a", `^shop/a +Ready +3 +flushed +600 `)
}

func TestQuorumOfAPool(t *testing.T) {
	tier.System(t)
	t.Parallel()
	d := newDisaster(t, 3)
	d.run(0, "", "status --wait healthy")
	d.run(0, "", "apply --wait"+d.manifests("Pool p {}", "Queue a {pool: p}", "Queue b {pool: p}", "Queue pool/p {}"))
	lines := d.publish("a", "a", 5, "--want replicated:3:flushed")
	d.shows(0, "quorum describe pool/p queue/pool/p", `^Group: +pool/p$`, `^Group: +queue/pool/p$`)
	d.until("pool/p", 1, "quorum transfer-leader pool/p n1 --wait")
	d.shows(exit.Refused, "quorum transfer-leader a n2", "name pool/p instead")
	d.shows(exit.Refused, "quorum recover pool/p --dry-run", "needs no recovery")

	d.kill("n2", "n3")
	d.check(d.nodes["n1"].stop())
	d.shows(0, "quorum recover --config c/n1/node.yaml --yes", `^pool/p +n1 +\d+ +\d+ +5 +- +keep$`)
	d.start("n1")
	d.until("would be acknowledged", 2, "quorum acknowledge-loss pool/p --dry-run")
	if got := d.receive("a", 5); got != lines {
		t.Errorf("the recovered queue has %q", got)
	}
	d.shows(exit.Refused, "quorum acknowledge-loss pool/absent", `"absent"`)
	out := d.shows(0, "quorum acknowledge-loss pool/p", "^queue/a acknowledged: the loss from offset 5 on",
		"^queue/b acknowledged")
	d.lacks(out, "queue/pool/p")
	d.shows(0, "quorum acknowledge-loss pool/p", "no queue has a data-loss event")
	d.until("queue/pool/p acknowledged", 1, "quorum acknowledge-loss queue/pool/p")
}
