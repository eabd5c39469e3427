//go:build full

package sessiontest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/fuzz/testbed/inprocess"
)

// A session is a series of rounds. A round takes a few random steps, and then waits until the cluster is idle. The
// ledger is then compared with the contents of the queues. That decides all that a fault has left uncertain, so a fault
// excuses nothing in a later round.
//
// To cover a new feature, add a row to steps or to queueKinds, and check its promise in unfinished or in audit.

const (
	nodes  = 3
	rounds = 60
	// limitRounds says that one in so many rounds has a full quota or a slow rate.
	limitRounds = 12
	// fleetRounds says that one in so many rounds has a fleet of subscribers.
	fleetRounds = 30
	// patience is how long the cluster may take for an answer, or to recover from a fault.
	patience = 90 * time.Second
	// stopWait is how long a node that stops waits for acks.
	stopWait = time.Second
)

// step is something that a client, an operator or the network does. It does nothing if the session has no use for it.
type step struct {
	weight int
	take   func(*session)
}

var steps = []step{
	{20, (*session).publishBurst},
	{3, (*session).publishSteadily},
	{12, (*session).consume},
	{10, (*session).cancel},
	{8, (*session).get},
	{14, (*session).settleSome},
	{10, (*session).settleAndPublish},
	{6, (*session).recoverChannel},
	{4, (*session).changePrefetch},
	{5, (*session).changeGlobalPrefetch},
	{6, (*session).endTransaction},
	{1, (*session).flow},
	{2, (*session).closeChannel},
	{1, (*session).closeConnection},
	{1, (*session).dropConnection},
	{2, (*session).stopReading},
	{1, (*session).declareTemporary},
	{1, (*session).awaitReplies},
	{5, (*session).read},
	{2, (*session).cancelReader},

	{1, (*session).purge},
	{1, (*session).pause},
	{6, (*session).resume},
	{4, (*session).forceCloseConnection},
	{1, (*session).forceCloseConsumer},
	{5, (*session).expireToken},
	{10, (*session).changePassword},

	{6, (*session).transferLeader},
	{1, (*session).cutNode},
	{1, (*session).cutLink},
	{2, (*session).cutSubscriber},
	{1, (*session).losePackets},
	{1, (*session).restartNode},
	{1, (*session).restartAll},
	{4, (*session).kill},
}

// session is the state of one seed. Only the test's goroutine uses it. Other goroutines call post.
type session struct {
	*inprocess.Relayed
	seed   uint64
	random *rand.Rand
	steps  []step        // each as often as its weight in this session
	delay  time.Duration // of the network between the nodes

	events     chan func()
	scheduled  int // the calls of after and background that have not ended
	goroutines sync.WaitGroup
	began      time.Time
	faultBegan time.Time // of the latest
	history    []string
	lastID     int

	idleGoroutines int // the clientGoroutines before the first client
	observer       *observer
	nextDeadLetter uint64 // the first offset of deadLetterQueue that the ledger lacks
	queues         []*queue
	hashedRoutes   []route
	stream         *stream // nil if the session has none
	connections    []*connection
	channels       []*channel
	consumers      []*consumer
	round          round
}

// round is what has happened since the cluster was last idle. Queues, channels and consumers have such a part too.
type round struct {
	focus     *queue // most steps concern it, so that they meet
	busy      bool   // a step has done something
	cutOff    bool   // no node could forward, so a leader may have stopped assigning to remote consumers
	fullQuota bool
	// unreached says that a connection has ended on a node that could not ask the leaders to take its messages back, and
	// may still have returned them. A maximum length then applies.
	unreached bool
	fault     severity
	messages  []*message
}

func runSession(t *testing.T, seed uint64) {
	s := startSession(t, seed)
	s.declareQueues()
	s.declareQuota()
	for i := range rounds {
		s.logf("--- round %d", i)
		s.openChannels()
		switch {
		case i%fleetRounds == fleetRounds/2:
			s.runFleet()
		case i%limitRounds != limitRounds-1:
			s.takeSteps()
		case s.hasQuota():
			s.publishAtFullQuota()
		default:
			s.publishUnderRate()
		}
		s.endRound()
	}
	s.logf("--- the end")
	s.drain()
	s.checkQuotaIsFree()
	s.checkReleased()
}

