package coldstart

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/bench/internal/cluster"
	"weida/fuzz/testbed"
)

const (
	// aloneQueues is how many queues get their first message one after the other.
	aloneQueues = 100
	// publishers is how many of the others get it at the same time.
	publishers = 64
)

// firstMessages is what the first message of each queue has taken after a start. That includes opening its producer.
type firstMessages struct {
	MedianMS float64 `json:"median_ms"` // of the aloneQueues
	MaxMS    float64 `json:"max_ms"`
	All      float64 `json:"all_seconds"`
}

func publishToEach(t *cluster.Trial, queues int) (m firstMessages) {
	c := t.Dial(0)
	if t.Err != nil {
		return m
	}
	publish := func(queue int) error {
		want := cluster.WantOf(t.Cluster.Spec.Replicas)
		return testbed.PublishAll(t.Ctx, c, cluster.QueueName(queue), want, cluster.SmallMessages(1))
	}
	began := time.Now()
	times := make([]float64, min(aloneQueues, queues))
	for i := range times {
		times[i] = 1000 * t.Elapsed(func() error { return publish(i) })
	}
	var next atomic.Int64
	next.Store(int64(len(times)))
	errs := make([]error, publishers)
	var running sync.WaitGroup
	for i := range errs {
		running.Go(func() {
			for queue := int(next.Add(1)) - 1; queue < queues && errs[i] == nil; queue = int(next.Add(1)) - 1 {
				errs[i] = publish(queue)
			}
		})
	}
	running.Wait()
	t.Do(func() error { return errors.Join(errs...) })
	slices.Sort(times)
	return firstMessages{MedianMS: times[len(times)/2], MaxMS: times[len(times)-1], All: time.Since(began).Seconds()}
}
