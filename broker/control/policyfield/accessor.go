package policyfield

import (
	"fmt"
	"reflect"
	"strings"
)

// Accessor reads and writes one field of a T as a number. A bool is 0 or 1, and a duration is in nanoseconds.
type Accessor[T any] struct{ index []int }

// At returns the accessor for a path of field names, which it compares in any case. It panics if T lacks the field.
func At[T any](path string) (a Accessor[T]) {
	t := reflect.TypeFor[T]()
	for name := range strings.SplitSeq(path, ".") {
		f, ok := t.FieldByNameFunc(func(n string) bool { return strings.EqualFold(n, name) })
		if !ok {
			panic(fmt.Sprintf("bug: policyfield: %v has no field %s", t, name))
		}
		t, a.index = f.Type, append(a.index, f.Index...)
	}
	return a
}

// Value returns the field itself.
func (a Accessor[T]) Value(of *T) reflect.Value {
	return reflect.ValueOf(of).Elem().FieldByIndex(a.index)
}

// Get returns the field's value.
func (a Accessor[T]) Get(of *T) uint64 {
	switch v := a.Value(of); {
	case v.CanUint():
		return v.Uint()
	case v.CanInt():
		return uint64(v.Int())
	case v.Bool():
		return 1
	}
	return 0
}

// Set changes the field's value.
func (a Accessor[T]) Set(of *T, n uint64) {
	switch v := a.Value(of); {
	case v.CanUint():
		v.SetUint(n)
	case v.CanInt():
		v.SetInt(int64(n))
	default:
		v.SetBool(n != 0)
	}
}
