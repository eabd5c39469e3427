//go:build full

package amqptest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Once the owner of a temporary queue is gone, only a real declare keeps the queue.

func TestLookKeepsNoQueueOfADeadWorker(t *testing.T) {
	t.Parallel()
	for name, look := range map[string]func(rig, *amqp091.Channel){
		"passive declare": func(_ rig, ch *amqp091.Channel) {
			_, _ = ch.QueueDeclarePassive("dies", false, true, false, false, nil)
		},
		"get": func(_ rig, ch *amqp091.Channel) { _, _, _ = ch.Get("dies", false) },
		"receive": func(r rig, _ *amqp091.Channel) {
			//nolint:errcheck // the queue ends meanwhile, and a look may then fail
			for range r.Client(0).Receive(r.Ctx, "dies", client.ReceiveOptions{}) {
				break
			}
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t, 3)
			lives, dies := r.startWorker(1, "lives", false), r.startWorker(2, "dies", false)
			monitor := r.connect(0)
			p := r.publisher(r.connect(0))
			r.Check(dies.socket.Close())
			for round := range 5 {
				time.Sleep(1500 * time.Millisecond)
				look(r, r.channel(monitor))
				time.Sleep(100 * time.Millisecond)
				began := time.Now()
				p.spread(round*jobKeys, (round+1)*jobKeys)
				r.wantJobs(round*jobKeys, (round+1)*jobKeys, lives, hashWorker{})
				if took := time.Since(began); took > time.Second {
					t.Fatalf("the jobs have waited %v, as for a hand-over", took)
				}
			}
			r.wantException(errorOf(declarePassive(r, monitor, "dies")), amqp091.NotFound, "dies")
		})
	}
}

func TestGetFromTheQueueOfADeadWorkerFindsNone(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.Check(r.startWorker(0, "dies", false).socket.Close())
		time.Sleep(time.Second)
		_, _, err := r.channel(r.connect(0)).Get("dies", false)
		r.wantException(err, amqp091.NotFound, "dies")

		ch := r.channel(r.connect(0))
		r.Check(errorOf(ch.QueueDeclare("dies", false, true, false, false, nil)))
		time.Sleep(time.Minute)
		r.wantNoneReady(ch, "dies")
	})
}

func TestPassiveDeclareRenewsAnExpiry(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		r.Check(errorOf(r.channel(conn).QueueDeclare("q", false, true, false, false, amqp091.Table{"x-expires": 120_000})))
		for range 5 {
			time.Sleep(time.Minute)
			r.Check(errorOf(declarePassive(r, conn, "q")))
		}
		time.Sleep(3 * time.Minute)
		r.wantException(errorOf(declarePassive(r, conn, "q")), amqp091.NotFound, "q")
	})
}

func TestPauseMakesNoRouteOfADeadWorkersQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		lives, dies := r.startWorker(0, "lives", false), r.startWorker(0, "dies", false)
		r.Check(dies.socket.Close())
		time.Sleep(time.Second)
		if _, err := r.Admin(0).Pause(r.Ctx, "dies", 0); !adminclient.HasCode(err, wire.QueueClosing) {
			t.Errorf("the pause ends with %v", err)
		}
		time.Sleep(20 * time.Second)
		r.publisher(r.connect(0)).spread(0, 100)
		r.wantJobs(0, 100, lives, hashWorker{})
	})
}

func TestPassiveDeclaresKeepNoExpiringQueueOfADeadWorker(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn, socket := r.connectWithSocket(r.url(0), time.Minute)
		ch, monitor := r.channel(conn), r.connect(0)
		r.Check(errorOf(ch.QueueDeclare("q", false, true, false, false, amqp091.Table{"x-expires": 15_000})))
		r.subscribe(ch, "q")
		r.Check(socket.Close())
		for range 4 {
			time.Sleep(time.Second)
			r.Check(errorOf(declarePassive(r, monitor, "q")))
		}
		time.Sleep(3 * time.Second)
		r.wantException(errorOf(declarePassive(r, monitor, "q")), amqp091.NotFound, "q")
	})
}

// The operator has paused the queue while its worker lived, and later jobs must not overtake those in it.
func TestPausedQueueKeepsItsKeysWithoutItsWorker(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.startWorker(0, "lives", false)
		dies, p := r.startWorker(0, "dies", false), r.publisher(r.connect(0))
		r.Check(errorOf(r.Admin(0).Pause(r.Ctx, "dies", 0)))
		p.spread(0, jobKeys)
		r.Check(dies.socket.Close())
		time.Sleep(20 * time.Second)
		p.spread(jobKeys, 2*jobKeys)
		if held, others := r.Live("dies").Ready, r.Live("lives").In; held == 0 || held%2 != 0 || held+others != 2*jobKeys {
			t.Errorf("the paused queue has %d jobs, and the other has got %d", held, others)
		}
	})
}

func TestPollerTakesThePlaceOfAConsumerOfAManifestsQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("q", control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}})
		conn := r.connect(0)
		consuming, polling, p := r.channel(conn), r.channel(conn), r.publisher(conn)
		r.subscribe(consuming, "q")
		r.Check(consuming.Close())
		for n := range 5 {
			r.wantNoneReady(polling, "q")
			time.Sleep(2 * time.Second)
			p.store("", "q", numbered(n))
			r.Check(r.take(polling, "q", false, n).Ack(false))
		}
	})
}

func TestLookBesideAConsumerTakesNotItsPlace(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("q", control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}})
		conn, socket := r.connectWithSocket(r.url(0), time.Minute)
		r.subscribe(r.channel(conn), "q")
		r.wantNoneReady(r.channel(r.connect(0)), "q")
		time.Sleep(25 * time.Second)
		r.Check(socket.Close())
		time.Sleep(time.Second)
		if r.publisher(r.connect(0)).routes("", "q", nil) {
			t.Error("the queue is a route")
		}
	})
}

func TestResumeThatEndsAQueueWithMessagesNeedsConsent(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		api, conn := r.Admin(0), r.connect(0)
		for _, name := range []string{"owned", "empty", "full"} {
			ch := r.channel(conn)
			r.Check(errorOf(ch.QueueDeclare(name, false, true, false, false, nil)))
			r.subscribe(ch, name)
			r.Check(errorOf(api.Pause(r.Ctx, name, 0)))
			if name != "empty" {
				r.publisher(conn).store("", name, numbered(0))
			}
			if name != "owned" {
				r.Check(ch.Close())
			}
		}
		time.Sleep(time.Minute)
		r.Check(errorOf(api.Resume(r.Ctx, "owned")))
		r.Check(errorOf(api.Resume(r.Ctx, "empty")))
		if _, err := api.Resume(r.Ctx, "full"); !adminclient.HasCode(err, wire.NeedsConsent) {
			t.Fatalf("the resume ends with %v", err)
		}
		time.Sleep(time.Minute)
		if live := r.Live("full"); live.Ready != 1 || live.Pause == nil {
			t.Errorf("the queue has %d messages and the pause %v", live.Ready, live.Pause)
		}
		r.Check(errorOf(api.Resume(adminclient.WithConsent(r.Ctx), "full")))
		time.Sleep(time.Minute)
		r.wantException(errorOf(declarePassive(r, conn, "full")), amqp091.NotFound, "full")
	})
}
