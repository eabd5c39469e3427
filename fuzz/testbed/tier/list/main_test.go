package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func source(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte("package p\n" + text)} }

func TestList(t *testing.T) {
	root := fstest.MapFS{
		".git": source("a file in a linked working tree"),
		"a/a_test.go": source(`
			func TestDefault(t *testing.T) {}
			func TestSearch(t *testing.T) { tier.Search(t) }
			func TestSystem(t *testing.T) { tier.System(t, tier.Root) }
			func TestLong(t *testing.T) { tier.Long(t) }`),
		"b/c/c_test.go":        source(`func TestCut(t *testing.T) { tier.System(t, tier.PowerCuts) }`),
		"b/testdata/d_test.go": source(`func TestData(t *testing.T) { tier.System(t) }`),
	}
	for tier, want := range map[string]string{
		"search": "a ./a ^(TestSearch)$",
		"system": "a ./a ^(TestSystem)$; powercut ./b/c ^(TestCut)$",
		"long":   "a ./a ^(TestSystem|TestLong)$; powercut ./b/c ^(TestCut)$",
	} {
		if lines, err := list(root, tier); err != nil || strings.Join(lines, "; ") != want {
			t.Errorf("%s: got %q, %v; want %s", tier, lines, err, want)
		}
	}
}

func TestTierInAnotherPlaceIsAnError(t *testing.T) {
	for _, text := range []string{
		`func TestLate(t *testing.T) { t.Parallel(); tier.System(t) }`,
		`func helper(t *testing.T) { tier.Long(t) }`,
	} {
		if _, err := list(fstest.MapFS{"a_test.go": source(text)}, "search"); err == nil {
			t.Errorf("accepted: %s", text)
		}
	}
}

func TestRepositoryStatesTiersInFirstLines(t *testing.T) {
	if lines, err := list(os.DirFS("../../../.."), "long"); err != nil || len(lines) == 0 {
		t.Errorf("%d lines: %v", len(lines), err)
	}
}
