//go:build system

package differential

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"weida/fuzz/testbed/tier"
)

const (
	scenarioCount = 200
	// connectionsMax is about how many connections the workloads of a scenario have together.
	connectionsMax = 100
	// rabbitRuns is how often RabbitMQ may run a scenario until it agrees. On a busy machine its delay queues may expire
	// too early. weida runs a scenario once.
	rabbitRuns = 3
)

// workload is one application with several connections. It reports only what does not depend on timing.
type workload interface{ run(r *run) }

// generators draw a workload with at most a number of connections.
var generators = []func(d draw, connections int) workload{
	drawPipeline, drawDelays, drawWaitingConsumer, drawFullQueue, drawPrefetch, drawSharedPrefetch, drawRequests,
	drawBroadcast, drawStandby, drawHandover,
}

type draw struct{ *rand.Rand }

// between includes both bounds.
func (d draw) between(low, high int) int { return low + d.IntN(high-low+1) }

func (d draw) oneIn(n int) bool { return d.IntN(n) == 0 }

func pick[T any](d draw, list ...T) T { return list[d.IntN(len(list))] }

// drawScenario returns workloads that run at the same time. Consecutive seeds begin with different kinds.
func drawScenario(seed int) (scenario []workload) {
	d := draw{rand.New(rand.NewPCG(uint64(seed), 0))}
	count, generate := pick(d, 1, 1, 2, 3), generators[seed%len(generators)]
	for range count {
		scenario = append(scenario, generate(d, connectionsMax/count))
		generate = pick(d, generators...)
	}
	return scenario
}

func TestSameAsRabbitMQUnderConcurrency(t *testing.T) {
	tier.Long(t)
	rabbit := server{addrs: []string{startRabbitMQ(t)}, dropsBursts: true}
	weida := server{addrs: startWeida(t, 3)}
	first := must(strconv.Atoi(cmp.Or(os.Getenv("WEIDA_SEED"), "1")))
	count := must(strconv.Atoi(cmp.Or(os.Getenv("WEIDA_RUNS"), strconv.Itoa(scenarioCount))))
	repeated := 0
	for seed := first; seed < first+count; seed++ {
		scenario := drawScenario(seed)
		var got, want []string
		var both sync.WaitGroup
		both.Go(func() { got = play(scenario, weida, fmt.Sprint("c", seed)) })
		both.Go(func() { want = play(scenario, rabbit, fmt.Sprint("c", seed)) })
		both.Wait()
		for n := 1; n < rabbitRuns && !slices.Equal(got, want); n++ {
			repeated++
			want = play(scenario, rabbit, fmt.Sprint("c", seed, "r", n))
		}
		for i, w := range scenario {
			if got[i] != want[i] || strings.Contains(got[i], failure) {
				t.Errorf("WEIDA_SEED=%d begins with %T%+v\nRabbitMQ:\n%s\nweida:\n%s", seed, w, w, want[i], got[i])
			}
		}
	}
	t.Logf("%d scenarios; %d runs of RabbitMQ were repeated", count, repeated)
}

// play runs the workloads of a scenario on one broker, and returns their reports.
func play(scenario []workload, on server, prefix string) []string {
	reports := make([]string, len(scenario))
	var all sync.WaitGroup
	for i, w := range scenario {
		all.Go(func() {
			r := &run{server: on, prefix: fmt.Sprint(prefix, "-", i, "-")}
			r.each(1, func(int) { w.run(r) })
			r.each(1, func(int) { r.end() })
			slices.Sort(r.lines)
			reports[i] = strings.Join(slices.Compact(r.lines), "\n")
		})
	}
	all.Wait()
	return reports
}
