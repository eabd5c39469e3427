//go:build full

package history_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/virtual"
)

const onAudit = rig.OnStream + "/readers/audit"

// leasesOf asks for the name audit, and checks whether the lease gets it.
func leasesOf(u *rig.HTTPUser, id string, held bool) (lease status.ReaderLease) {
	u.R.T.Helper()
	a := u.Post(onAudit, fmt.Sprintf(`{"lease": %q, "cursor": "c0-0-0"}`, id))
	u.R.Check(json.Unmarshal([]byte(strings.TrimPrefix(a.Text, "200 ")), &lease))
	if lease.Held != held {
		u.R.T.Fatalf("the lease %s got %s", id, a.Text)
	}
	return lease
}

func storeUnder(lease, cursor, expected string) string {
	return fmt.Sprintf(`{"lease": %q, "cursor": %q, "expected": %q}`, lease, cursor, expected)
}

func TestLeaseHoldsANameUntilItEnds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, u := newHTTPStream(t, 1, "a", "b")
		m, start := reads(u, "", "ab").Messages, leasesOf(u, "one", true).Cursor
		for range 2 {
			u.Want(http.StatusOK, wire.OK, "PUT", onAudit, storeUnder("one", m[0].Cursor, start))
			time.Sleep(engine.ReaderLeaseTime / 2)
			leasesOf(u, "two", false)
		}
		u.Want(http.StatusConflict, wire.ReaderConflict, "PUT", onAudit, storeUnder("two", m[0].Cursor, start))
		time.Sleep(engine.ReaderLeaseTime / 2)
		if got := leasesOf(u, "two", true); got.Renewed || got.Cursor != m[0].Cursor {
			t.Errorf("after the first lease has expired, the second is %+v", got)
		}
		u.Want(http.StatusConflict, wire.ReaderConflict, "PUT", onAudit, storeUnder("one", m[1].Cursor, m[0].Cursor))
		u.Post(onAudit, `{"lease": "one", "release": true}`)

		native, err := r.Client().Read(r.Ctx, "s", client.ReadOptions{Name: "audit", Follow: true})
		r.Check(err)
		defer native.Close()
		if !native.Start().Waits {
			t.Error("a stream does not wait for a lease")
		}
		u.Post(onAudit, `{"lease": "two", "release": true}`)
		if got, err := native.Next(r.Ctx); err != nil || got.Offset != 1 {
			t.Fatalf("the stream got %+v, %v", got, err)
		}
		leasesOf(u, "two", false)
		for _, body := range []string{`{"cursor": "c0-0-0"}`, `{"lease": "x"}`, `{"lease":"x","release":true,"cursor":"c"}`} {
			u.Want(http.StatusBadRequest, wire.BadRequest, "POST", onAudit, body)
		}
	})
}

func TestLeaseOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, _ := newHTTPStream(t, 3, "a")
		leader := r.Leads("s")
		u := r.Keyless((leader + 1) % 3)
		leasesOf(u, "one", true)
		r.Stop(leader)
		leasesOf(u, "two", false)
		time.Sleep(engine.ReaderGrace + time.Second)
		leasesOf(u, "two", false)
		if !leasesOf(u, "one", true).Renewed {
			t.Error("the lease is not renewed")
		}
	})
}

func TestOperatorSeesAndClosesALease(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, owner := newHTTPStream(t, 1, "a")
		r.AddClient("auditor", control.ClientSpec{Consume: []string{"s"}}, "r")
		u := r.Bearer(0, rig.TokenOf("r"))
		start := leasesOf(u, "one", true).Cursor
		for _, path := range []string{onAudit, rig.OnStream + "/reader-details"} {
			expectParts(r, owner.Get(path).Text, `"connected":true`, `"holder":"client auditor from `)
			if text := u.Get(path).Text; strings.Contains(text, "holder") {
				t.Errorf("a consumer sees %s", text)
			}
		}
		const closing, name = rig.OnStream + "/close-reader", `{"name": "audit"}`
		u.Want(http.StatusForbidden, wire.NotAllowed, "POST", closing, name, admin.Header, "1")
		owner.Post(closing+"?dryRun=1", name)
		leasesOf(u, "two", false)
		owner.Post(closing, name)
		leasesOf(u, "two", false) // the first reader does not know yet
		u.Want(http.StatusConflict, wire.Unsubscribed, "POST", onAudit, `{"lease": "one", "cursor": "c0-0-0"}`)
		u.Want(http.StatusConflict, wire.Unsubscribed, "PUT", onAudit, storeUnder("one", start, start))
		leasesOf(u, "two", false) // the first reader may still be handling a message
		u.Post(onAudit, `{"lease": "one", "release": true}`)
		owner.Want(http.StatusNotFound, wire.NoSuchResource, "POST", closing, name)
		leasesOf(u, "two", true)
		owner.Post(closing, name)
		time.Sleep(engine.ReaderLeaseTime + time.Second) // the second reader hangs
		leasesOf(u, "three", true)
	})
}

func TestClosedLeaseOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, _ := newHTTPStream(t, 3, "a")
		leader := r.Leads("s")
		u := r.Keyless((leader + 1) % 3)
		leasesOf(u, "one", true)
		u.Post(rig.OnStream+"/close-reader", `{"name": "audit"}`)
		r.Stop(leader)
		leasesOf(u, "two", false)
		time.Sleep(engine.ReaderGrace + time.Second)
		leasesOf(u, "two", false)
		time.Sleep(engine.ReaderLeaseTime)
		leasesOf(u, "two", true)
	})
}

