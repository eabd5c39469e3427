package amqp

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

// find returns a subscription that matches, or nil.
func (m *subscriptionMarks) find(matches func(*subscription) bool) *subscription {
	for s := range *m {
		if matches(s) {
			return s
		}
	}
	return nil
}
