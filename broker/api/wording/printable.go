// Package wording formats names, values and errors for the command line's output.
package wording

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/internal/text/shell"
)

// Printable returns a user's text for a terminal. Text with a control character or invalid UTF-8 is quoted.
func Printable(s string) string {
	if !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// Visible escapes the characters of a formatted text that a terminal would obey or hide, or that reorder a line, such
// as U+202E. Line ends and tabs stay.
func Visible(s string) string {
	return escape(s, func(r rune) bool { return isControl(r) || isInvisible(r) })
}

func isControl(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }

// CopyVisible copies a body to a terminal. It escapes control characters, those that reorder a line, and bytes that are
// no UTF-8. Line ends and tabs stay.
func CopyVisible(to *bufio.Writer, body io.Reader) error {
	in := bufio.NewReader(body)
	for {
		r, size, err := in.ReadRune()
		switch {
		case err == io.EOF: //nolint:errorlint // a lost connection may wrap it
			return nil
		case err != nil:
		case r == utf8.RuneError && size == 1:
			_ = in.UnreadRune()   // a rune was just read
			b, _ := in.ReadByte() // it is in the buffer
			_, err = fmt.Fprintf(to, `\x%02x`, b)
		case isControl(r) || unicode.Is(unicode.Bidi_Control, r):
			_, err = to.WriteString(Visible(string(r)))
		default:
			_, err = to.WriteRune(r)
		}
		if err != nil {
			return err
		}
	}
}

func isInvisible(r rune) bool { return unicode.In(r, unicode.Cf, unicode.Zl, unicode.Zp) }

// Word is printable for text among other words, so it also quotes empty text, spaces and quotes.
func Word(s string) string {
	if s == "" || strings.ContainsAny(s, ` "`) {
		return strconv.Quote(s)
	}
	return Printable(s)
}

// Name is printable for the name of a resource. It cuts a name that is too long to be valid.
func Name(name string) string {
	if len(name) > control.NameMax {
		name = cutText(name, shownMax) + "…"
	}
	return Printable(name)
}

// Limits of the text of an error, in bytes.
const (
	errorWordMax = 1024
	errorLineMax = 4096
	shownMax     = 40 // of what is too long
)

// Error returns an error for a terminal. Errors repeat what the user gave, so it cuts words and lines that are too
// long to read, and escapes control characters.
func Error(err error) string {
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		words := strings.Split(line, " ")
		for j, word := range words {
			words[j] = withoutMiddle(word, errorWordMax, shownMax)
		}
		lines[i] = Visible(withoutMiddle(strings.Join(words, " "), errorLineMax, errorLineMax/8))
	}
	return strings.Join(lines, "\n")
}

// withoutMiddle keeps only some bytes at each end of a text that is longer than limit.
func withoutMiddle(s string, limit, keep int) string {
	if len(s) <= limit {
		return s
	}
	return cutText(s, keep) + "…" + strings.ToValidUTF8(s[len(s)-keep:], "")
}

func cutText(s string, n int) string { return strings.ToValidUTF8(s[:n], "") }

func escape(s string, selects func(rune) bool) string {
	var b strings.Builder
	for _, r := range s {
		if selects(r) {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// Resource returns KIND/NAME.
func Resource(kind control.Kind, name string) string {
	return adminclient.Word(kind) + "/" + Name(name)
}

// Self returns the command that started this process, for hints that the user can copy.
func Self() string {
	exe, err := os.Executable()
	if err == nil && strings.Contains(exe, string(filepath.Separator)+"go-build") {
		return "go run ./cmd/weida"
	}
	return os.Args[0]
}

// ShellQuote quotes a path for a shell.
func ShellQuote(path string) string { return shell.Quote(path) }
