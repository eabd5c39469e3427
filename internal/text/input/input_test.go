package input

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]uint64{
		"0": 0, "0100": 100, "+7": 7, "100B": 100, "0x1B": 27, "1e3": 1000, "2.0": 2,
		"512Mi": 512 << 20, "512MiB": 512 << 20, "512 mib": 512 << 20, "010Ki": 10 << 10, "1Ti": 1 << 40,
		"1kB": 1e3, "1KB": 1e3, "1MB": 1e6, "1GB": 1e9, "2 TB": 2e12,
	} {
		if got, err := ParseSize(text); err != nil || got != want {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for text, cause := range map[string]string{
		"": "not a whole", "-1": "not a whole", "Mi": "not a whole", "1.5": "not a whole", "1/1": "not a whole",
		"1e999999999": "not a whole", "1G": "ambiguous", "1Gb": "ambiguous", "1.5GiB": "fraction",
		"1.000MB": "separators", "1 000": "separators", "8388608Ti": "too large", "1e99": "too large",
	} {
		if got, err := ParseSize(text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %d, %v; want %q", text, got, err, cause)
		}
	}
}

func TestLines(t *testing.T) {
	for _, c := range []struct {
		text string
		want []string
		end  string
	}{
		{"", nil, "EOF"},
		{"\uFEFF", nil, "EOF"},
		{"\uFEFFabcd\r\n\r\nb", []string{"abcd", "", "b"}, "EOF"},
		{"a\rb\n\xe9\x00\r\r\n", []string{"a\rb", "\xe9\x00\r"}, "EOF"},
		{"\xef", []string{"\xef"}, "EOF"},
		{"\xff\xfea\x00\r\x00\n\x00\x3d\xd8\x00\xde", []string{"a", "😀"}, "EOF"},
		{"\xfe\xff\x00a\x00\n", []string{"a"}, "EOF"},
		{"\xff\xfea\x00\n\x00b\x00c", []string{"a"}, "line 2 is not valid UTF-16"},
		{"\xff\xfe\x00\x00a\x00\x00\x00", nil, "UTF-32"},
		{"a\nabcde\n", []string{"a"}, "line 2 has more than 4 bytes"},
		{strings.Repeat("a", 100), nil, "line 1 has more than 4 bytes"},
	} {
		for _, r := range []io.Reader{strings.NewReader(c.text), iotest.OneByteReader(strings.NewReader(c.text))} {
			lines := NewLines(r, 4)
			var got []string
			line, err := lines.Next()
			for ; err == nil; line, err = lines.Next() {
				got = append(got, string(line))
			}
			if !slices.Equal(got, c.want) || !strings.Contains(err.Error(), c.end) {
				t.Errorf("%q: got %q, %v; want %q, %s", c.text, got, err, c.want, c.end)
			}
		}
	}
}

// forbiddenReader fails the test when it is read.
type forbiddenReader struct{ t *testing.T }

func (r forbiddenReader) Read([]byte) (int, error) {
	r.t.Error("read past the first line")
	return 0, errors.New("no more input yet")
}

// A line from a pipe is returned before any more input arrives.
func TestLinesDoNotReadAhead(t *testing.T) {
	for _, text := range []string{"\n", "\uFEFF\n", "\xff\xfe\n\x00"} {
		line, err := NewLines(io.MultiReader(strings.NewReader(text), forbiddenReader{t}), 100).Next()
		if err != nil || len(line) != 0 {
			t.Errorf("%q: got %q, %v", text, line, err)
		}
	}
}
