package routing

// slab gives small numbers to values, and uses the numbers of removed values again. The zero value is empty.
type slab[T any] struct {
	items []T
	free  []uint32
}

func (s *slab[T]) add(item T) uint32 {
	if len(s.free) == 0 {
		s.items = append(s.items, item)
		return uint32(len(s.items) - 1)
	}
	id := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	s.items[id] = item
	return id
}

func (s *slab[T]) remove(id uint32) {
	clear(s.items[id : id+1])
	s.free = append(s.free, id)
}
