package document

import (
	"fmt"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

func parseOnly(text string) error {
	return Each([]byte(text), func(Value) error { return nil })
}

// beyondLimits returns files, each with the cause for which it is refused.
func beyondLimits() map[string]struct{ text, cause string } {
	aliases := "a0: &a0 [x, x, x, x, x, x, x, x, x]\n"
	for i := range 12 {
		aliases += fmt.Sprintf("a%d: &a%[1]d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d, ", i), 9))
	}
	r := strings.Repeat
	return map[string]struct{ text, cause string }{
		"brackets":       {"a: " + r("[", 50_000) + r("]", 50_000), "nest more than 32 deep"},
		"many brackets":  {"a: " + r("[", 1<<20), "nests too deep"},
		"dashes":         {r("- ", 50_000) + "a", "nest more than 32 deep"},
		"mixed nesting":  {r("- ", 20) + r("[", 13) + r("]", 13), "nest more than 32 deep"},
		"JSON":           {r(`{"a":`, 33) + "1" + r("}", 33), "nest more than 32 deep"},
		"open JSON":      {r(`{"a":`, 20_000), "nest more than 32 deep"},
		"long list":      {"[" + r("1,", ValuesMax) + "]", "too large"},
		"long JSON list": {`{"a":[` + r("1,", ValuesMax) + "1]}", "too large"},
		"alias cycle":    {"a: &a [*a]", "nest more than 32 deep"},
		"merge cycle":    {"a: &a {<<: *a}", "nest more than 32 deep"},
		"alias values":   {aliases, "aliases expand"},
		"alias bytes":    {"a: &a " + r("x", 1<<16) + "\nb: [" + r("*a,", 257) + "]", "aliases expand"},
	}
}

func TestBeyondLimits(t *testing.T) {
	tier.Volume(t)
	for name, c := range beyondLimits() {
		err := parseOnly(c.text)
		if err == nil || !strings.Contains(err.Error(), c.cause) || len(err.Error()) > 500 {
			t.Errorf("%s: got %.600v; want %q", name, err, c.cause)
		}
	}
}

func TestWithinLimits(t *testing.T) {
	r := strings.Repeat
	for name, text := range map[string]string{
		"brackets":      r("[", DepthMax) + r("]", DepthMax),
		"dashes":        r("- ", DepthMax) + "a",
		"JSON":          r(`{"a":`, DepthMax) + "1" + r("}", DepthMax),
		"two documents": r("---\na: '"+r(",", ValuesMax-10)+"'\n", 2),
		"long comment":  "# " + r("-", 2*ValuesMax) + "\na: b\n",
	} {
		if err := parseOnly(text); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// BenchmarkRefusal shows the time and memory that a refusal takes.
func BenchmarkRefusal(b *testing.B) {
	for name, c := range beyondLimits() {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if parseOnly(c.text) == nil {
					b.Fatal("the file was accepted")
				}
			}
		})
	}
}
