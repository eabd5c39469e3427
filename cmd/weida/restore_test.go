package main

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// restoreSite has two clusters of one node. Commands go to the first, unless they end in onTarget.
type restoreSite struct{ *site }

const onTarget = " --context target/admin/context.yaml"

func newRestoreSite(t *testing.T) restoreSite {
	s := restoreSite{newSite(t)}
	for _, folder := range []string{"c", "target"} {
		s.run(0, "", fmt.Sprintf("init --out %s n1=%s", folder, s.address()))
		s.serve(folder+"/n1", "")
		s.run(0, "", "status --wait healthy --context "+folder+"/admin/context.yaml")
	}
	return s
}

// apply applies a queue, and waits until its spec is in effect.
func (s restoreSite) apply(name, spec, where string) {
	s.t.Helper()
	manifest := s.write("queue.yaml", fmt.Sprintf("{kind: Queue, metadata: {name: %s}, spec: {%s}}", name, spec))
	s.run(0, "", "apply --wait -f "+manifest+where)
}

// peeked is a line of `weida peek -o json`.
type peeked struct {
	Attempt                  uint64
	Headers                  map[string]string
	DelaySeconds, TTLSeconds float64
	Dead                     string
}

func (s restoreSite) peek(queue, where string) (list []peeked) {
	s.t.Helper()
	for line := range strings.Lines(s.run(0, "", "peek -o json --count 1000 "+queue+where)) {
		if strings.HasPrefix(line, "{") {
			list = append(list, peeked{})
			s.check(json.Unmarshal([]byte(line), &list[len(list)-1]))
		}
	}
	return list
}

// A restored message has what was left of its delay, of its own time to live and of the queue's. The two times to live
// stay apart, so a change of the queue's acts as it would have on the original.
func TestRestoreKeepsTheTimes(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newRestoreSite(t)
	s.apply("q", "delivery: {ttl: 10h}", "")
	s.run(0, "", "pub q plain --header k=v")
	s.run(0, "", "pub q short --ttl 30m")
	s.run(0, "", "pub q long --ttl 5h")
	s.run(0, "", "pub q delayed --delay 2h")
	s.apply("q", "delivery: {ttl: 1h}", " --yes")
	published := time.Now()
	time.Sleep(2 * time.Second)
	age := time.Since(published).Seconds()
	s.run(0, "", "backup --out b")
	s.run(0, "", "restore b"+onTarget)
	s.run(0, "", "backup --out again"+onTarget) // the age is kept a second time
	s.run(0, "", "delete queue q --drain-deadline 0s --wait --yes"+onTarget)
	s.run(0, "", "restore again"+onTarget)
	check := func(hours ...float64) {
		t.Helper()
		got := s.peek("q", onTarget)
		if len(got) != len(hours) || got[0].Headers["k"] != "v" {
			t.Fatalf("%+v", got)
		}
		about := func(seconds, hours float64) bool { return seconds < hours*3600-age+0.1 && seconds > hours*3600-600 }
		for i, m := range got {
			if !about(m.TTLSeconds, hours[i]) || i == 3 && !about(m.DelaySeconds, 2) {
				t.Errorf("message %d has a ttl of %.1f s and a delay of %.1f s; want a ttl of %v h less %.1f s", i,
					m.TTLSeconds, m.DelaySeconds, hours[i], age)
			}
		}
	}
	check(1, 0.5, 1, 1)
	s.apply("q", "delivery: {ttl: 24h}", onTarget)
	check(24, 0.5, 5, 24)
}

// A queue that is exactly full of dead messages is restored with its own limits. With one byte less, the dry run fails.
func TestRestoreOfAQueueFullOfDeadMessages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newRestoreSite(t)
	const count, full = 40, 40 * (4 + control.MessageOverhead)
	spec := func(bytes int) string {
		return fmt.Sprintf("limits: {bytes: %d}, delivery: {deadLetterQueue: failed}", bytes)
	}
	s.apply("q", spec(full), "")
	s.run(0, "", "pub q --lines "+s.write("lines", strings.Repeat("body\n", count)))
	s.run(0, "", fmt.Sprint("sub q --settle reject --count ", count))
	s.run(0, "", "backup --out b")

	s.apply("q", spec(full-1), onTarget)
	s.run(exit.Refused, fmt.Sprint("the backup needs ", full), "restore b --dry-run"+onTarget)
	s.run(0, "", "delete queue q --drain-deadline 0s --wait"+onTarget)
	s.run(0, "would load", "restore b --dry-run"+onTarget)
	s.run(0, "restored", "restore b"+onTarget)
	for _, m := range s.peek("q", onTarget) {
		if m.Dead != "rejected" || m.Attempt != 1 || len(m.Headers) != 0 {
			t.Fatalf("%+v", m)
		}
	}
	s.apply("failed", "", onTarget)
	s.until("weida-reason=rejected weida-attempts=1", count, "peek failed --count 1000"+onTarget)
	s.run(0, "unchanged", "restore b"+onTarget)
}

