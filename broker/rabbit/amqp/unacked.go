package amqp

import (
	"cmp"
	"slices"
)

// unacked is a delivery that the client must settle.
type unacked struct {
	tag          uint64
	openDelivery // of a subscription, or zero
	openRecord   // of a reader, or zero
}

// unackedList is in order of tag.
type unackedList []unacked

// unackedSet has a channel's unacked deliveries. One that is settled out of order leaves a gap, so that the others need
// not move each time.
type unackedSet struct {
	list unackedList // a gap has only its tag
	gaps int
}

func isGap(u unacked) bool { return u.from == nil && u.reader == nil }

// add takes a delivery with a higher tag than all others.
func (s *unackedSet) add(u unacked) { s.list = append(s.list, u) }

// take removes the delivery with a tag, and with multiple all earlier ones too. With multiple, the tag 0 means all. It
// returns false for an unknown tag.
func (s *unackedSet) take(tag uint64, multiple bool) (taken unackedList, known bool) {
	if tag == 0 && multiple {
		return s.takeAll(), true
	}
	i, found := slices.BinarySearchFunc(s.list, tag, func(u unacked, tag uint64) int { return cmp.Compare(u.tag, tag) })
	switch {
	case !found || isGap(s.list[i]):
		return nil, false
	case multiple || i == 0:
		taken = slices.DeleteFunc(slices.Clone(s.list[:i+1]), isGap)
		s.gaps -= i + 1 - len(taken)
		clear(s.list[:i+1])
		s.list = s.list[i+1:]
	default:
		taken = unackedList{s.list[i]}
		s.list[i] = unacked{tag: tag}
		s.gaps++
	}
	if s.gaps > len(s.list)/2 {
		s.list, s.gaps = slices.DeleteFunc(s.list, isGap), 0
	}
	return taken, true
}

func (s *unackedSet) takeAll() unackedList {
	all := slices.DeleteFunc(s.list, isGap)
	*s = unackedSet{}
	return all
}

// restore undoes take.
func (s *unackedSet) restore(taken unackedList) {
	s.list = append(s.takeAll(), taken...)
	slices.SortFunc(s.list, func(a, b unacked) int { return cmp.Compare(a.tag, b.tag) })
}
