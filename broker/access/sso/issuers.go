// Package sso checks the JSON Web Tokens of OpenID Connect providers, and finds the client that a token stands for.
//
// Each node fetches the keys of each Issuer resource itself, and stores them in its data directory. Nothing of that
// enters the control log. Without an Issuer, the package sends and stores nothing.
package sso

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/internal/host/wait"
	"weida/internal/lists"
)

// Config is what Issuers need from their node.
type Config struct {
	// Issuers returns the resources in the node's registry.
	Issuers func() []control.Issuer
	// Changed returns a channel that is closed at the registry's next change.
	Changed func() <-chan struct{}
	// Now returns the cluster's time of day.
	Now func() time.Time
	// Review is called when a token that was valid may no longer be, or may stand for another client. It must not wait.
	Review func()
	// Connectors is the directory that has the folder with the secrets of clients, or "".
	Connectors string
	Dir        datadir.Dir
	Log        *slog.Logger
}

// Issuers are the issuers of one node, with their keys. Any goroutine may call the methods.
type Issuers struct {
	c        Config
	store    *keyStore
	view     atomic.Pointer[view]
	verified tokenCache
	counts   tokenCounts
	fetching sync.WaitGroup

	relays        chan struct{}  // a semaphore
	relayFailures rate.Sometimes // limits their lines in the log

	mu        sync.Mutex
	running   context.Context // guarded by mu; nil before and after Run
	loaded    <-chan struct{} // guarded by mu; closed if the registry has changed since the last load
	providers []*provider     // guarded by mu; in order of name
}

// view is one version of the issuers and their keys. It never changes.
type view struct{ issuers []trusted }

// trusted is an issuer with the keys that it had at one moment.
type trusted struct {
	*provider
	published
}

func (v *view) withURL(url string) *trusted {
	if i := slices.IndexFunc(v.issuers, func(i trusted) bool { return i.Spec.URL == url }); i >= 0 {
		return &v.issuers[i]
	}
	return nil
}

// Open reads the stored keys. The result has no issuers until Run is called.
func Open(c Config) (*Issuers, error) {
	store, err := openKeyStore(c.Dir)
	s := &Issuers{c: c, store: store, relays: make(chan struct{}, relaysMax)}
	s.relayFailures.Interval = retryInterval
	s.view.Store(&view{})
	return s, err
}

// Run follows the registry and refreshes the keys until ctx ends. Call it once.
func (s *Issuers) Run(ctx context.Context) {
	s.setRunning(ctx)
	for wait.For(ctx, s.load()) {
	}
	s.setRunning(nil) //nolint:staticcheck // nil stands for a node that has stopped
	s.fetching.Wait()
}

func (s *Issuers) setRunning(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = ctx
}

// load takes over the registry's changes, and returns a channel that is closed at the next one.
func (s *Issuers) load() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil || (s.loaded != nil && !wait.Closed(s.loaded)) {
		return s.loaded
	}
	s.loaded = s.c.Changed()
	before := s.providers
	s.providers = lists.Map(s.c.Issuers(), func(i control.Issuer) *provider { return s.providerOf(i, before) })
	for _, p := range before {
		if !slices.Contains(s.providers, p) {
			p.stop()
		}
	}
	if !slices.Equal(before, s.providers) {
		s.publish()
	}
	return s.loaded
}

// providerOf returns the provider among before that has this version of a resource, or starts one. The keys outlast
// every change but that of their source. The caller holds mu.
func (s *Issuers) providerOf(resource control.Issuer, before []*provider) *provider {
	known := s.store.take(sourceOf(&resource))
	var fetchedAt int64
	for _, p := range before {
		switch {
		case p.Metadata == resource.Metadata:
			return p
		case sourceOf(&p.Issuer) == sourceOf(&resource):
			known = p.latest()
			fetchedAt = p.fetchedAt.Load()
		}
	}
	if resource.Spec.Keys != "" { // a change of them takes effect at once
		known.Keys, _ = parseKeys([]byte(resource.Spec.Keys)) // the first fetch reports an error
	}
	p := newProvider(resource, known, s.c.Log)
	p.fetchedAt.Store(fetchedAt)
	ctx, stop := context.WithCancel(s.running)
	p.stop = stop
	s.fetching.Go(func() { p.run(ctx, s.keysChanged, s.save) })
	return p
}

func (s *Issuers) keysChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.publish()
}

// publish replaces the view. The caller holds mu.
func (s *Issuers) publish() {
	s.view.Store(&view{lists.Map(s.providers, func(p *provider) trusted { return trusted{p, p.latest()} })})
	s.c.Review()
}

func (s *Issuers) save() {
	if err := s.store.save(&s.view); err != nil {
		s.c.Log.Warn("the keys of the issuers are not stored yet", "file", File, "err", err)
	}
}

// current returns the view with every change that the node's registry has.
func (s *Issuers) current() *view {
	s.load()
	return s.view.Load()
}

// Keys returns what this node knows of the keys of each issuer.
func (s *Issuers) Keys() []status.IssuerKeys {
	return lists.Map(s.current().issuers, func(i trusted) status.IssuerKeys {
		return status.IssuerKeys{Issuer: i.Metadata.Name, Keys: len(i.Keys), Failure: i.lastFailure()}
	})
}
