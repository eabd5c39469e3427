// Package fields lets a test go through every field of a spec or a file, so that it also covers those that are added.
package fields

import (
	"reflect"
	"strings"
	"time"
)

// Paths returns the paths of the exported fields below a struct, such as Delivery.Backoff.Max. It follows pointers and
// slices. It leaves out the fields without JSON, which no command can read or set.
func Paths[T any]() []string { return paths(reflect.TypeFor[T](), "") }

func paths(t reflect.Type, at string) (list []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return []string{at[1:]}
	}
	for f := range t.Fields() {
		if f.IsExported() && f.Tag.Get("json") != "-" {
			list = append(list, paths(f.Type, at+"."+f.Name)...)
		}
	}
	return list
}

// Change gives the field at a path another value.
func Change[T any](into *T, path string) {
	v := reflect.ValueOf(into)
	for name := range strings.SplitSeq(path, ".") {
		v = inner(v).FieldByName(name)
	}
	change(inner(v))
}

// inner returns the target of a pointer or the first element of a slice, which it makes if need be.
func inner(v reflect.Value) reflect.Value {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return inner(v.Elem())
	case reflect.Slice:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		return inner(v.Index(0))
	default:
		return v
	}
}

func change(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.Kind() == reflect.Int64: // a duration or a size
		v.SetInt(v.Int() + int64(7*time.Second))
	case v.CanInt():
		v.SetInt(v.Int() + 2)
	case v.CanUint():
		v.SetUint(v.Uint() + 2)
	case v.Kind() == reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"x": "string"}))
	default:
		v.SetString(v.String() + "x")
	}
}