// A backup keeps who wrote an origin, and who set a dead-letter queue.
func TestRestoreGivesNoNewPermission(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newRestoreSite(t)
	s.apply("failed", "", "")
	s.apply("salaries", "delivery: {deadLetterQueue: failed}", "")
	s.run(0, "", "pub salaries dead --ttl 1ms")
	s.until("weida-reason", 1, "peek failed")
	s.run(0, "", "client add app --out app --publish failed --publish own --consume own --admin own")
	const asApp = " --context app/context.yaml"
	s.run(0, "", "pub failed forged --header weida-origin-queue=salaries"+asApp)
	s.run(0, "", "create queue own --dead-letter-queue failed --wait"+asApp)
	s.run(0, "", "client revoke app --stop")
	s.run(0, "", "pub own late --ttl 1ms")
	s.run(0, "", "backup --out b")

	out := s.run(0, "", "restore b"+onTarget)
	s.run(0, "skipped 1 message (untrusted-origin)", "redrive failed"+onTarget)
	s.run(0, "dead", "peek salaries"+onTarget)
	s.run(0, "forged", "peek failed"+onTarget)
	if !strings.Contains(out, "its dead-letter queue was set by client/app, which is missing") {
		t.Error(out)
	}
	s.until("client app, which does not exist", 2, "describe queue own"+onTarget) // as trouble, and as why it waits
	s.apply("own", "delivery: {deadLetterQueue: failed}", onTarget)
	s.until("weida-origin-queue=own", 1, "peek failed"+onTarget)
}

// A cycle that restored queues form with an existing one is no obstacle, even if all have a ttl.
func TestRestoreClosesACycle(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newRestoreSite(t)
	s.apply("a", "delivery: {deadLetterQueue: b, ttl: 1h}", "")
	s.apply("b", "delivery: {deadLetterQueue: c, ttl: 1h}", "")
	s.run(0, "", "pub a job")
	s.run(0, "", "backup --out b")
	s.apply("c", "delivery: {deadLetterQueue: a, ttl: 1h}", onTarget)
	s.run(0, "would load", "restore b --dry-run"+onTarget)
	s.run(0, "", "restore b"+onTarget)
	for _, queue := range []string{"a", "b", "c"} { // the restored message goes once around
		s.run(0, "job", "sub "+queue+" --count 1 --settle reject"+onTarget)
	}
	s.until("job", 1, "peek a"+onTarget)
}

// A dry run fails while a node is down whose confirmation the run would wait for.
func TestRestoreDryRunSeesANodeThatIsDown(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	n3 := s.serveThree()[2]
	s.run(0, "", "create queue q --replicas 3 --wait")
	s.run(0, "", "pub q x")
	s.run(0, "", "backup --out b")
	s.run(0, "", "purge q --yes")
	s.check(n3.stop())
	s.until("would load", 1, "restore b --dry-run --majority")
	s.run(exit.Refused, "pass --majority", "restore b --dry-run")
	s.until("restored", 1, "restore b --majority")
}

// TestRestoreOfReleasedFormats loads the files that releases have written. Their connector has no valid spec.
func TestRestoreOfReleasedFormats(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	s.serve("c/n1", "")
	s.run(0, "", "status --wait healthy")
	s.until("would be created", 1, "create exchange e --dry-run") // the cluster version has risen
	for _, format := range []string{"v1", "v2"} {
		text := readPage(t, "cmd/weida/internal/archive/testdata/"+format+".hex")
		file, err := hex.DecodeString(strings.ReplaceAll(text, "\n", ""))
		s.check(err)
		s.run(0, "queue/orders created", "restore --adapt --skip-connectors "+s.write(format, string(file)))
		s.run(0, "first\n\nlast\n", "peek orders")
		s.run(0, "deleted", "delete queue orders --drain-deadline 0s --wait --yes")
	}
}

// Dead letters have reached one of two targets when the backup is taken. The restore sends them only to the other.
func TestRestoreSendsNoDeadLetterTwice(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newRestoreSite(t)
	s.apply("fast", "", "")
	s.apply("slow", "limits: {messages: 1}", "")
	s.apply("jobs", "delivery: {deadLetterExchange: dead}", "")
	s.run(0, "", "apply -f "+s.write("dead.yaml",
		"{kind: Exchange, metadata: {name: dead}, spec: {type: fanout, bindings: [{queue: fast}, {queue: slow}]}}"))
	s.run(0, "", "pub slow first")
	s.run(0, "", "pub jobs job --count 5 --ttl 1ms")
	s.until("its dead messages wait: 5 cannot be moved", 1, "describe queue jobs")
	s.run(0, "", "backup --out b")

	s.run(0, "", "restore b --skip-exchanges"+onTarget) // as if it were interrupted before the bindings
	s.until("its dead messages wait: 5 cannot be moved", 1, "describe queue jobs"+onTarget)
	s.run(0, "", "restore b"+onTarget)
	s.run(0, "", "sub slow --count 6"+onTarget)
	s.until("5 dead-lettered", 1, "describe queue jobs"+onTarget)
	if got := s.peek("fast", onTarget); len(got) != 5 {
		t.Errorf("the first target has %d copies of 5 messages", len(got))
	}
}
