package document

import (
	"strings"
	"testing"
)

func TestAddSpaces(t *testing.T) {
	// Each _ is a space that is missing.
	for _, marked := range []string{
		"a: {b:_{c:_[1]}}_#d\n",
		"a: {\n  b:_{c: 1},\n  d:_[]\n}\n",
		"- a: \"b\"_#c 'd\n  e: 'f''#g'_#h\n",
		"a: &x {b:_{}}\n---\nc: !!str \"é\\\"#\"_#d\n",
		"a: b:{c}\"#d\ne: it's\nf: [g]_#h\n",
		"a: {b: \"c:{d}\", \"e\":\"f\"_#g\n}\n",
		"a: |\n  \"b\"#c\n\n  {d:{e}}\nf: \"g\"_#h\n",
		"a: b\n  \"c\"#d\n# {e:{f}}\n",
	} {
		got, _ := addSpaces(source(strings.ReplaceAll(marked, "_", "")))
		if want := strings.ReplaceAll(marked, "_", " "); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDeepJSONGetsNoHint(t *testing.T) {
	err := parseOnly(strings.Repeat(`{"a":`, 40_000))
	if err == nil || !strings.Contains(err.Error(), "nest more than 32 deep\n") {
		t.Errorf("got %.300v", err)
	}
}
