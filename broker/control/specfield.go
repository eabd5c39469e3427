package control

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"weida/broker/control/extension"
	"weida/internal/varint"
)

// specField is a row of fields.go: one tagged value of a spec S. It is left out while it has its default.
type specField[S any] struct {
	tag         extension.Tag
	snapshotTag extension.Tag // 0 if it is the same
	keyOnly     bool          // a snapshot only names the resources that have the value, which is the byte 1
	// needs returns the field's JSON path and the cluster version that its value needs. That is 0 for the default.
	needs  func(*S) (path string, version uint32)
	append func([]byte, *S) []byte
	read   func(*decoder, *S)
}

func needsIf[S any](path string, version uint32, isSet func(*S) bool) func(*S) (string, uint32) {
	return func(s *S) (string, uint32) {
		if isSet(s) {
			return path, version
		}
		return path, 0
	}
}

// valueField returns the row of a field whose default is its zero value.
func valueField[S any, V comparable](tag extension.Tag, path string, version uint32,
	appendValue func([]byte, V) []byte, readValue func(*decoder) V, at func(*S) *V,
) specField[S] {
	var zero V
	return specField[S]{
		tag:    tag,
		needs:  needsIf(path, version, func(s *S) bool { return *at(s) != zero }),
		append: func(b []byte, s *S) []byte { return appendValue(b, *at(s)) },
		read:   func(d *decoder, s *S) { *at(s) = readValue(d) },
	}
}

func flagField[S any](tag extension.Tag, path string, version uint32, at func(*S) *bool) specField[S] {
	f := valueField(tag, path, version, varint.AppendBool, (*decoder).Bool, at)
	f.keyOnly = true
	return f
}

// numbersField returns the row of a block of numbers. Without a path, a refusal names the number.
func numbersField[S, T any](tag extension.Tag, path string, list *extension.Numbers[T], at func(*S) *T) specField[S] {
	return specField[S]{
		tag: tag,
		needs: func(s *S) (string, uint32) {
			newest := list.Newest(at(s))
			return cmp.Or(path, "spec."+newest.Name), newest.Version
		},
		append: func(b []byte, s *S) []byte { return list.Append(b, at(s)) },
		read:   func(d *decoder, s *S) { list.Read(&d.Reader, at(s)) },
	}
}

// isSet reports whether a spec, which may be nil, has another value than the default.
func (f *specField[S]) isSet(s *S) bool {
	if s == nil {
		return false
	}
	_, version := f.needs(s)
	return version != 0
}

// complete reads the value into a spec, which may be nil.
func (f *specField[S]) complete(d *decoder, s *S) {
	if s == nil || f.isSet(s) {
		d.Fail("the resource is unknown or repeated")
	} else if f.read(d, s); !f.isSet(s) {
		d.Fail("the value is unknown or the default")
	}
}

// specFields are the rows of one kind of spec.
type specFields[S any] []specField[S]

// same reports whether two specs agree in all rows.
func (list specFields[S]) same(a, b *S) bool {
	return !slices.ContainsFunc(list, func(f specField[S]) bool {
		return !bytes.Equal(f.append(nil, a), f.append(nil, b))
	})
}

// require adds the cluster versions that a spec needs. The spec may be nil.
func (list specFields[S]) require(r *requirement, s *S) {
	for _, f := range list {
		if f.isSet(s) {
			path, version := f.needs(s)
			r.add(true, path+" needs", version)
		}
	}
}

// inCommand returns the extension fields of a mutation's spec. A nil spec has none.
func (list specFields[S]) inCommand(s *S) []extensionField {
	if s == nil {
		return nil
	}
	fields := make([]extensionField, 0, len(list))
	for i := range list {
		f := &list[i]
		write := func(add func([]byte)) {
			if f.isSet(s) {
				add(f.append(nil, s))
			}
		}
		read := func(d *decoder) { f.complete(d, s) }
		fields = append(fields, extensionField{f.tag, "a field of a spec", once, write, read})
	}
	return fields
}

// inSnapshot returns the extension fields of a table of resources. Each value begins with the key of its resource. all
// yields the encoded keys and the specs. find reads a key and returns its spec, or nil.
func (list specFields[S]) inSnapshot(all iter.Seq2[[]byte, *S], find func(*decoder) *S) (fields []extensionField) {
	for i := range list {
		f := &list[i]
		write := func(add func([]byte)) {
			for key, s := range all {
				if f.isSet(s) && f.keyOnly {
					add(key)
				} else if f.isSet(s) {
					add(f.append(key, s))
				}
			}
		}
		read := func(d *decoder) {
			s := find(d)
			if f.keyOnly {
				d.Rest = append([]byte{1}, d.Rest...)
			}
			f.complete(d, s)
		}
		fields = append(fields, extensionField{cmp.Or(f.snapshotTag, f.tag), "a field of a spec", repeated, write, read})
	}
	return fields
}
