package cluster

import (
	"context"
	"encoding/binary"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"weida/broker/cluster/registry"
	"weida/raftstore"
)

// catchUp waits until this node's registry has everything that the control leader had at the time of the call. It
// returns false if that takes longer than registry.LeaderTimeout. If the timeout fires late, this process was paused,
// and the wait begins again.
func (p *Peers) catchUp(ctx context.Context) bool {
	late := time.Now().Add(registry.LeaderTimeout + registry.RetryInterval)
	return p.catchUpOnce(ctx) || time.Now().After(late) && p.catchUpOnce(ctx)
}

func (p *Peers) catchUpOnce(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, registry.LeaderTimeout)
	defer cancel()
	for {
		l, turnover := p.registry.Leadership()
		if l.Leads && p.registry.ConfirmLeader(ctx) {
			return true
		}
		if !l.Leads && l.Leader != 0 {
			version, ok := p.versions.get(ctx, l.Term, func(ctx context.Context) (uint64, bool) {
				return p.callForNumber(ctx, l.Leader, binary.BigEndian.AppendUint64([]byte{callVersion}, uint64(l.Term)))
			})
			if ok {
				return p.registry.AwaitIndex(ctx, version) == nil
			}
		}
		select {
		case <-turnover:
		case <-time.After(registry.RetryInterval):
		case <-ctx.Done():
			return false
		}
	}
}

// versionCalls lets concurrent requests share the calls that ask the control leader for its version.
type versionCalls struct {
	begun   atomic.Uint64
	running singleflight.Group // by term, so that a call to a leader that hangs holds up none to its successor
}

// versionAnswer is the result of the call with a number.
type versionAnswer struct {
	number  uint64
	version uint64
	ok      bool
}

// get returns the result of a call that begins after it. One that is under way may miss the latest change.
func (v *versionCalls) get(ctx context.Context, term raftstore.Term, call func(context.Context) (uint64, bool)) (
	version uint64, ok bool,
) {
	shared := func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), registry.LeaderTimeout)
		defer cancel()
		a := versionAnswer{number: v.begun.Add(1)}
		a.version, a.ok = call(ctx)
		return a, nil
	}
	before := v.begun.Load()
	for {
		select {
		case result := <-v.running.DoChan(strconv.FormatUint(uint64(term), 10), shared):
			a := result.Val.(versionAnswer)
			if a.number > before {
				return a.version, a.ok
			}
		case <-ctx.Done():
			return 0, false
		}
	}
}