// The power fails under a lease, after its reader has got and stored two more messages.
func TestLeaseOutlastsAPowerCut(t *testing.T) {
	t.Parallel()
	written := control.QueueSpec{Replicas: 3, Durability: control.Written}
	for name, x := range map[string]struct {
		spec         control.QueueSpec
		claimFlushed bool
	}{
		"one replica":            {spec: control.QueueSpec{Replicas: 1}},
		"written, claim lost":    {spec: written},
		"written, claim flushed": {spec: written, claimFlushed: true},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			var disks []*memfs.FS
			r := rig.NewHTTP(t, x.spec.Replicas, func(c *broker.Config) {
				disk := memfs.New()
				rig.Must(t, fsync.MkdirAll(disk, filepath.Dir(c.Dir)))
				disks = append(disks, disk)
				rig.OnFiles(c, disk)
				c.FlushInterval = time.Minute
			})
			r.AwaitNewestVersion()
			x.spec.Stream = true
			r.MakeQueue("s", x.spec)
			u, c := r.Keyless(0), r.Client()
			publish := func(body string, want wire.Want) {
				_, err := c.PublishMessage(r.Ctx, "s", client.Message{Bytes: []byte(body), Want: want})
				r.Check(err)
			}
			publish("a", wire.Stored(wire.Written))
			time.Sleep(2 * time.Minute)
			for began := time.Now(); x.claimFlushed && time.Since(began) < 2*time.Minute; {
				leasesOf(u, "one", true)
				time.Sleep(engine.ReaderLeaseTime / 2)
			}
			// An idle log flushes its next entry at once.
			u.Want(http.StatusOK, wire.OK, "PUT", rig.OnStream+"/readers/other", `{"cursor": "c0-0-0"}`)
			time.Sleep(time.Second)
			start := leasesOf(u, "one", true).Cursor
			publish("b", wire.Stored(wire.Written))
			publish("c", wire.Stored(wire.Written))
			last, renewed := reads(u, "", "abc").Messages[2].Cursor, time.Now()
			u.Want(http.StatusOK, wire.OK, "PUT", onAudit, storeUnder("one", last, start))

			var nodes []int
			for i, disk := range disks {
				image := disk.Clone()
				image.PowerCut(memfs.KeepNone, nil)
				rig.OnFiles(&r.Configs[i], image)
				nodes = append(nodes, i)
			}
			r.StopAll()
			r.Start(nodes...)
			u = r.Keyless(0)
			for time.Since(renewed) < engine.ReaderLeaseTime {
				leasesOf(u, "two", false)
				time.Sleep(time.Second)
			}
			if x.spec.Durability != control.Written {
				if got := leasesOf(u, "one", true); !got.Renewed || got.Cursor != last {
					t.Errorf("the lease is %+v, and had stored %s", got, last)
				}
				reads(u, "", "abc")
				return
			}
			if !x.claimFlushed {
				time.Sleep(engine.ReaderLeaseTime)
			}
			if got := leasesOf(u, "one", true); got.Renewed != x.claimFlushed || got.Cursor != start {
				t.Errorf("the lease is %+v, and began at %s", got, start)
			}
			leasesOf(u, "two", false)
			reads(u, "", "a")
			u.Want(http.StatusGone, wire.HistoryGap, "GET", rig.OnStream+"/history?from="+last, "")
		})
	}
}

// The reader without Follow has got all its messages before it is closed.
func TestClosedReaderDropsWhatItHasFetched(t *testing.T) {
	withReaders(t, replicatedStream, func(r *readersRig) {
		r.add(10)
		for node, follow := range []bool{true, false} {
			o := client.ReadOptions{Name: fmt.Sprint(follow), Follow: follow}
			first := r.read("first", o)
			r.expect(first, 0, 3)
			r.Check(first.Store(r.Ctx, first.Cursor()))
			r.expect(first, 3, 4)
			_, err := r.Admin(node).CloseReader(r.Ctx, "q", o.Name, false)
			r.Check(err)
			<-first.Context().Done()
			_, err = first.Next(r.Ctx)
			r.expectCode(err, wire.Unsubscribed)
			r.expectCode(first.Store(r.Ctx, first.Cursor()), wire.ReaderConflict)
			r.expect(r.read("first", o), 3, 10)
		}
	})
}

func TestReaderWithoutFollowKeepsItsNameUnderANewLeader(t *testing.T) {
	withReaders(t, replicatedStream, func(r *readersRig) {
		r.add(10)
		first := r.read("first", client.ReadOptions{Name: "audit"})
		r.expect(first, 0, 3)
		second := r.read("first", client.ReadOptions{Name: "audit"})
		r.Restart(r.Leads("q"))
		waiting, cancel := context.WithTimeout(r.Ctx, 10*time.Second)
		defer cancel()
		if _, err := second.Next(waiting); !errors.Is(err, context.DeadlineExceeded) {
			r.T.Fatalf("the second reader does not wait: %v", err)
		}
		r.expectRest(first, 3)
	})
}
