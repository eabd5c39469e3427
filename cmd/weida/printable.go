package main

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// printable returns a user's text for a terminal. Text with a control character or invalid UTF-8 is quoted.
func printable(s string) string {
	if !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// printableWord is printable for text among other words, so it also quotes empty text, spaces and quotes.
func printableWord(s string) string {
	if s == "" || strings.ContainsAny(s, ` "`) {
		return strconv.Quote(s)
	}
	return printable(s)
}
