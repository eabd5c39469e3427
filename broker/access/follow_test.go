package access_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/endpoint"
)

// laggingRegistry applies the commands that the leader has committed only when it catches up, which takes a second.
type laggingRegistry struct {
	mu        sync.Mutex
	state     control.State
	committed []control.Command
	cutOff    bool
	calls     int
}

func (r *laggingRegistry) Read(f func(*control.State)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.state)
}

func (r *laggingRegistry) Changed() <-chan struct{} { return nil }

// commit adds a client with a key, or deletes it.
func (r *laggingRegistry) commit(verb control.Verb, key endpoint.Fingerprint) {
	m := &control.Mutation{Verb: verb, Kind: control.KindClient, Name: "app", At: 1}
	if verb != control.Delete {
		m.Client = &control.ClientSpec{Fingerprint: key.String()}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.committed = append(r.committed, control.Command{Mutation: m})
}

func (r *laggingRegistry) catchUp(ctx context.Context) bool {
	r.mu.Lock()
	asked, cutOff := len(r.committed), r.cutOff
	r.calls++
	r.mu.Unlock()
	if cutOff {
		<-ctx.Done()
		return false
	}
	time.Sleep(time.Second)
	r.Read(func(s *control.State) {
		for _, c := range r.committed[s.Version():asked] {
			s.Apply(s.Version()+1, c)
		}
	})
	return true
}

// restarted starts a node that has the client with key, and has missed its revocation.
func restarted(t *testing.T, key endpoint.Fingerprint, cutOff bool) (*laggingRegistry, *access.Table) {
	r := &laggingRegistry{committed: []control.Command{{Raise: &control.Raise{To: control.MaxClusterVersion}}}}
	r.commit(control.Apply, key)
	r.catchUp(t.Context())
	r.commit(control.Delete, key)
	r.cutOff = cutOff
	table := access.NewTable(nil)
	go access.NewFollower(table, r, r.catchUp).Run(t.Context())
	return r, table
}

func TestStartLearnsOfRevocationsUnlessCutOff(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			key := endpoint.Fingerprint{1}
			_, table := restarted(t, key, cutOff)
			if _, known := table.Resolve(t.Context(), key); known != cutOff {
				t.Errorf("cut off: %v; the revoked key is known: %v", cutOff, known)
			}
		})
	}
}

// A client that is added while the node waits for an earlier answer is found, and many lookups share one more call.
func TestResolveFindsANewClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := endpoint.Fingerprint{2}
		r, table := restarted(t, endpoint.Fingerprint{1}, false)
		table.Refresh(t.Context())
		before := r.calls
		var work sync.WaitGroup
		work.Go(func() { table.Refresh(t.Context()) })
		synctest.Wait()
		r.commit(control.Apply, key)
		for range 20 {
			work.Go(func() {
				if p, ok := table.Resolve(t.Context(), key); !ok || p.Name != "app" {
					t.Errorf("the new client is %+v", p)
				}
			})
		}
		work.Wait()
		if calls := r.calls - before; calls != 2 {
			t.Errorf("the leader was asked %d times", calls)
		}
	})
}

// Queues store this value, so it must never change.
func TestOwnerIsStable(t *testing.T) {
	const want = "sha256:a3b0f7fd09a8ce0deba7c23f26d2f4e4eeb0dcff2a29aa69eb93b7c8511c2052"
	if got := access.OwnerOf("app").String(); got != want {
		t.Error(got)
	}
}

func TestNoKeyIsRefusedBeforeTheClientsAreLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, other := endpoint.Fingerprint{1}, endpoint.Fingerprint{2}
		r := &laggingRegistry{committed: []control.Command{{Raise: &control.Raise{To: control.MaxClusterVersion}}}}
		r.commit(control.Apply, key)
		table := access.NewTable(nil)
		follower := access.NewFollower(table, r, r.catchUp)
		if ok, err := table.Admits(t.Context(), key); ok || !errors.Is(err, access.ErrStarting) {
			t.Errorf("before the start: %v, %v", ok, err)
		}
		go follower.Run(t.Context())
		for _, k := range []endpoint.Fingerprint{key, other} {
			if ok, err := table.Admits(t.Context(), k); ok != (k == key) || err != nil {
				t.Errorf("key %v: %v, %v", k, ok, err)
			}
		}
	})
}

// The clients of a restarted node come back at once.
func TestStartRefusesNoneOfManyLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := endpoint.Fingerprint{1}
		_, table := restarted(t, key, true)
		logins := access.NewLogins(table)
		var work sync.WaitGroup
		for range 100 {
			work.Go(func() {
				if _, err := logins.Check(t.Context(), access.Credential{Key: key}); err != nil {
					t.Error(err)
				}
			})
		}
		work.Wait()
	})
}
