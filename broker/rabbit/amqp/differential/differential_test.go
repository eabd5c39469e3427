//go:build system

package differential

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/rabbitmq"
	"weida/fuzz/testbed/tier"
	"weida/internal/lists"
)

// Both brokers move dead letters and deliver in the background. A run goes on as soon as they agree, which may be
// before one of them is done. A difference therefore counts only if it also shows in a run that pauses after each step.
const (
	quickPatience, carefulPatience = 300 * time.Millisecond, 2 * time.Second
	carefulPause                   = 50 * time.Millisecond
)

const (
	// workers is how many sequences run at a time.
	workers = 4
	// differencesMax ends the test.
	differencesMax = 6
)

// rareSeeds bind and unbind the exclusive queue of another connection, requeue messages of several priorities, let a
// message die into the exchange that it came from, and let one die twice in a queue that it reached in two ways.
var rareSeeds = []int{970214510, 970215556, 970216215, 970216244, 970216574, 970216693, 970216805, 623618076, 18601673}

var against = flag.String("against", "", "run the sequences on this `binary` of weida in place of RabbitMQ")

// comparison runs sequences on both brokers.
type comparison struct {
	rabbit, weida string // addresses

	runs, steps, differences atomic.Int64
	repeated                 atomic.Int64 // the sequences that needed a careful run
}

func TestSameAsRabbitMQ(t *testing.T) {
	tier.System(t)
	c := &comparison{weida: startWeida(t, 1)[0]}
	if *against != "" {
		c.rabbit = startBinary(t, *against, 1).Nodes[0].AMQP
		c.checkSequences(t)
		return
	}
	c.rabbit = startRabbitMQ(t)
	c.checkRefusals(t)
	t.Run("streams", c.checkStreams)
	t.Run("hashing", c.checkHashing)
	t.Run("sequences", c.checkSequences)
}

func (c *comparison) checkSequences(t *testing.T) {
	first, count := must(strconv.Atoi(cmp.Or(os.Getenv("WEIDA_SEED"), "1"))), 50
	if tier.IsLong() {
		count = 5000
	}
	for _, seed := range rareSeeds {
		c.check(t, seed)
	}
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			for seed := first + worker; seed < first+count && c.differences.Load() < differencesMax; seed += workers {
				c.check(t, seed)
			}
		})
	}
	all.Wait()
	t.Logf("%d runs with %d steps; %d sequences were repeated", c.runs.Load(), c.steps.Load(), c.repeated.Load())
}

func (c *comparison) check(t *testing.T, seed int) {
	s := sequences.Example(seed)
	if c.run(&s, 0, quickPatience) == "" {
		return
	}
	c.repeated.Add(1)
	difference := c.run(&s, carefulPause, carefulPatience)
	if difference == "" {
		return
	}
	c.differences.Add(1)
	shorter := c.shrink(s)
	if same := c.run(&shorter, carefulPause, carefulPatience); same != "" {
		s, difference = shorter, same
	}
	t.Errorf("WEIDA_SEED=%d begins with this sequence: %+v\nIt differs at %s", seed, s, difference)
}

// shrink leaves out ever smaller runs of steps, as long as a difference stays.
func (c *comparison) shrink(s sequence) sequence {
	for n := len(s.Steps) / 2; n > 0; n /= 2 {
		for end := len(s.Steps); end > 0; end -= n {
			shorter := s
			shorter.Steps = slices.Concat(s.Steps[:max(end-n, 0)], s.Steps[end:])
			if c.run(&shorter, 0, quickPatience) != "" {
				s = shorter
			}
		}
	}
	return s
}

