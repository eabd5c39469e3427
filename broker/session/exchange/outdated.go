package exchange

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/host/wait"
)

// A node that is cut off from all that know the control leader goes on with the bindings that it has. It cannot tell
// that case from a cluster without a majority. It records which bindings it has used, and compares them with the
// current ones when it has caught up.
//
// A node that never returns has only the warning in its log.

// OutdatedFile has that record while the node is cut off, so that a restart does not hide the gap.
const OutdatedFile = "outdated-routes"

const (
	// outdatedLease is how long the node routes before it writes the file again.
	outdatedLease = 5 * time.Second
	// clockSkew is how far the node that creates a queue may be ahead of this one.
	clockSkew = time.Second
	// gapKept is how long the status names a queue that may lack messages.
	gapKept = time.Hour
)

// usedRoutes is the content of OutdatedFile.
type usedRoutes struct {
	// Exchanges has the sorted hashes of the bindings that each used exchange has led to.
	Exchanges map[string][]uint64 `json:"exchanges"`
	Until     time.Time           `json:"until"` // no message was routed later
}

// RouteGap is status.RouteGap.
type RouteGap struct {
	Queue, Exchange string
	Until           int64
}

// outdated follows the messages that are routed while the control leader is silent. Any goroutine may call its methods.
type outdated struct {
	router *Router

	mu     sync.Mutex
	used   usedRoutes // guarded by mu
	cutOff bool       // guarded by mu; Options.CutOff has been true since the first of those messages
	leased time.Time  // guarded by mu; the file has all of used.Exchanges, and this as Until

	gaps     []RouteGap // guarded by mu; the lasting queues that report has found
	gapsSeen time.Time  // guarded by mu; when it has found the last
}

// add is called before a message is routed from an exchange.
func (o *outdated) add(exchange string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, known := o.used.Exchanges[exchange]; !known {
		hashes, exists := o.hashesOf(exchange)
		if !exists {
			return
		}
		if o.used.Exchanges == nil {
			o.used.Exchanges = make(map[string][]uint64)
		}
		o.used.Exchanges[exchange] = hashes
		o.leased = time.Time{}
	}
	o.used.Until = time.Now()
	o.saveIfCutOffLocked()
}

func (o *outdated) hashesOf(exchange string) (hashes []uint64, exists bool) {
	o.router.o.Read(func(s *control.State) {
		_, exists = control.RoutesOf(s).Exchange(exchange)
		walkRoutes(control.RoutesOf(s), exchange, func(hash uint64, _ routing.End) bool {
			hashes = append(hashes, hash)
			return true
		})
	})
	slices.Sort(hashes)
	return hashes, exists
}

// saveIfCutOff is called while the leader stays silent. A link may time out only after the last message.
func (o *outdated) saveIfCutOff() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.used.Exchanges != nil {
		o.saveIfCutOffLocked()
	}
}

func (o *outdated) saveIfCutOffLocked() {
	if !o.cutOff && o.router.o.CutOff() {
		o.cutOff = true
		o.router.o.Dir.Log.Warn("this node is cut off, and routes by the bindings that it last knew; a queue that the " +
			"other nodes bind meanwhile does not get its messages")
	}
	if !o.cutOff || o.used.Until.Before(o.leased) {
		return
	}
	o.leased = o.used.Until.Add(outdatedLease)
	data, err := json.Marshal(usedRoutes{o.used.Exchanges, o.leased})
	if err == nil {
		err = o.router.o.Dir.Write(OutdatedFile, data)
	}
	o.logFailure(err)
}

func (o *outdated) logFailure(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.router.o.Dir.Log.Warn("cannot keep the record of outdated bindings", "file", OutdatedFile, "err", err)
	}
}

// Resume makes the router report the gaps that an earlier process has recorded. It is called before the first message.
func (r *Router) Resume() {
	o := &r.outdated
	data, err := r.o.Dir.Read(OutdatedFile)
	o.logFailure(err)
	if data == nil {
		return
	}
	o.mu.Lock()
	o.logFailure(json.Unmarshal(data, &o.used))
	o.cutOff = true
	o.leased = o.used.Until
	o.mu.Unlock()
	r.spawn(func() { r.follower.await(time.Now()) })
}

