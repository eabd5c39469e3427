// Package shell writes the commands that messages suggest, so that a user can paste them into a POSIX shell.
package shell

import (
	"fmt"
	"strings"
	"unicode"
)

// safe lists the characters that need no quoting.
const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+=:@%"

// Quote returns a text as one word of a command.
func Quote(text string) string {
	if text == "" || strings.ContainsFunc(text, func(r rune) bool { return !strings.ContainsRune(safe, r) }) {
		return "'" + spellInvisible(strings.ReplaceAll(text, "'", `'\''`)) + "'"
	}
	return text
}

// spellInvisible lets printf write the characters that are invisible or reorder a line, such as U+202E. The text
// stands between single quotes.
func spellInvisible(text string) string {
	var b strings.Builder
	for _, char := range strings.Split(text, "") {
		if !unicode.In([]rune(char)[0], unicode.Cf, unicode.Zl, unicode.Zp) {
			b.WriteString(char)
			continue
		}
		b.WriteString(`'"$(printf '`)
		for _, octet := range []byte(char) {
			fmt.Fprintf(&b, `\%03o`, octet)
		}
		b.WriteString(`')"'`)
	}
	return b.String()
}
