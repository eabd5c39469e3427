package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

const faultsPage = "../../docs/internals/testing.md"

var updatePage = flag.Bool("update", false, "write the generated part of the page of faults")

// The page repeats the table, and the table covers every fault that can be simulated.
func TestMatrixIsOnThePage(t *testing.T) {
	text, err := os.ReadFile(faultsPage)
	if err != nil {
		t.Fatal(err)
	}
	want := "\n| counted as | fault of the matrix | how it is made |\n|---|---|---|\n"
	for _, f := range matrix {
		list := strings.Trim(fmt.Sprint(f.rows), "[]")
		want += fmt.Sprintf("| %s | %s | %s |\n", f.kind, strings.ReplaceAll(list, " ", ", "), f.how)
	}
	const begin, end = "<!-- generated: matrix -->\n", "<!-- end -->\n"
	want += "\n"
	before, rest, _ := strings.Cut(string(text), begin)
	table, after, ok := strings.Cut(rest, end)
	switch {
	case !ok:
		t.Fatalf("%s has no generated part", faultsPage)
	case *updatePage:
		if err := os.WriteFile(faultsPage, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case table != want:
		t.Errorf("%s: the table differs from the one in the code; run this test with -update", faultsPage)
	}
	all := []int{1, 2, 3, 4, 5, 6, 9, 17, 18, 19, 20, 21, 22, 23, 24, 29, 30, 39, 47}
	if got := rows(); !slices.Equal(got, all) {
		t.Errorf("faults %v are injected, want %v", got, all)
	}
}

// A fault that never happens is reported.
func TestMissingFault(t *testing.T) {
	s := newStats()
	for _, f := range matrix[1:] {
		s.fault(f.kind)
	}
	var out strings.Builder
	if err := s.complete(&out, 1, enoughSeeds); err == nil || !strings.Contains(out.String(), matrix[0].kind) {
		t.Errorf("%v: %s", err, &out)
	}
	s.fault(matrix[0].kind)
	if err := s.complete(&out, 1, enoughSeeds); err != nil {
		t.Error(err)
	}
}
