package lint_test

import (
	"os/exec"
	"strings"
	"testing"
)

// If a package has tests of its own and an external test that imports the broker, go test compiles everything between
// the two a second time.
func TestNoTestRecompilesTheBroker(t *testing.T) {
	if _, err := load(); err != nil { // Go's test cache then notices a change of any source
		t.Fatal(err)
	}
	out, err := exec.Command("go", "list", "-tags", "full", "-test", "-deps", "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		test, recompiled := strings.CutPrefix(strings.TrimSpace(line), module+"/broker [")
		test = strings.TrimSuffix(test, ".test]")
		if recompiled && test != module+"/broker" {
			t.Errorf("the tests of %s that start nodes belong in another package, such as one of broker/tests", test)
		}
	}
}
