package exchange

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/drivers"
	"weida/bench/internal/report"
	"weida/broker/wire/routing"
)

// The numbers of bindings that the target assumes.
const (
	targetFewBindings  = 1000
	targetManyBindings = 100_000
)

// routedQueues is the number of queues that share the bindings.
const routedQueues = 1000

// routingTime compares the time to route a key in two exchanges. Times are in nanoseconds.
type routingTime struct {
	Type     routing.Type  `json:"type"`
	Few      int           `json:"few_bindings"`
	Many     int           `json:"many_bindings"`
	FewTime  report.Sample `json:"few_ns"`
	ManyTime report.Sample `json:"many_ns"`
	Ratio    report.Sample `json:"ratio"` // of the two times in the same run
}

// bindingForms are the keys of a topic exchange's bindings, each with a routing key that matches it. A direct exchange
// binds those routing keys. The verb stands for the binding's number.
var bindingForms = []struct{ pattern, key string }{
	{"order.c%07d.eu.paid", "order.c%07d.eu.paid"},
	{"order.c%07d.*.paid", "order.c%07d.us.paid"},
	{"invoice.c%07d.#", "invoice.c%07d.eu.sent"},
	{"*.c%07d.*.failed", "order.c%07d.eu.failed"},
	{"#.c%07d.#", "audit.eu.c%07d.login"},
}

// routedExchange is the routing table of a node with one exchange, and the keys to route in it.
type routedExchange struct {
	table routing.Table
	keys  []string // each matches one binding, which was chosen at random
}

// routedUID is the exchange's uid. The queues have lower ones.
const routedUID = routedQueues

func newRoutedExchange(typ routing.Type, bindings, lookups int) *routedExchange {
	x := &routedExchange{keys: make([]string, lookups)}
	source := routing.End{Name: drivers.ExchangeName, UID: routedUID, Exchange: true}
	x.table.AddExchange(source.Name, source.UID, typ)
	key := func(i int) string { return fmt.Sprintf(bindingForms[i%len(bindingForms)].key, i) }
	for i := range bindings {
		queue := i % routedQueues
		target := routing.End{Name: cluster.QueueName(queue), UID: uint64(queue)}
		b := routing.Binding{Source: source, Target: target, Key: key(i)}
		if typ == routing.Topic {
			b.Key = fmt.Sprintf(bindingForms[i%len(bindingForms)].pattern, i)
		}
		x.table.Put(b)
	}
	r := rand.New(rand.NewPCG(1, 2))
	for i := range x.keys {
		x.keys[i] = key(r.IntN(bindings))
	}
	return x
}

// time routes all keys, and returns the nanoseconds per key.
func (x *routedExchange) time() (_ float64, err error) {
	var targets []routing.Target
	runtime.GC()
	began := time.Now()
	for _, key := range x.keys {
		if targets, err = x.table.Route(targets[:0], routedUID, key); err != nil || len(targets) != 1 {
			return 0, errors.Join(fmt.Errorf("the key %s reaches %s, want 1", key, report.Plural(len(targets), "queue")), err)
		}
	}
	return float64(time.Since(began).Nanoseconds()) / float64(len(x.keys)), nil
}

// compareRouting times an exchange with few bindings and one with many, in turn.
func compareRouting(typ routing.Type, few, many, lookups, runs int) (routingTime, error) {
	small, large := newRoutedExchange(typ, few, lookups), newRoutedExchange(typ, many, lookups)
	var fewTimes, manyTimes, ratios []float64
	for range runs {
		a, errSmall := small.time()
		b, errLarge := large.time()
		if err := errors.Join(errSmall, errLarge); err != nil {
			return routingTime{}, err
		}
		fewTimes, manyTimes, ratios = append(fewTimes, a), append(manyTimes, b), append(ratios, b/a)
	}
	return routingTime{
		typ, few, many, report.Summarize(fewTimes), report.Summarize(manyTimes), report.Summarize(ratios),
	}, nil
}