// report is called when the registry has caught up. It closes the connections of the exclusive queues that were bound
// meanwhile, and records the lasting ones for the status.
func (o *outdated) report() {
	o.mu.Lock()
	used, cutOff := o.used, o.cutOff
	o.used = usedRoutes{}
	o.cutOff = false
	o.leased = time.Time{}
	o.mu.Unlock()
	if !cutOff {
		return
	}
	var exclusive []uint64
	for _, exchange := range slices.Sorted(maps.Keys(used.Exchanges)) {
		for _, q := range o.boundMeanwhile(exchange, used) {
			o.router.o.Dir.Log.Warn("a queue was bound while this node was cut off, and may lack messages that it routed",
				"queue", q.Metadata.Name, "exchange", exchange, "until", used.Until)
			if q.Spec.IsExclusive() {
				o.router.Skip(q.Metadata.UID)
				exclusive = append(exclusive, q.Metadata.UID)
			} else {
				o.addGap(RouteGap{Queue: q.Metadata.Name, Exchange: exchange, Until: used.Until.UnixMilli()})
			}
		}
	}
	o.router.spawn(func() { o.removeFile(exclusive) })
}

func (o *outdated) addGap(gap RouteGap) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.gaps = append(o.gaps, gap)
	o.gapsSeen = time.Now()
}

// RouteGaps returns the lasting queues that were recently bound while this node was cut off.
func (r *Router) RouteGaps() []RouteGap {
	o := &r.outdated
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.gapsSeen) > gapKept {
		o.gaps = nil
	}
	return slices.Clone(o.gaps)
}

// boundMeanwhile returns the queues that an exchange reaches through a binding which is not among the used ones.
func (o *outdated) boundMeanwhile(exchange string, used usedRoutes) (queues []control.Queue) {
	o.router.o.Read(func(s *control.State) {
		routes, seen := control.RoutesOf(s), make(map[uint64]bool)
		collect := func(_ uint64, end routing.End) bool {
			if q, ok := s.QueueOf(end.UID); ok && !seen[end.UID] {
				seen[end.UID] = true
				if q.Metadata.CreationTimestamp <= used.Until.Add(clockSkew).UnixMilli() {
					queues = append(queues, q)
				}
			}
			return true
		}
		walkRoutes(routes, exchange, func(hash uint64, end routing.End) bool {
			_, known := slices.BinarySearch(used.Exchanges[exchange], hash)
			switch {
			case !known && end.Exchange:
				walkRoutes(routes, end.Name, collect)
			case !known:
				collect(hash, end)
			}
			return known
		})
	})
	return queues
}

// removeFile waits until the closed queues are gone, or at least until their notes are in the control log.
func (o *outdated) removeFile(closed []uint64) {
	ctx, cancel := context.WithTimeout(o.router.ctx, noteTimeout)
	defer cancel()
	for len(closed) > 0 && wait.Sleep(ctx, retryInterval) {
		closed = slices.DeleteFunc(closed, o.router.deleted)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if dir := o.router.o.Dir; !o.cutOff && o.router.ctx.Err() == nil {
		o.logFailure(dir.FS.Remove(filepath.Join(dir.Path, OutdatedFile)))
	}
}

// walkRoutes calls visit with a hash and the target of each binding and alternate exchange that a message can pass. It
// goes on beyond a target if visit returns true.
func walkRoutes(routes *routing.Table, exchange string, visit func(hash uint64, target routing.End) bool) {
	start, _ := routes.Exchange(exchange)
	seen := map[uint64]bool{start: true}
	for next := []uint64{start}; len(next) > 0; next = next[1:] {
		step := func(id string, target routing.End) {
			hash := xxh3.HashStringSeed(id, next[0]<<32^target.UID)
			if visit(hash, target) && target.Exchange && !seen[target.UID] {
				seen[target.UID] = true
				next = append(next, target.UID)
			}
		}
		for b := range routes.From(next[0], routing.End{}, "") {
			step(b.ID(), b.Target)
		}
		if alternate, ok := routes.Alternate(next[0]); ok {
			step("", alternate)
		}
	}
}
