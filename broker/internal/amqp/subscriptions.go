package amqp

import "container/list"

// subscriptionList has a channel's subscriptions in the order of their opening. The zero value is empty.
type subscriptionList struct{ list list.List }

func (l *subscriptionList) add(s *subscription) { s.element = l.list.PushBack(s) }

func (l *subscriptionList) remove(s *subscription) { l.list.Remove(s.element) }

func (l *subscriptionList) len() int { return l.list.Len() }

func (l *subscriptionList) all(yield func(*subscription) bool) {
	for e := l.list.Front(); e != nil; e = e.Next() {
		if !yield(e.Value.(*subscription)) {
			return
		}
	}
}

// find returns the first subscription that matches, or nil.
func (l *subscriptionList) find(matches func(*subscription) bool) *subscription {
	for s := range l.all {
		if matches(s) {
			return s
		}
	}
	return nil
}

// subscriptionMarks is a set of subscriptions. The zero value is empty.
type subscriptionMarks map[*subscription]struct{}

func (m *subscriptionMarks) add(s *subscription) {
	if *m == nil {
		*m = make(subscriptionMarks)
	}
	(*m)[s] = struct{}{}
}

// take removes and returns the subscriptions that match.
func (m *subscriptionMarks) take(matches func(*subscription) bool) (list []*subscription) {
	for s := range *m {
		if matches(s) {
			delete(*m, s)
			list = append(list, s)
		}
	}
	if len(*m) == 0 { // the time for a range over a map grows with its largest size
		*m = nil
	}
	return list
}
