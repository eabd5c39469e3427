package extension

import (
	"fmt"
	"slices"

	"weida/broker/control/policyfield"
	"weida/internal/varint"
)

// Number describes a field of a T that is stored as one uvarint: a count, a duration or a flag. Its default is 0.
type Number[T any] struct {
	Tag     Tag
	Name    string
	Version uint32 // the cluster version that any other value needs
	Get     func(*T) uint64
	Set     func(*T, uint64)
}

// NumberAt describes the field of a T that has a path; see policyfield.At.
func NumberAt[T any](tag Tag, path string, version uint32) Number[T] {
	field := policyfield.At[T](path)
	return Number[T]{tag, path, version, field.Get, field.Set}
}

// Numbers lists the fields of a T that its fixed layout lacks, in the order of their tags. They are encoded as a block
// of their own, which a command and a snapshot can both carry.
type Numbers[T any] []Number[T]

// Append appends the block. It appends nothing if every field has its default.
func (list Numbers[T]) Append(dst []byte, from *T) []byte {
	w := NewWriter(dst)
	for _, n := range list {
		w.Uint(n.Tag, n.Get(from))
	}
	return w.Finish()
}

// Read reads the rest of r as a block with at least one field. The fields of into must still have their defaults.
func (list Numbers[T]) Read(r *varint.Reader, into *T) {
	if len(r.Rest) == 0 || list.Newest(into).Version != 0 {
		r.Fail("the fields are missing or repeated")
	}
	err := Decode(r.Take(uint64(len(r.Rest))), func(f Field) error {
		i := slices.IndexFunc(list, func(n Number[T]) bool { return n.Tag == f.Tag })
		if i < 0 {
			return f.Unknown()
		}
		value := varint.Reader{Rest: f.Value}
		v := value.Uint()
		list[i].Set(into, v)
		if value.End() != nil || f.Repeated || v == 0 || list[i].Get(into) != v {
			return fmt.Errorf("%s is invalid", list[i].Name)
		}
		return nil
	})
	if err != nil {
		r.Abort(err)
	}
}

// Newest returns the field of v that needs the highest cluster version. Its Version is 0 if all have their defaults.
func (list Numbers[T]) Newest(v *T) (newest Number[T]) {
	for _, n := range list {
		if n.Version > newest.Version && n.Get(v) != 0 {
			newest = n
		}
	}
	return newest
}

// Without returns v with the default in each field of the list.
func (list Numbers[T]) Without(v T) T {
	for _, n := range list {
		n.Set(&v, 0)
	}
	return v
}
