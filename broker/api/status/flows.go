package status

// Flows count the messages that have passed through queues. The fields are those of Live and History.
type Flows struct {
	In, Accepted, Rejected, Purged, Released, Repeats             uint64
	DeadLettered, Redriven, Expired, Exhausted, TimedOut, Dropped uint64
	Streamed, Missed                                              uint64
}

// Add adds the increase from before to now. A count that has decreased adds nothing.
func (f *Flows) Add(before, now Flows) {
	from, to := before.counts(), now.counts()
	for i, sum := range f.counts() {
		*sum += max(*to[i], *from[i]) - *from[i]
	}
}

func (f *Flows) counts() [14]*uint64 {
	return [...]*uint64{
		&f.In, &f.Accepted, &f.Rejected, &f.Purged, &f.Released, &f.Repeats,
		&f.DeadLettered, &f.Redriven, &f.Expired, &f.Exhausted, &f.TimedOut, &f.Dropped, &f.Streamed, &f.Missed,
	}
}
