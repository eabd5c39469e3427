// Package spelling owns the "did you mean" suggestions for mistyped names.
package spelling

import "strings"

// editsMax is the most edits by which a suggestion may differ from the mistyped word.
const editsMax = 3

// Nearest returns the index of the first of the known words that are closest to word, ignoring case. It returns -1 if
// none is close: a word that needs more than three edits, or shares nothing with the known one, is not a typo of it.
func Nearest(word string, known []string) int {
	best, least := -1, editsMax+1
	word = strings.ToLower(word)
	for i, k := range known {
		if len(word)-len(k) >= least {
			continue // too long to be closer; this bounds the cost of a huge word
		}
		if n := distance(word, strings.ToLower(k)); n < least && n < len(k) {
			best, least = i, n
		}
	}
	return best
}

// Typo is Nearest for a caller that has a better answer than a guess. It also returns -1 if more than half of the
// longer word would have to change.
func Typo(word string, known []string) int {
	i := Nearest(word, known)
	if i < 0 || 2*distance(strings.ToLower(word), strings.ToLower(known[i])) > max(len(word), len(known[i])) {
		return -1
	}
	return i
}

// distance returns the Levenshtein distance in bytes.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j+1]+1, row[j]+1)
		}
	}
	return row[len(b)]
}
