package shell

import "testing"

func TestQuote(t *testing.T) {
	for text, want := range map[string]string{
		"a/b": "a/b", "": "''", "it's": `'it'\''s'`, "é\xff": "'é\xff'",
		"a\u202eb": `'a'"$(printf '\342\200\256')"'b'`,
	} {
		if got := Quote(text); got != want {
			t.Errorf("Quote(%+q) is %+q, want %+q", text, got, want)
		}
	}
}
