//go:build full

package sessiontest

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// mutation is a bug. It replaces a text that occurs once in a file below broker.
type mutation struct {
	name, file string
	old, new   string
	finding    string // a pattern of the failure that it causes
}

// returnedUnseen matches what becomes of an assigned message that returns: it dies, or it is overtaken.
const returnedUnseen = "although there was room|is dropped although|is delivered after a later message"

var mutations = []mutation{
	{
		name: "a publish overtakes credit", file: "client/manual.go",
		old: "if a == nil || k.window == 0 {", new: "if true {",
		finding: "although there was room",
	},
	{
		name: "a cancel returns assigned messages", file: "client/assigned.go",
		old: "if k.window == 0 || !k.o.Manual {", new: "if true {",
		finding: returnedUnseen,
	},
	{
		name: "a change of leader returns assigned messages", file: "client/assigned.go",
		old: "|| !wanted {", new: "|| wanted || true {",
		finding: returnedUnseen,
	},
	{
		name: "an operator's close drops the messages of gets", file: "admin/routes_levers_consumer.go",
		old: "if !s.Has(u.Owner, u.From) {", new: "if !s.Has(u.Owner, u.From) || queue.IsPull(u.ID) {",
		finding: "is dropped although",
	},
	{
		name: "the next token waits behind held messages", file: "rabbit/amqp/debt.go",
		old: "case (crowded || renews) &&", new: "case (crowded || (renews && false)) &&",
		finding: "has ended without a cause: .*token",
	},
	{
		name: "a copy for an absent node is dropped and reported", file: "session/exchange/keeper.go",
		old: "k.bytes > k.router.o.KeptMax", new: "k.bytes > 0",
		finding: "has ended without a cause: .*may have missed messages",
	},
	{
		name: "only the publisher's node knows of a missed copy", file: "rabbit/amqp/missed.go",
		old: "range state.CopyNotes() {", new: "range state.CopyNotes()[:0] {",
		finding: "has not arrived",
	},
	{
		name: "a queue without its owner attracts messages", file: "cluster/owners.go",
		old: "ownerless := q.Ownerless()", new: "ownerless := false",
		finding: "with a delay of .* is misrouted",
	},
	{
		name: "a paused subscriber gives its keys away", file: "session/exchange/rehash.go",
		old: "_, givenUp := m.router.keeper.state(uid)", new: "givenUp, _ := m.router.keeper.state(uid)",
		finding: "the key of the jobs .* is out of order",
	},
	{
		name: "a delayed message is routed at its publish", file: "session/exchange/finder.go",
		old: "if !m.asIfDue {", new: "if false {",
		finding: "with a delay of [1-9].* is misrouted",
	},
	{
		name: "a change of password counts as the client's fault", file: "rabbit/amqp/login.go",
		old: `"the password was changed or revoked")`, new: `"the password was changed").Blaming(frame.BlameClient)`,
		finding: "has used an attempt|is dropped although",
	},
}

// TestMutationsAreFound builds this package with each bug, and expects a session to fail.
func TestMutationsAreFound(t *testing.T) {
	tier.Long(t)
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			out, err := exec.CommandContext(t.Context(), "go", "test", "-tags=full", "-vet=off", "-count=1",
				"-overlay", m.overlay(t), "-timeout=30m", "-run=^TestManySessions$", ".", "-duration=20m").CombinedOutput()
			finding := regexp.MustCompile(`seed \d+: .*(` + m.finding + `).*`).Find(out)
			if err == nil || finding == nil {
				t.Fatalf("no session has failed with %q: %v\n%s", m.finding, err, out)
			}
			t.Logf("%s", finding)
		})
	}
}

// overlay returns a file for the flag -overlay of go test.
func (m mutation) overlay(t *testing.T) string {
	path, err := filepath.Abs(filepath.Join("../../..", m.file))
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(path)
	count := strings.Count(string(source), m.old)
	if err != nil || count != 1 {
		t.Fatalf("%s has %q %d times, want once: %v", path, m.old, count, err)
	}
	dir := t.TempDir()
	mutated, overlay := filepath.Join(dir, "mutated"), filepath.Join(dir, "overlay")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {path: mutated}})
	text := strings.Replace(string(source), m.old, m.new, 1)
	err = errors.Join(err, os.WriteFile(mutated, []byte(text), 0o600), os.WriteFile(overlay, list, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return overlay
}
