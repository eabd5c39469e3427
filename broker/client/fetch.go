package client

import "weida/broker/wire"

// fetchWindow limits the bytes that the broker sends ahead on a paced stream; see wire.Fetch. Its fields are guarded by
// Consumer.mu.
type fetchWindow struct {
	passed uint64 // the bytes of the deliveries that no longer wait for the application
	limit  uint64 // what the broker was told last
	size   uint64 // limit less passed at that time; 0 if the stream is not paced
}

// fetchBeyondLocked moves the window beyond a delivery. It tells the broker once half of the window is used.
func (k *Consumer) fetchBeyondLocked(d *Delivery) {
	a := d.stream
	w := &a.fetch
	w.passed += d.size
	d.size = 0
	if w.size == 0 || k.o.Gate == nil || a != k.stream || k.withdrawing || w.passed+w.size/2 < w.limit {
		return
	}
	w.size = max(k.o.Gate.Window(), 1)
	if limit := w.passed + w.size; limit > w.limit {
		w.limit = limit
		a.buf = wire.Append(a.buf, &wire.Fetch{Limit: limit})
		k.writeNowLocked(a)
	}
}
