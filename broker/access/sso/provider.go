package sso

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/internal/host/wait"
)

const (
	// RefreshInterval is the time between two fetches of an issuer's keys. A withdrawn key counts for at most so long.
	RefreshInterval = time.Minute
	// FetchGap is the least time between two fetches, however many tokens name an unknown key.
	FetchGap = time.Second
	// retryInterval replaces RefreshInterval after a failure.
	retryInterval = 10 * time.Second
	// fetchWait limits the time for which a login waits for a fetch. waitersMax limits such logins. It is high,
	// because all programs connect at once when a provider withdraws its old key.
	fetchWait  = 3 * time.Second
	waitersMax = 4096
)

// provider keeps the keys of one version of an Issuer current.
type provider struct {
	control.Issuer
	log     *slog.Logger
	stop    context.CancelFunc
	wanted  chan struct{} // capacity 1; asks for an early fetch
	waiters chan struct{} // a semaphore
	tried   chan struct{} // closed when the first fetch has ended
	// fetchedAt is the Unix time of the latest fetch that has succeeded, or 0.
	fetchedAt atomic.Int64

	mu      sync.Mutex
	known   published     // guarded by mu
	failure string        // guarded by mu; of the latest fetch
	next    chan struct{} // guarded by mu; closed at the end of the next fetch that begins
}

func newProvider(resource control.Issuer, known published, log *slog.Logger) *provider {
	first := make(chan struct{})
	return &provider{
		Issuer: resource, log: log.With("issuer", resource.Metadata.Name), known: known, tried: first, next: first,
		wanted: make(chan struct{}, 1), waiters: make(chan struct{}, waitersMax),
	}
}

func (p *provider) latest() published {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.known
}

func (p *provider) lastFailure() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failure
}

// run fetches until ctx ends. It calls changed before the waiting logins go on, and save after each fetch.
func (p *provider) run(ctx context.Context, changed, save func()) {
	defer func() { close(p.beginFetch()) }()
	for {
		ended := p.beginFetch()
		got, err := fetch(ctx, &p.Spec)
		if ctx.Err() == nil && p.record(got, err) {
			changed()
		}
		close(ended)
		save()
		pause := RefreshInterval
		if err != nil {
			pause = retryInterval
		}
		if !wait.Sleep(ctx, FetchGap) {
			return
		}
		select {
		case <-p.wanted:
		case <-time.After(pause - FetchGap):
		case <-ctx.Done():
			return
		}
	}
}

// beginFetch returns the channel that the logins so far wait for.
func (p *provider) beginFetch() chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.wanted: // this fetch serves that request
	default:
	}
	ended := p.next
	p.next = make(chan struct{})
	return ended
}

// record takes over the result of a fetch, and reports whether it differs from what was known.
func (p *provider) record(got published, err error) (changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	failed := p.failure != ""
	if err != nil {
		p.failure = err.Error()
		if !failed {
			p.log.Warn("the issuer's keys cannot be fetched; the known ones keep working", "known", len(p.known.Keys),
				"err", err)
		}
		return false
	}
	p.fetchedAt.Store(time.Now().Unix())
	changed = !got.equal(p.known)
	p.known, p.failure = got, ""
	switch {
	case len(got.Keys) == 0:
		p.failure = "the provider publishes no RSA, ECDSA or Ed25519 key for signatures"
		if changed || !failed {
			p.log.Warn("every token of the issuer is refused", "err", p.failure)
		}
	case changed || failed:
		p.log.Info("the issuer's keys were fetched", "keys", len(got.Keys))
	}
	return changed
}

// refresh asks for a fetch that begins after the call, and waits a bounded time for it.
func (p *provider) refresh(ctx context.Context) {
	p.mu.Lock()
	ended := p.next
	wait.Notify(p.wanted)
	p.mu.Unlock()
	p.await(ctx, ended)
}

// await waits for the end of a fetch, unless too many logins do.
func (p *provider) await(ctx context.Context, ended <-chan struct{}) {
	select {
	case p.waiters <- struct{}{}:
		defer func() { <-p.waiters }()
	default:
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fetchWait)
	defer cancel()
	wait.For(ctx, ended)
}
