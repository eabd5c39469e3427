//go:build full

package connectortest_test

import (
	"testing"
	"time"

	"weida/broker/connector"
	"weida/broker/control"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/wait"
)

func (r *rig) setPolicy(p control.DeliveryPolicy) {
	r.T.Helper()
	r.MakeQueue("q", control.QueueSpec{Delivery: p})
}

// A sink that fails again and again uses up no message's attempts.
func TestFailingSinkKeepsMessagesWithMaxAttempts(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.setPolicy(control.DeliveryPolicy{MaxAttempts: 1, TTL: control.Duration(time.Hour)})
		r.publish(numbered(1, 300)...)
		disk := faultfs.New(fsync.OS())
		disk.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: "f"}, 1, -1, fsync.ErrDiskFull)
		o := r.options(sinkSpec())
		o.Files = disk
		u := r.run(o)
		u.until("retried", func(s connector.Status) bool { return s.Attempts > 2 || r.Live("q").Exhausted > 0 })
		u.stop()
		if n := r.left(); n != 300 {
			t.Fatalf("%d messages are left: %+v", n, r.Live("q"))
		}
		r.run(r.options(sinkSpec())).wantFile(300, text(numbered(1, 300)))
	})
}

// slowDisk calls wait before each flush of a file that it has created.
type slowDisk struct {
	fsync.FS
	wait func()
}

func (d slowDisk) Create(path string) (fsync.File, error) {
	f, err := d.FS.Create(path)
	if err != nil {
		return nil, err
	}
	return slowFile{f, d.wait}, nil
}

type slowFile struct {
	fsync.File
	wait func()
}

func (f slowFile) Sync() error {
	f.wait()
	return f.File.Sync()
}

// Every flush outlasts the ack timeout of the messages that wait for it. The sink goes on, and writes each once.
func TestSinkWithFlushesBeyondTheAckTimeout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const messages = 20
		r := newRig(t)
		r.setPolicy(control.DeliveryPolicy{MaxAttempts: 1, AckTimeout: control.Duration(100 * time.Millisecond)})
		r.publish(numbered(1, messages)...)
		o := r.options(sinkSpec())
		o.Files = slowDisk{fsync.OS(), func() {
			before := r.Live("q").TimedOut
			for r.Live("q").Unsettled > 0 && r.Live("q").TimedOut == before && r.Ctx.Err() == nil {
				wait.Sleep(r.Ctx, time.Millisecond)
			}
		}}
		u := r.run(o)
		u.until("done", func(s connector.Status) bool { return s.Attempts > 1 || r.Live("q").Present() == 0 })
		u.stop()
		if s, live := u.Status(), r.Live("q"); s.Attempts != 1 || s.Messages != messages || live.Accepted != messages ||
			live.TimedOut == 0 {
			t.Errorf("%+v\n%+v", s, live)
		}
		if twice := complete(t, r.read("f"), messages); twice > 0 {
			t.Errorf("%d lines are repeated", twice)
		}
	})
}
