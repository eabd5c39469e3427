package lint_test

import (
	"os"
	"regexp"
	"testing"
)

// A Celery worker with one of these pools goes on with its task after its connection is closed.
func TestPoisonRunbookStopsCeleryWorkersFirst(t *testing.T) {
	text, err := os.ReadFile("docs/operations/incidents.md")
	if err != nil {
		t.Fatal(err)
	}
	before := regexp.MustCompile("(?s)Stop a Celery worker[^.]*`solo`[^.]*`threads`.*weida close")
	if !before.Match(text) {
		t.Error("the runbook does not say to stop such a worker before it is closed")
	}
}
