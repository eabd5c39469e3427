package activity

// Dormant has the dormant queues for which a node reports the counts. The zero value has none.
type Dormant struct {
	Queues uint64
	Depth  uint64                               // of all of them
	Find   func(uid uint64) (_ Counts, ok bool) // its results never change
}

func (d Dormant) counts(uid uint64) (_ Counts, ok bool) {
	if d.Find == nil {
		return Counts{}, false
	}
	return d.Find(uid)
}
