// Package shell writes the commands that messages suggest, so that a user can paste them into a POSIX shell.
package shell

import "strings"

// safe lists the characters that need no quoting.
const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+=:@%"

// Quote returns a text as one word of a command.
func Quote(text string) string {
	if text == "" || strings.ContainsFunc(text, func(r rune) bool { return !strings.ContainsRune(safe, r) }) {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	return text
}
