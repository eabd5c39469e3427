// Package lists has the functions on slices that the standard library lacks.
package lists

import "slices"

// Map returns the result of f for each element, in order. It returns nil for an empty list.
func Map[T, R any](list []T, f func(T) R) []R {
	results := slices.Grow([]R(nil), len(list))
	for _, x := range list {
		results = append(results, f(x))
	}
	return results
}

// Filter returns the elements that match in a new slice, or nil if none does.
func Filter[T any](list []T, matches func(T) bool) (kept []T) {
	for _, x := range list {
		if matches(x) {
			kept = append(kept, x)
		}
	}
	return kept
}

// Lookup returns the first element that matches, and whether there is one.
func Lookup[T any](list []T, matches func(T) bool) (first T, ok bool) {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return list[i], true
	}
	return first, false
}

// First returns the first element that matches, or the zero value.
func First[T any](list []T, matches func(T) bool) T {
	first, _ := Lookup(list, matches)
	return first
}

// Find returns a pointer to the first element that matches, or nil. It copies no element.
func Find[T any](list []T, matches func(*T) bool) *T {
	for i := range list {
		if matches(&list[i]) {
			return &list[i]
		}
	}
	return nil
}

// Count returns the number of elements that match.
func Count[T any](list []T, matches func(T) bool) (n int) {
	for _, x := range list {
		if matches(x) {
			n++
		}
	}
	return n
}

// Sum adds up the results of f for all elements.
func Sum[T any, N ~int | ~int64 | ~uint64](list []T, f func(T) N) (sum N) {
	for _, x := range list {
		sum += f(x)
	}
	return sum
}

// AppendNew appends each of the values that the list does not have yet.
func AppendNew[T comparable](list []T, values ...T) []T {
	for _, x := range values {
		if !slices.Contains(list, x) {
			list = append(list, x)
		}
	}
	return list
}

// TargetsFirst returns the elements, and all that they lead to, each once and after its targets. Only a cycle has an
// element before one of its targets.
func TargetsFirst[T comparable](list []T, targets func(T) []T) (sorted []T) {
	seen := make(map[T]bool)
	var visit func([]T)
	visit = func(list []T) {
		for _, one := range list {
			if !seen[one] {
				seen[one] = true
				visit(targets(one))
				sorted = append(sorted, one)
			}
		}
	}
	visit(list)
	return sorted
}

// TrueLast orders false before true.
func TrueLast(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
