//go:build system

package clients

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/driver"
)

// oneAttempt is the spec of a queue that loses a message with its first attempt.
var oneAttempt = control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}}

// collect starts a worker that accepts every job.
func (s *scene) collect(c *driver.Client, o driver.Options) (<-chan driver.Job, *driver.Worker) {
	jobs := make(chan driver.Job, 100)
	return jobs, c.Work(s.queue, o, func(j driver.Job) driver.Verdict {
		jobs <- j
		return driver.Accept
	})
}

// holding returns a handler that reports each job, and accepts it once finish is closed.
func holding() (handle driver.Handler, begun chan driver.Job, finish chan struct{}) {
	begun, finish = make(chan driver.Job, 100), make(chan struct{})
	return func(j driver.Job) driver.Verdict {
		begun <- j
		<-finish
		return driver.Accept
	}, begun, finish
}

func (s *scene) stop(w *driver.Worker) {
	s.t.Helper()
	w.Stop()
	must(s.t, next(s.t, w.Result).Err())
}

func (s *scene) fill(c *driver.Client, n int) {
	s.t.Helper()
	var list []driver.Message
	for i := range n {
		list = append(list, text(fmt.Sprint(i)))
	}
	must(s.t, c.PublishBatch(s.queue, list, patient).Err())
}

// expectSettled checks the counts after a worker has ended. No message may have lost an attempt.
func (s *scene) expectSettled(accepted, ready uint64) {
	s.t.Helper()
	l := s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.In == accepted+ready })
	if l.Accepted != accepted || l.Ready != ready {
		s.t.Errorf("the queue has %+v, want %d accepted and %d ready", l, accepted, ready)
	}
}

// logged reports whether a worker of the queue has logged a text.
func (s *scene) logged(text string) bool {
	return regexp.MustCompile(s.queue + `['"]: ` + text).MatchString(s.driver.Log())
}

func (s *scene) verdicts() {
	c := s.begin(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 3}})
	for _, v := range []driver.Verdict{driver.Fail, driver.Reject, driver.RetryInHour, driver.Accept} {
		s.publish(c, text(string(v)))
	}
	attempts := make(chan uint64, 100)
	w := c.Work(s.queue, driver.Options{}, func(j driver.Job) driver.Verdict {
		if driver.Verdict(j.Body) == driver.Fail {
			attempts <- j.Attempt
		}
		return driver.Verdict(j.Body)
	})
	for want := range uint64(3) {
		if got := next(s.t, attempts); got != want+1 {
			s.t.Errorf("run %d is attempt %d", want+1, got)
		}
	}
	s.awaitLive(s.t, s.queue, func(l status.Live) bool {
		return l.Exhausted == 1 && l.Rejected == 1 && l.Delayed == 1 && l.Accepted == 1
	})

	if s.stop(w); !s.logged("attempt 3 of offset 0 failed") {
		s.t.Error("the failure is not in the log")
	}
}

func (s *scene) errorsOfDeadLetters() {
	dead := s.queue + "-dead"
	s.create(s.t, dead, control.QueueSpec{})
	c := s.begin(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1, DeadLetterQueue: dead}})
	s.publish(c, text(string(driver.Fail)))
	w := c.Work(s.queue, driver.Options{}, func(driver.Job) driver.Verdict { return driver.Fail })
	s.awaitLive(s.t, dead, func(l status.Live) bool { return l.Ready == 1 })
	s.stop(w)
	var page json.RawMessage
	await(s.t, func() error { return s.get(s.t, s.urls[0]+"/v1/queues/"+url.PathEscape(dead)+"/messages", &page) })
	if !regexp.MustCompile(`"weida-error".*Error: the handler fails`).Match(page) {
		s.t.Errorf("the dead letter lacks the handler's error: %s", page)
	}
}

// A stop lets the running handlers finish, and withdraws the rest of the batch before they have.
func (s *scene) concurrencyAndBatch() {
	s.fill(s.begin(oneAttempt), 30)
	c, p := s.through((*exchange).pass)
	handle, begun, finish := holding()
	w := c.Work(s.queue, driver.Options{Concurrency: 4, Batch: 10}, handle)
	for range 4 {
		next(s.t, begun)
	}
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Unsettled == 10 })
	w.Stop()
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Unsettled == 4 })
	close(finish)
	must(s.t, next(s.t, w.Result).Err())
	if s.expectSettled(4, 26); len(begun) > 0 || p.count("receive") != 1 {
		s.t.Errorf("%d more jobs have begun, in %d receives", len(begun), p.count("receive"))
	}
}

