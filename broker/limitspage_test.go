package broker

import (
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var updatePage = flag.Bool("update", false, "write the generated part of docs/reference/limits.md")

// limitSubject is a table of the page. A limit belongs to the last subject whose pattern matches its name.
type limitSubject struct{ heading, pattern string }

var limitSubjects = []limitSubject{
	{"Messages", `body|bodies|^message size|of a message|^priority`},
	{"Queues", `queue|message group|delivery policy`},
	{"Producers", `producers|per producer|idempotency|beyond the commit`},
	{"Consumers and readers", `consumer|subscriptions|deliveries|readers|peek|receive|release|handlers`},
	{"Routing", `exchange|binding|routing|routed|copy|copies`},
	{"The cluster", `cluster|registry|watches|^clients|connectors|permissions|election|Raft|leader to be`},
	{"Nodes and disks", `damage|disk|heap|gives up|orderly stop`},
	{"Connections", `connection|per key|unread|not read|redirects`},
	{"The AMQP listener", `AMQP|reply-to`},
	{"The Kafka listener", `Kafka`},
}

func subjectOfLimit(t *testing.T, name string) string {
	for _, s := range slices.Backward(limitSubjects) {
		if regexp.MustCompile(s.pattern).MatchString(name) {
			return s.heading
		}
	}
	t.Fatalf("no pattern of limitSubjects matches the limit %q", name)
	return ""
}

// docs/reference/limits.md shows every limit of a node as it is.
func TestLimitsPage(t *testing.T) {
	const file, begin, end = "../docs/reference/limits.md", "<!-- generated: broker.Limits -->\n", "<!-- end -->\n"
	rows := make(map[string]string) // by heading
	for _, r := range Limits() {
		rows[subjectOfLimit(t, r.Name)] += "| " + r.Name + " | " + r.Default + " | " + r.Beyond + " |\n"
	}
	want := "\n"
	for _, s := range limitSubjects {
		want += "### " + s.heading + "\n\n| number | default | beyond it |\n|---|---|---|\n" + rows[s.heading] + "\n"
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, ok := strings.Cut(rest, end)
	switch {
	case !ok:
		t.Fatal("the page has no generated part")
	case *updatePage:
		if err := os.WriteFile(file, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Error("the page differs from Limits; run this test with -update")
	}
}
