package packaging_test

import (
	"os"
	"regexp"
	"testing"
)

// A node that may not call mincore gets no huge pages. The group @system-service lacks that call.
func TestUnitAllowsMincore(t *testing.T) {
	unit, err := os.ReadFile("deb/weida.service")
	if err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`(?m)^SystemCallFilter=[^~\n]*\bmincore\b`).Match(unit) {
		t.Error("the unit's filter does not allow mincore")
	}
}
