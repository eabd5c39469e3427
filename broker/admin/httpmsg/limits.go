package httpmsg

import (
	"sync"

	"weida/broker/endpoint"
)

// Limits of the message routes. They are apart from those of the admin API, so neither can starve the other.
const (
	callerBriefRequestsMax = 256
	briefRequestsMax       = 1024 // of all callers
	callerReceivesMax      = 10_000
	receivesMax            = 12_000   // of all callers
	callerBodyMemoryMax    = 64 << 20 // bytes of decoded batches, and of bodies above wire.InlineMax that are held
)

// RequestsMax is the most message requests that a node serves at a time.
const RequestsMax = briefRequestsMax + receivesMax

// requestClass separates long polls from other requests, so that a caller's polls leave it free to settle and publish.
type requestClass int

const (
	briefRequest requestClass = iota
	longPoll
	requestClasses
)

var classLimits = [requestClasses]struct {
	name        string
	caller, all int
}{
	briefRequest: {"message requests", callerBriefRequestsMax, briefRequestsMax},
	longPoll:     {"receives", callerReceivesMax, receivesMax},
}

// usage is what requests in progress have taken.
type usage struct {
	requests [requestClasses]int
	memory   int
}

// messageLimits counts the message requests in progress. The zero value is ready.
type messageLimits struct {
	mu       sync.Mutex
	total    usage                          // guarded by mu
	byCaller map[endpoint.Fingerprint]usage // guarded by mu
}

// share is one request's part of the limits.
type share struct {
	limits *messageLimits
	caller endpoint.Fingerprint
	class  requestClass
	memory int
}

// begin counts a request, or refuses it. The caller must end the share.
func (l *messageLimits) begin(caller endpoint.Fingerprint, class requestClass) (*share, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own, most := l.byCaller[caller], classLimits[class]
	switch {
	case own.requests[class] >= most.caller:
		return nil, overloaded("this client has %d %s under way", most.caller, most.name)
	case l.total.requests[class] >= most.all:
		return nil, overloaded("this node has %d %s under way", most.all, most.name)
	}
	s := &share{limits: l, caller: caller, class: class}
	s.addLocked(1, 0)
	return s, nil
}

// reserve counts n more bytes of memory, or refuses them.
func (s *share) reserve(n int) error {
	l := s.limits
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byCaller[s.caller].memory+n > callerBodyMemoryMax {
		return overloaded("too many batches and bodies without a Content-Length are in memory")
	}
	s.addLocked(0, n)
	return nil
}

// moveTo counts the request in another class, also if that is full.
func (s *share) moveTo(class requestClass) {
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	s.addLocked(-1, 0)
	s.class = class
	s.addLocked(1, 0)
}

func (s *share) end() {
	s.limits.mu.Lock()
	defer s.limits.mu.Unlock()
	s.addLocked(-1, -s.memory)
}

func (s *share) addLocked(requests, memory int) {
	l := s.limits
	own := l.byCaller[s.caller]
	for _, u := range []*usage{&own, &l.total} {
		u.requests[s.class] += requests
		u.memory += memory
	}
	s.memory += memory
	if l.byCaller == nil {
		l.byCaller = make(map[endpoint.Fingerprint]usage)
	}
	if l.byCaller[s.caller] = own; own == (usage{}) {
		delete(l.byCaller, s.caller)
	}
}
