package admin

import (
	"net/http"
	"sync"

	"weida/broker/admin/httpapi"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// These limits keep connections, watches and slots for mutations free for admins.
const (
	keyRequestsMax    = 64 // concurrent requests of one key without the role admin
	clientRequestsMax = 96 // concurrent requests of all such keys
	clientWatchesMax  = 48 // such keys get no watch while this many are open, unless they have few requests
	// A key with at most fewRequests in progress gets a watch up to firstWatchesMax, so one key cannot take all.
	fewRequests     = 3
	firstWatchesMax = 56
)

// clientRequests counts the requests in progress of keys without the role admin.
type clientRequests struct {
	mu    sync.Mutex
	byKey map[endpoint.Fingerprint]int // guarded by mu
	total int                          // guarded by mu
}

// begin counts a request, or refuses it. The caller must call end unless there is an error.
func (q *clientRequests) begin(r *http.Request, key endpoint.Fingerprint) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.byKey[key] >= keyRequestsMax || q.total >= clientRequestsMax {
		code := wire.NotCommitted
		if httpapi.Reads(r) {
			code = wire.Overloaded
		}
		return httpapi.Refuse(http.StatusServiceUnavailable, code, "too many requests of clients are under way")
	}
	if q.byKey == nil {
		q.byKey = make(map[endpoint.Fingerprint]int)
	}
	q.byKey[key]++
	q.total++
	return nil
}

// watchLimit returns how many watches may be open on the node, including a new one of this key.
func (q *clientRequests) watchLimit(key endpoint.Fingerprint) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.byKey[key] <= fewRequests {
		return firstWatchesMax
	}
	return clientWatchesMax
}

func (q *clientRequests) end(key endpoint.Fingerprint) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total--
	if q.byKey[key]--; q.byKey[key] == 0 {
		delete(q.byKey, key)
	}
}