// The lease of a running job outlasts the queue's ack timeout, and a waiting job loses no attempt. No worker keeps a
// lease on a machine that stalls for that long, so a longer timeout is tried after a loss. A worker that extends too
// late loses at each.
func (s *scene) leaseExtension() {
	for name, timeout := s.queue, 4500*time.Millisecond; timeout < time.Minute; timeout *= 3 {
		s.queue = fmt.Sprint(name, "-", timeout.Milliseconds())
		live := s.outlast(timeout)
		if live.Accepted == 2 {
			return
		}
		s.t.Logf("with an ack timeout of %v, the queue has %+v", timeout, live)
	}
	s.t.Error("the worker has lost a lease at every ack timeout")
}

// outlast holds two jobs for longer than the ack timeout, and returns the counts after both have left the queue.
func (s *scene) outlast(timeout time.Duration) status.Live {
	spec := oneAttempt
	spec.Delivery.AckTimeout = control.Duration(timeout)
	s.fill(s.begin(spec), 2)
	asked := fmt.Sprint(timeout.Milliseconds(), "ms")
	var extendedBoth atomic.Bool
	c, _ := s.through(func(x *exchange) {
		if got := x.request.URL.Query().Get("ackTimeout"); x.route == "receive" && got != asked {
			s.t.Errorf("a receive asks for a lease of %q, want %q", got, asked)
		}
		if bytes.Count(x.body, []byte(`"`+asked+`"`)) == 2 {
			extendedBoth.Store(true)
		}
		x.pass()
	})
	var held sync.Once
	w := c.Work(s.queue, driver.Options{Batch: 2}, func(driver.Job) driver.Verdict {
		held.Do(func() { time.Sleep(timeout * 4 / 3) })
		return driver.Accept
	})
	live := s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Removed() == 2 })
	if s.stop(w); live.Accepted == 2 && !extendedBoth.Load() {
		s.t.Errorf("no request has extended both leases by %s", asked)
	}
	return live
}

// A worker whose extensions do not arrive loses its leases. It does not begin the job that was waiting.
func (s *scene) lostLeases() {
	s.fill(s.begin(oneAttempt), 2)
	var cut atomic.Bool
	cut.Store(true)
	c, _ := s.through(func(x *exchange) {
		if x.route == "settle" && cut.Load() {
			panic(http.ErrAbortHandler)
		}
		x.pass()
	})
	handle, begun, finish := holding()
	w := c.Work(s.queue, driver.Options{Batch: 2, AckTimeoutMS: 500}, handle)
	next(s.t, begun)
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Exhausted == 2 })
	cut.Store(false)
	s.awaitLogged("the (extend|withdraw) of offset 1 had no effect")
	close(finish)
	s.fill(c, 1)
	if j := next(s.t, begun); j.Offset != 2 {
		s.t.Errorf("the job at offset %d has begun", j.Offset)
	}
	s.stop(w)
}

// An operator pauses the queue and closes the worker during the first job of a batch. Only the second job may begin
// before the worker has the answer to its accept. Each job runs once after the queue is resumed.
func (s *scene) closedByOperator() {
	const batch = 5
	s.fill(s.begin(control.QueueSpec{}), batch)
	c, p := s.through((*exchange).pass)
	handle, begun, finish := holding()
	w := c.Work(s.queue, driver.Options{Batch: batch, AckTimeoutMS: int(hang.Milliseconds())}, handle)
	next(s.t, begun)
	s.weida(s.t, "pause", s.queue)
	var backlog status.Backlog
	await(s.t, func() error { return s.get(s.t, s.urls[0]+"/v1/queues/"+url.PathEscape(s.queue)+"/backlog", &backlog) })
	if len(backlog.Holders) != 1 {
		s.t.Fatalf("the queue has %+v", backlog)
	}
	s.weida(s.t, "close", "consumer", s.queue, backlog.Holders[0].Subscription, "--yes")
	finish <- struct{}{}
	s.awaitLogged("the (accept|extend) of offset 0 had no effect")
	close(finish)
	await(s.t, func() error {
		if p.count("receive") < 2 {
			return errors.New("the worker has not ended its batch")
		}
		return nil
	})
	for len(begun) > 0 {
		if j := <-begun; j.Offset != 1 {
			s.t.Errorf("the job at offset %d has begun after its lease was ended", j.Offset)
		}
	}
	s.weida(s.t, "resume", s.queue)
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Accepted == batch })
	if s.stop(w); len(begun) != batch {
		s.t.Errorf("%d jobs have run after the resume, want %d", len(begun), batch)
	}
}