func startSession(t *testing.T, seed uint64) *session {
	cluster := inprocess.New(t, nodes, inprocess.AdminPort, func(c *broker.Config) {
		c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true, StopWait: stopWait}
	})
	s := &session{
		Relayed: inprocess.Relay(cluster), seed: seed, random: rand.New(rand.NewPCG(seed, 0)),
		events: make(chan func(), 1024), began: time.Now(),
	}
	ctx, cancel := context.WithTimeout(t.Context(), rounds*patience)
	s.Ctx = ctx
	t.Cleanup(func() {
		cancel()
		s.goroutines.Wait()
		if t.Failed() {
			t.Logf("the history of seed %d:\n%s", seed, strings.Join(s.history, "\n"))
		}
	})
	// Sessions that leave out some steps reach states which the full mix would soon end.
	for _, st := range steps {
		s.steps = append(s.steps, slices.Repeat([]step{st}, st.weight*oneOf(s, 0, 1, 1, 1, 3))...)
	}
	s.delay = oneOf[time.Duration](s, 0, 1, 3, 8) * time.Millisecond
	s.logf("the network has a delay of %v", s.delay)
	s.StartAll()
	s.heal()
	s.awaitNodes()
	s.openReplyQueues()
	s.idleGoroutines = len(clientGoroutines())
	s.connectObserver()
	return s
}

func (s *session) takeSteps() {
	s.round.focus = oneOf(s, s.queues...)
	if s.oneIn(3) {
		s.startLoad()
	}
	for left := oneOf(s, 1, 2, 3, 5, 10); left > 0; left-- {
		lines := len(s.history)
		for try := 0; try < 10 && len(s.history) == lines; try++ {
			oneOf(s, s.steps...).take(s)
		}
		s.round.busy = true
		s.runFor(oneOf[time.Duration](s, 0, 0, 0, 1, 5, 20, 60) * time.Millisecond)
	}
}

// startLoad lets the steps of a round meet messages that are under way.
func (s *session) startLoad() {
	q := s.round.focus
	for want := oneOf(s, 0, 1, 2, 2); !q.temporary() && len(s.consumersOf(q)) < want; {
		k := s.consumeFrom(s.openChannel(s.anyConnection()), q)
		k.round.room = k.limit // nothing has been published in this round
	}
	s.publishSteadily()
	s.round.busy = true
	s.runFor(3*s.delay + 5*time.Millisecond)
}

func (s *session) logf(format string, args ...any) {
	s.history = append(s.history, fmt.Sprintf("%9.4f ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
}

// failf ends the session because the cluster has broken a promise.
func (s *session) failf(format string, args ...any) {
	s.T.Helper()
	s.T.Fatalf("seed %d: %s", s.seed, fmt.Sprintf(format, args...))
}

// newName returns a name that nothing else in the session has.
func (s *session) newName(prefix string) string {
	s.lastID++
	return fmt.Sprint(prefix, s.lastID)
}

// post makes the test's goroutine call a function while it waits.
func (s *session) post(event func()) {
	select {
	case s.events <- event:
	case <-s.Ctx.Done():
	}
}

// background calls work on another goroutine, and then posts done. The round lasts until then.
func (s *session) background(work, done func()) {
	s.scheduled++
	s.goroutines.Go(func() {
		work()
		s.post(func() {
			s.scheduled--
			done()
		})
	})
}

func (s *session) after(d time.Duration, event func()) { s.background(func() { time.Sleep(d) }, event) }

// runUntil handles events until a condition holds. It returns false if the timeout comes first.
func (s *session) runUntil(timeout time.Duration, holds func() bool) bool {
	expired := time.After(timeout)
	for !holds() {
		select {
		case event := <-s.events:
			event()
		case <-expired:
			return false
		}
	}
	return true
}

func (s *session) runFor(d time.Duration) { s.runUntil(d, func() bool { return d == 0 }) }

func (s *session) await(what string, holds func() bool) {
	if !s.runUntil(patience, holds) {
		s.failf("timeout while waiting for %s", what)
	}
}

func (s *session) oneIn(n int) bool { return s.random.IntN(n) == 0 }

func oneOf[T any](s *session, values ...T) T { return values[s.random.IntN(len(values))] }

// pick returns a random element that fits, or nil.
func pick[T any](s *session, list []*T, fits func(*T) bool) *T {
	list = filter(list, fits)
	if len(list) == 0 {
		return nil
	}
	return oneOf(s, list...)
}

func filter[T any](list []T, fits func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !fits(v) })
}

func without[T comparable](list []T, unwanted T) []T {
	return filter(list, func(v T) bool { return v != unwanted })
}