// run returns the first difference, or "".
func (c *comparison) run(seq *sequence, pause, patience time.Duration) string {
	prefix := fmt.Sprint("s", c.runs.Add(1), "-")
	var sessions [2]*session
	for i, addr := range []string{c.rabbit, c.weida} {
		sessions[i] = &session{
			sequence: seq, addr: addr, prefix: prefix, queues: make(map[place]int),
			exclusive: make(map[place]bool), consumers: make(map[place]int),
		}
	}
	defer onBoth(sessions, func(s *session) string { s.end(); return "" })
	steps := slices.Clone(seq.Steps)
	for i := range connectionOf { // the unacknowledged messages return
		steps = append(steps, step{Kind: "end", Channel: i})
	}
	for i, x := range steps {
		if x.Kind == "end" && sessions[0].channels[x.Channel] == nil {
			continue
		} else if x.Kind == "end" {
			x.Kind = "close-channel"
		}
		c.steps.Add(1)
		var acted atomic.Bool
		difference := onBoth(sessions, func(s *session) string {
			reply, sent := s.do(x)
			acted.CompareAndSwap(false, sent)
			return reply
		})
		if difference == "" && acted.Load() {
			time.Sleep(pause)
			difference = awaitAgreement(sessions, patience)
		}
		if difference != "" {
			return fmt.Sprintf("step %d: %v\n%s", i, x, difference)
		}
		sessions[0].endStep()
		sessions[1].endStep()
	}
	return onBoth(sessions, (*session).drain)
}

// awaitAgreement waits until no message is about to expire, and both brokers show the same.
func awaitAgreement(sessions [2]*session, patience time.Duration) (difference string) {
	for end := time.Now().Add(patience); ; time.Sleep(time.Millisecond) {
		difference = onBoth(sessions, func(s *session) string {
			text, expiring := s.observe()
			if expiring {
				text += "\nmessages have not expired at " + s.addr
			}
			return text
		})
		if difference == "" || time.Now().After(end) {
			return difference
		}
	}
}

// onBoth calls f for both brokers at the same time. It returns the lines in which the results differ, or "".
func onBoth(sessions [2]*session, f func(*session) string) (difference string) {
	var results [2]string
	var both sync.WaitGroup
	for i, s := range sessions {
		both.Go(func() {
			defer func() {
				if failure := recover(); failure != nil {
					results[i] = fmt.Sprint("the connection to ", s.addr, " has failed: ", failure)
				}
			}()
			results[i] = f(s)
		})
	}
	if both.Wait(); results[0] == results[1] {
		return ""
	}
	for i, name := range []string{"RabbitMQ", "weida"} {
		lines, others := strings.Split(results[i], "\n"), strings.Split(results[1-i], "\n")
		for n, line := range lines {
			if n >= len(others) || line != others[n] {
				difference += fmt.Sprintf("%8s: %s\n", name, line)
			}
		}
	}
	return difference
}

// startWeida returns the addresses of the nodes.
func startWeida(t *testing.T, nodes int) []string {
	c := startBinary(t, must(testbed.Build(t.TempDir())), nodes)
	c.PoolIfAsked(t)
	return lists.Map(c.Nodes, func(x *testbed.Node) string { return x.AMQP })
}

func startBinary(t *testing.T, bin string, nodes int) *testbed.Cluster {
	o := testbed.Options{Bin: bin, Nodes: nodes, Standalone: nodes == 1, AMQP: true}
	o.Configure = func(x *testbed.Node, file testbed.NodeFile) {
		file["amqp"] = testbed.NodeFile{"listen": x.AMQP, "declare": "admin", "guest": true}
	}
	return testbed.Launch(t, o)
}

func startRabbitMQ(t *testing.T) string {
	installation, err := rabbitmq.Find()
	if err != nil {
		t.Skip(err)
	}
	c := must(installation.New(rabbitmq.Options{Dir: t.TempDir(), Nodes: 1, User: guest, Password: guest}))
	t.Cleanup(func() { must(c, c.End()) })
	plugins := []byte("[rabbitmq_consistent_hash_exchange, rabbitmq_sharding].\n")
	must(c, os.WriteFile(filepath.Join(c.Nodes[0].Dir, "plugins"), plugins, 0o600))
	must(c, c.Start(t.Context()))
	x, host := c.Nodes[0], hosts[len(hosts)-1]
	must(x.Control("add_vhost", host))
	must(x.Control("set_permissions", "-p", host, guest, ".*", ".*", ".*"))
	return x.Addr
}