// A failed attempt waits for the queue's backoff, and not for the worker's own pause.
func (s *scene) backoff() {
	policy := control.DeliveryPolicy{Backoff: control.Backoff{Initial: control.Duration(time.Hour)}}
	c := s.begin(control.QueueSpec{Delivery: policy})
	s.fill(c, 1)
	w := c.Work(s.queue, driver.Options{}, func(driver.Job) driver.Verdict { return driver.Fail })
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Released > 0 })
	s.stop(w)
	if list := s.peek(); len(list) != 1 || list[0].DelaySeconds < 1000 {
		s.t.Errorf("the queue has %+v", list)
	}
}

// The node that has leased a message loses every settlement, and the next node loses the first answer.
func (s *scene) lostSettlements() {
	s.fill(s.begin(oneAttempt), 1)
	first := s.proxy(s.t, 0, func(x *exchange) {
		if x.route == "settle" {
			panic(http.ErrAbortHandler)
		}
		x.pass()
	})
	second := s.proxy(s.t, 1, func(x *exchange) {
		if x.route == "settle" && x.number == 1 {
			x.loseAnswer()
		}
		x.pass()
	})
	jobs, w := s.collect(s.open(first.options, first.url, second.url), driver.Options{})
	next(s.t, jobs)
	s.stop(w)
	if s.expectSettled(1, 0); second.count("settle") < 2 {
		s.t.Errorf("the second node got %d settlements", second.count("settle"))
	}
	if s.logged("the accept of offset 0 had no effect") {
		s.t.Error("the worker took the repeat for a failure")
	}
}

// The node has sent a message when the worker is stopped.
func (s *scene) stopDuringReceive() {
	s.fill(s.begin(oneAttempt), 1)
	leased, stopped := make(chan bool, 1), make(chan struct{})
	c, _ := s.through(func(x *exchange) {
		answer := x.forward()
		if x.route == "receive" && strings.Contains(answer.Body.String(), "receipt") {
			leased <- true
			<-stopped
		}
		x.reply(answer)
	})
	jobs, w := s.collect(c, driver.Options{})
	next(s.t, leased)
	w.Stop()
	close(stopped)
	must(s.t, next(s.t, w.Result).Err())
	if s.expectSettled(0, 1); len(jobs) > 0 {
		s.t.Error("the job has begun")
	}
}

// signalled starts a worker in a process of its own, and sends a signal during the first of three jobs.
func (s *scene) signalled(signal os.Signal) (result <-chan driver.Result, finish chan struct{}) {
	s.fill(s.begin(oneAttempt), 3)
	s.driver = driver.Start(s.t, s.form)
	c, _ := s.driver.Open(s.folder, driver.Options{})
	handle, begun, finish := holding()
	result = c.WorkUntilSignal(s.queue, driver.Options{Batch: 3}, handle)
	next(s.t, begun)
	must(s.t, s.driver.Signal(signal))
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Ready == 2 })
	return result, finish
}

func (s *scene) stopBySignal() {
	result, finish := s.signalled(syscall.SIGTERM)
	close(finish)
	must(s.t, next(s.t, result).Err())
	s.expectSettled(1, 2)
}

func (s *scene) secondSignal() {
	result, finish := s.signalled(syscall.SIGINT)
	defer close(finish)
	must(s.t, s.driver.Signal(syscall.SIGTERM))
	s.expect(next(s.t, result), driver.Exited, "terminated")
}

func (s *scene) deletedQueue() {
	c := s.begin(control.QueueSpec{})
	s.fill(c, 1)
	jobs, w := s.collect(c, driver.Options{})
	next(s.t, jobs)
	await(s.t, func() error { return testbed.DeleteQueue(s.t.Context(), s.api, s.queue) })
	s.expect(next(s.t, w.Result), "Refused", "queue")
}
