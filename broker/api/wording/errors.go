package wording

import (
	"errors"
	"reflect"
	"slices"
	"strings"

	"weida/internal/text/input/document"
	"weida/internal/text/spelling"
)

// Distinct joins errors, each text once.
func Distinct(errs ...error) error {
	var left []error
	for _, e := range Flatten(errors.Join(errs...)) {
		if !slices.ContainsFunc(left, func(l error) bool { return l.Error() == e.Error() }) {
			left = append(left, e)
		}
	}
	return errors.Join(left...)
}

// Flatten splits joined errors.
func Flatten(err error) []error {
	if err == nil {
		return nil
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}
	var all []error
	for _, e := range joined.Unwrap() {
		all = append(all, Flatten(e)...)
	}
	return all
}

// readError rewords an error for a command that publishes nothing, where "the message was not stored" would mislead.
type readError struct{ err error }

// AsRead rewords err, which may be nil, for a command that publishes nothing.
func AsRead(err error) error {
	if err == nil {
		return nil
	}
	return &readError{err}
}

func (e *readError) Error() string {
	const unchanged = "Nothing was changed."
	return strings.NewReplacer("The message was not stored.", unchanged, "Nothing was stored or changed.", unchanged).
		Replace(e.err.Error())
}

func (e *readError) Unwrap() error { return e.err }

// NearestKey returns the key that a decoding error reports as unknown, and the path of the closest key of t. Either
// may be "". tag is the struct tag that names the keys.
func NearestKey(err error, t reflect.Type, tag string) (unknown, path string) {
	e, ok := errors.AsType[*document.Error](err)
	if !ok || e.UnknownField == "" {
		return "", ""
	}
	names, paths := keysOf(t, tag, "")
	if i := slices.Index(names, e.UnknownField+"s"); i >= 0 { // before a key of the same name elsewhere
		path = paths[i]
	} else if i := spelling.Nearest(e.UnknownField, names); i >= 0 {
		path = paths[i]
	}
	return e.UnknownField, path
}

// keysOf returns the names and the paths of all keys of a struct.
func keysOf(t reflect.Type, tag, prefix string) (names, paths []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if name, _, _ := strings.Cut(t.Field(i).Tag.Get(tag), ","); name != "" && name != "-" {
			innerNames, innerPaths := keysOf(t.Field(i).Type, tag, prefix+name+".")
			names = append(append(names, name), innerNames...)
			paths = append(append(paths, prefix+name), innerPaths...)
		}
	}
	return names, paths
}
