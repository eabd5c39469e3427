package lint_test

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// lastOldCommit is the commit whose lines may stay or move, although they break a rule for new code.
const lastOldCommit = "93a2bfd7"

// checkNewCode runs a rule over the files that lastOldCommit does not have. It passes over the lines that have only
// moved there.
func checkNewCode(t *testing.T, rule func(*source) []finding) {
	t.Helper()
	oldFiles := gitLines(t, "ls-tree", "-r", "--name-only", lastOldCommit)
	var findings []finding
	for _, s := range tree(t) {
		if !slices.Contains(oldFiles, s.name) {
			findings = append(findings, rule(s)...)
		}
	}
	if len(findings) == 0 {
		return
	}
	// Each line that a rule for new files refuses has one of these signs.
	old := gitLines(t, "grep", "-h", "-F", "-e", "=", "-e", ";", "-e", "||", lastOldCommit, "--", "*.go")
	oldForms := make(map[string]bool)
	for _, line := range old {
		oldForms[lineForm(line)] = true
	}
	for _, f := range findings {
		text, err := os.ReadFile(f.name)
		if err != nil {
			t.Fatal(err)
		}
		if !oldForms[lineForm(strings.Split(string(text), "\n")[f.line-1])] {
			t.Error(f)
		}
	}
}

// gitLines returns the output of a git command. It skips the test in a copy without the history.
func gitLines(t *testing.T, args ...string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "git", args...).Output()
	if err != nil {
		t.Skipf("the check needs git and the full history to tell new code from old; git %s: %v", args[0], err)
	}
	return strings.Split(string(out), "\n")
}

var qualifier = regexp.MustCompile(`\w+\.`)

// lineForm leaves out of a line what a move to another package changes: spaces, qualifiers, and the case of names.
func lineForm(line string) string {
	return strings.ToLower(strings.Join(strings.Fields(qualifier.ReplaceAllString(line, "")), ""))
}

func TestMovedLinesKeepTheirForm(t *testing.T) {
	const old = "\tr.count, r.last = 0, newSample(now)"
	for line, moved := range map[string]bool{
		"\t\tr.count, r.last = 0, newSample(now)":              true,
		"\trun.Count, run.Last = 0, runner.NewSample(now)":     true,
		"\tr.count, r.last = 1, newSample(now)":                false,
		"\tr.count, r.first = 0, newSample(now)":               false,
		"\tr.count, r.last, r.done = 0, newSample(now), false": false,
	} {
		if got := lineForm(line) == lineForm(old); got != moved {
			t.Errorf("%q counts as moved: %v, want %v", line, got, moved)
		}
	}
}
