//go:build full

package backup

import (
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestNothingAgesUntilARestoreIsFinished(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const life = time.Minute
		s := startSite(t)
		specs := map[string]control.QueueSpec{
			"expires": {Replicas: 3, Lifetime: control.Lifetime{Expires: control.Duration(life)}},
			"ttl":     {Replicas: 3, Delivery: control.DeliveryPolicy{TTL: control.Duration(life)}},
			"history": {Replicas: 3, History: control.HistoryLimits{Age: control.Duration(life)}},
			"paused":  {},
		}
		conn := s.connect(s.shop)
		for name, spec := range specs {
			s.MakeQueue(name, spec)
			s.publish(conn, name, "saved")
		}
		_, err := conn.PublishMessage(s.Ctx, "single", client.Message{Bytes: []byte("brief"), TTL: life})
		s.Check(err)
		_, err = s.api().Pause(s.Ctx, "paused", life)
		s.Check(err)
		time.Sleep(2 * time.Second) // for a sample of the queue that has the pause
		_, err = Take(s.Ctx, s.admin, Options{Out: s.backup, Force: true, Timeout: time.Minute})
		s.Check(err)

		s.lose()
		s.StartAll()
		s.restore(RestoreOptions{NoFinish: true})
		time.Sleep(2 * life)
		s.StopAll()
		time.Sleep(2 * life)
		s.StartAll()
		time.Sleep(10 * time.Second)
		_, err = Finish(s.Ctx, s.admin, s.backup)
		s.Check(err)
		s.StopAll()
		s.StartAll()

		alive := func() []bool {
			return []bool{
				s.Queue("expires").Metadata.UID != 0, s.Live("ttl").Ready == 1, s.Live("single").Ready == 2,
				s.Live("history").History.Messages == 1, s.Live("paused").Pause != nil,
			}
		}
		time.Sleep(life / 3)
		if got := alive(); slices.Contains(got, false) {
			t.Errorf("soon after the finish, queue, ttl, own ttl, history and pause last: %v", got)
		}
		time.Sleep(life)
		if got := alive(); slices.Contains(got, true) {
			t.Errorf("after their time, queue, ttl, own ttl, history and pause last: %v", got)
		}
	})
}

func TestSecondRunOfARestoreSetsTheLifetime(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		want := control.Lifetime{Expires: control.Duration(time.Hour)}
		source.MakeQueue("brief", control.QueueSpec{Lifetime: want})
		interrupted := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		interrupted.Timeout = inprocess.Timeout
		steps, err := interrupted.plan(target.Ctx, source.backUpAll())
		succeed(t, err)
		_, err = postponeExpiry(steps)
		succeed(t, err)
		succeed(t, interrupted.create(target.Ctx, steps))

		target.restoreAll(source.backUpAll())
		if got := target.Queue("brief").Spec.Lifetime; got != want {
			t.Errorf("the lifetime is %+v", got)
		}
	})
}
