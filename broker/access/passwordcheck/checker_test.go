package passwordcheck

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const hashTime = 100 * time.Millisecond

// rig has a checker whose hash of a password is that password, and takes hashTime.
type rig struct {
	*Checker
	t      *testing.T
	hashes atomic.Int64
}

func test(t *testing.T, run func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t}
		r.Checker = New(func(hash, password string) bool {
			r.hashes.Add(1)
			time.Sleep(hashTime)
			return hash == password
		})
		run(r)
		time.Sleep(time.Minute) // the last rest ends
		r.lanes.mu.Lock()
		defer r.lanes.mu.Unlock()
		if len(r.lanes.byKey) > 0 || len(r.outcomes) > outcomesMax {
			t.Errorf("%d lanes and %d outcomes are left", len(r.lanes.byKey), len(r.outcomes))
		}
	})
}

func rightLogin(host, name string) Attempt {
	return Attempt{Host: host, Name: name, Password: "of " + name, Hashes: []string{"of " + name}}
}

func (r *rig) try(a Attempt) (time.Duration, error) {
	began := time.Now()
	_, err := r.Check(r.t.Context(), a)
	return time.Since(began), err
}

// flood lets each of n guessers try new passwords in its attempt until stop is called.
func (r *rig) flood(n int, attempt func(guesser, try int) Attempt) (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var guessers sync.WaitGroup
	for i := range n {
		guessers.Go(func() {
			time.Sleep(time.Duration(i) * 25 * time.Millisecond)
			for try := 0; ctx.Err() == nil; try++ {
				a := attempt(i, try)
				a.Password = fmt.Sprint(i, "/", try)
				if _, err := r.Check(ctx, a); err == nil {
					r.t.Error("a guess is accepted")
				}
			}
		})
	}
	return func() {
		cancel()
		guessers.Wait()
	}
}

func TestRightPasswordIsHashedOnce(t *testing.T) {
	test(t, func(r *rig) {
		a := rightLogin("host", "shop")
		var logins sync.WaitGroup
		for range 100 {
			logins.Go(func() {
				if took, err := r.try(a); err != nil || took > hashTime {
					r.t.Errorf("%v after %v", err, took)
				}
			})
		}
		logins.Wait()
		if r.hashes.Load() != 1 || r.Remembered(a) != a.Hashes[0] {
			r.t.Errorf("%d hashes; remembered: %q", r.hashes.Load(), r.Remembered(a))
		}
		changed := a
		changed.Hashes = []string{"another"}
		if _, err := r.try(changed); !errors.Is(err, ErrWrong) || r.Remembered(changed) != "" {
			r.t.Errorf("after a change: %v", err)
		}
		r.Retain(nil)
		if r.Remembered(a) != "" {
			r.t.Error("a revoked password is remembered")
		}
	})
}

// A node with a low CPU limit takes seconds for a hash.
func TestRightPasswordFollowsAWrongOneOnASlowNode(t *testing.T) {
	test(t, func(r *rig) {
		r.matches = func(hash, password string) bool {
			time.Sleep(WaitMax)
			return hash == password
		}
		right := rightLogin("host", "shop")
		wrong := right
		wrong.Password = "mistyped"
		if _, err := r.try(wrong); !errors.Is(err, ErrWrong) {
			r.t.Errorf("the wrong password: %v", err)
		}
		if _, err := r.try(right); err != nil {
			r.t.Errorf("the right password: %v", err)
		}
	})
}

func TestPasswordThatWasWrongWorksOnceItIsSet(t *testing.T) {
	test(t, func(r *rig) {
		a := Attempt{Name: "shop", Password: "new", Hashes: []string{"old"}}
		for range 3 {
			if _, err := r.try(a); !errors.Is(err, ErrWrong) || r.hashes.Load() != 1 {
				r.t.Errorf("%v after %d hashes", err, r.hashes.Load())
			}
		}
		a.Hashes = []string{"new", "old"}
		if _, err := r.try(a); err != nil {
			r.t.Error(err)
		}
	})
}

// Single guesses and a burst of them get the same answers at the same times, whatever the name has.
func TestRefusalsDoNotShowTheName(t *testing.T) {
	var want string
	for _, hashes := range [][]string{nil, {"one"}, {"one", "two"}, {"of known"}} {
		test(t, func(r *rig) {
			if _, err := r.try(rightLogin("host", "known")); err != nil {
				r.t.Fatal(err)
			}
			answers := make([]string, 10)
			var guessers sync.WaitGroup
			for i := range answers {
				guessers.Go(func() {
					answers[i] = fmt.Sprint(r.try(Attempt{Host: fmt.Sprint(i), Name: "x", Password: fmt.Sprint(i), Hashes: hashes}))
				})
				time.Sleep(time.Millisecond)
			}
			guessers.Wait()
			if got := fmt.Sprint(answers); hashes == nil {
				want = got
			} else if got != want {
				r.t.Errorf("with the hashes %q: %s\nan unknown name: %s", hashes, got, want)
			}
		})
	}
}

func TestWrongPasswordsTakeAQuarterOfACore(t *testing.T) {
	test(t, func(r *rig) {
		stop := r.flood(200, func(i, _ int) Attempt { return rightLogin(fmt.Sprint(i), fmt.Sprint(i)) })
		time.Sleep(time.Minute)
		stop()
		if used := time.Duration(r.hashes.Load()-1) * hashTime; used > time.Minute/4 || used == 0 {
			r.t.Errorf("the hashes took %v of a minute", used)
		}
	})
}

func TestFloodLocksNobodyOut(t *testing.T) {
	for name, attempt := range map[string]func(int, int) Attempt{
		"unknown names":  func(i, try int) Attempt { return Attempt{Host: "own", Name: fmt.Sprint(i, "/", try)} },
		"another name":   func(i, _ int) Attempt { return rightLogin(fmt.Sprint(i), "other") },
		"the same name":  func(int, int) Attempt { return rightLogin("far", "shop") },
		"the same host":  func(int, int) Attempt { return rightLogin("own", "shop") },
		"all known ones": func(i, _ int) Attempt { return rightLogin("far", fmt.Sprint(i)) },
	} {
		test(t, func(r *rig) {
			defer r.flood(200, attempt)()
			time.Sleep(12 * time.Second)
			_, err := r.try(rightLogin("own", "shop"))
			if name == "the same host" && errors.Is(err, ErrBusy) {
				_, err = r.try(rightLogin("own", "shop"))
			}
			if err != nil {
				r.t.Errorf("beside guesses at %s: %v", name, err)
			}
		})
	}
}
