package wal

import (
	"sort"
	"sync"
	"sync/atomic"

	"weida/segment"
)

const (
	// recentBodyMax is the largest body that is kept. A larger append is in the page cache anyway.
	recentBodyMax = 16 << 10
	// recentLogBytes and recentStoreBytes bound what one log keeps, and what all logs of a store keep.
	recentLogBytes   = 1 << 20
	recentStoreBytes = 16 << 20
	// recentSlotBytes is counted for each place in the list, also after its body was read.
	recentSlotBytes = 64
)

// recentBodies keeps the small bodies of the latest appends in memory until their first read. A consumer that keeps up
// then reads no file, so the log's appends can stay direct writes.
//
// A log begins to keep bodies when one is read. It stops when it has to drop one unread, so a log without readers, such
// as a follower's, keeps none.
//
// With 128 queues and consumers, this raises the rate by a quarter, and saves over a quarter of the device's requests.
// That is the median of three alternating runs of bench sweep --queues 128 --consume on two cores, against a build
// whose fetchBody always reads the file.
type recentBodies struct {
	storeBytes *atomic.Int64 // the sum of bytes over the logs of the store
	wanted     atomic.Bool

	mu    sync.Mutex
	list  []Body // by ref; the Payload is nil after its read, but never in the first element
	bytes int64
}

// add keeps copies of the bodies of an append.
func (r *recentBodies) add(bodies []Body) {
	if len(bodies) == 0 || !r.wanted.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var added int64
	for _, b := range bodies {
		if n := len(r.list); len(b.Payload) <= recentBodyMax && (n == 0 || r.list[n-1].Ref.Less(b.Ref)) {
			r.list = append(r.list, Body{b.Ref, append([]byte{}, b.Payload...)})
			added += recentSlotBytes + int64(len(b.Payload))
		}
	}
	r.bytes += added
	if r.storeBytes.Add(added) > recentStoreBytes || r.bytes > recentLogBytes {
		r.dropLocked()
	}
}

// take removes a body and returns it, or returns nil if it is not kept.
func (r *recentBodies) take(ref segment.BodyRef) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wanted.Store(true)
	i := sort.Search(len(r.list), func(i int) bool { return !r.list[i].Ref.Less(ref) })
	if i == len(r.list) || r.list[i].Ref != ref {
		return nil
	}
	payload := r.list[i].Payload
	r.list[i].Payload = nil
	freed := int64(len(payload))
	for len(r.list) > 0 && r.list[0].Payload == nil {
		r.list = r.list[1:]
		freed += recentSlotBytes
	}
	r.bytes -= freed
	r.storeBytes.Add(-freed)
	return payload
}

// drop frees the memory of a log that is idle or closed.
func (r *recentBodies) drop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropLocked()
}

func (r *recentBodies) dropLocked() {
	if len(r.list) > 0 {
		r.wanted.Store(false)
	}
	r.storeBytes.Add(-r.bytes)
	r.list, r.bytes = nil, 0
}
