package queue

// Crowded is the former name of SubscriptionsFull.
//
// Deprecated: Use SubscriptionsFull.
const Crowded = SubscriptionsFull

// Behind is the former name of CanAssign.
//
// Deprecated: Use CanAssign.
func (s *State) Behind() bool { return s.CanAssign() }
