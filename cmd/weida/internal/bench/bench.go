// Package bench is `weida bench`: it measures the context's cluster, and other brokers beside it, with the load of
// package weida/workload/load.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"weida/broker/api/wording"
	"weida/broker/wire"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/scratch"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/internal/text/input"
	"weida/workload/load"
)

// Tool is the command's word in the names of its queues.
const Tool = "bench"

// Options configure a run.
type Options struct {
	Queues   []int // ascending
	Groups   []int // numbers of pools; 0 gives each queue a group of its own
	Sizes    []int
	Consume  []bool
	Want     wire.Want // zero for a flushed majority
	Replicas int       // 0 for as many as Want needs, and at least three if the cluster has them
	InFlight int       // 0 for the default of each size
	Rate     float64   // 0 for a closed loop
	Runs     int
	Warm     time.Duration
	Duration time.Duration
	MaxBytes int64
	Rivals   []Rival
	// Disposable says that the brokers exist only for this run. See runDisposable.
	Disposable bool
	// Listeners, unless nil, makes a disposable run load its own cluster over AMQP. It has a URL for each node, in the
	// order of their names.
	Listeners []string
}

// GroupsMax limits a number in Options.Groups.
const GroupsMax = 256

// QueuesMax limits Queues. A cluster holds 100,000 queues, and each number of groups has queues of its own. A run that
// is not disposable has one more than it loads.
func (o *Options) QueuesMax() int {
	room := 100_000
	if !o.Disposable {
		room--
	}
	return room / max(len(o.Groups), 1)
}

// broker is one of the clusters that a run measures.
type broker interface {
	describe() Broker
	// prepare returns the client for a number of queues, and how many bytes of the bound their messages may take.
	prepare(ctx context.Context, queues int, bound int64) (load.Cluster, int64, error)
	// remove deletes all queues, also after ctx has ended.
	remove(ctx context.Context)
}

// run is one execution of the command.
type run struct {
	*scratch.Run
	options Options
	brokers []broker // those of weida come first, unless only rivals are measured
	report  Report
}

// Run measures all points. After a failure or an interruption, it also returns the points that it has.
func Run(ctx context.Context, cluster remote.Cluster, o Options) (*Report, error) {
	if o.Disposable {
		return runDisposable(ctx, cluster, o)
	}
	c, err := scratch.Connect(ctx, cluster, Tool, new(terminal.Progress))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r := &run{Run: c, options: o}
	if err := r.complete(ctx); err != nil {
		return nil, err
	}
	if err := c.OfferCleaning(ctx); err != nil {
		return nil, err
	}
	r.announce()
	defer func() {
		if ctx.Err() != nil {
			c.Progress.Say("removing the queues; a second Ctrl-C leaves them")
		}
		for _, b := range slices.Backward(r.brokers) {
			b.remove(ctx)
		}
	}()
	err = c.Begin(ctx)
	if err == nil {
		err = r.sweep(ctx)
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if len(r.report.Points) == 0 {
		return nil, err
	}
	return &r.report, err
}

// complete gives the options the values that depend on the cluster, and connects to the rivals.
func (r *run) complete(ctx context.Context) error {
	o, nodes := &r.options, len(r.Members)
	o.Replicas = cmp.Or(o.Replicas, max(r.Replicas(3), min(int(o.Want.Replicas), r.Replicas(nodes))))
	if o.Want.IsZero() {
		o.Want = wire.Stored(wire.Flushed)
		if o.Replicas > 1 {
			o.Want = wire.Replicated(uint32(o.Replicas/2+1), wire.Flushed)
		}
	}
	switch {
	case o.Replicas > nodes:
		return fmt.Errorf("--replicas is %d, and the cluster has %s; nothing was done", o.Replicas,
			wording.Amount(uint64(nodes), "node"))
	case int(o.Want.Replicas) > o.Replicas:
		return fmt.Errorf("--want is %v, and the queues would have %s; nothing was done", o.Want,
			wording.Amount(uint64(o.Replicas), "replica"))
	}
	o.MaxBytes = r.Bound(ctx, o.MaxBytes)
	queues, size := slices.Max(o.Queues), slices.Max(o.Sizes)
	r.addOwn()
	empty := slices.Max(lists.Map(o.Groups, func(pools int) int64 { return emptyBytes(queues, pools) }))
	if least := 2 * int64(len(o.Groups)) * (empty + 2*r.messagesMin(size)*int64(size+messageCost)); o.MaxBytes < least {
		return fmt.Errorf("%s of %s need %s on each node, and --max-bytes or half of the free space is %s; nothing was done",
			wording.Amount(uint64(queues), "queue"), input.SizeName(int64(size)), wording.Size(uint64(least)),
			wording.Size(uint64(o.MaxBytes)))
	}
	return r.addRivals(ctx)
}

// addOwn adds the context's cluster once for each number of groups.
func (r *run) addOwn() {
	o := &r.options
	for _, pools := range o.Groups {
		r.brokers = append(r.brokers, &own{
			Run: r.Run, want: o.Want, replicas: o.Replicas, pools: pools, share: len(o.Groups), listeners: o.Listeners,
		})
	}
}

// warmUp returns the time before a broker's pass is measured.
func (r *run) warmUp(b broker, queues int) time.Duration {
	if own, isOwn := b.(*own); isOwn && own.pools > 0 {
		return load.PooledWarmUpFor(queues, r.options.Warm)
	}
	return load.WarmUpFor(queues, r.options.Warm)
}

// addRivals connects to the rivals, and describes all brokers in the report.
func (r *run) addRivals(ctx context.Context) error {
	o := r.options
	for _, rival := range o.Rivals {
		b, err := rival.connect(ctx, r)
		if err != nil {
			return fmt.Errorf("--rival %v: %w; nothing was done", rival, err)
		}
		r.brokers = append(r.brokers, b)
	}
	r.report = Report{Want: o.Want.String(), Replicas: o.Replicas, Rate: o.Rate, Runs: o.Runs}
	for i, b := range r.brokers {
		described := b.describe()
		if slices.ContainsFunc(r.report.Brokers, func(x Broker) bool { return x.Name == described.Name }) {
			described.Name += fmt.Sprint("-", i)
		}
		r.report.Brokers = append(r.report.Brokers, described)
	}
	return nil
}

// What a node needs for an empty queue or pool, for an empty queue in a pool, and for a message beside its body.
const queueCost, pooledCost, messageCost = 96 << 10, 2 << 10, 128

// messagesMin returns the least number of messages in a pass that gives a rate.
func (r *run) messagesMin(size int) int64 { return 10 * int64(r.inFlight(size)) }

func (r *run) inFlight(size int) int { return cmp.Or(r.options.InFlight, load.InFlightFor(size)) }

func (r *run) announce() {
	o := r.options
	var took time.Duration
	for _, queues := range o.Queues {
		for _, b := range r.brokers {
			took += r.warmUp(b, queues) + o.Duration
		}
	}
	passes := len(o.Sizes) * len(o.Consume) * o.Runs
	r.Progress.Say("loading the queues %s* for about %v, which slows down the cluster's other users", r.Prefix,
		(took * time.Duration(passes)).Round(time.Second))
	r.Progress.Say("they take at most %s on each node at a time", wording.Size(uint64(o.MaxBytes)))
}

// sweep measures the points in order. A rival that fails leaves the sweep.
func (r *run) sweep(ctx context.Context) error {
	for _, queues := range r.options.Queues {
		for _, size := range r.options.Sizes {
			for _, consume := range r.options.Consume {
				if err := r.measure(ctx, Load{Queues: queues, Bytes: size, Consume: consume}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// measure makes the passes of one load, in which the brokers take turns.
func (r *run) measure(ctx context.Context, l Load) error {
	if r.options.Rate == 0 {
		l.InFlight = r.inFlight(l.Bytes)
	}
	passes := make([][]Point, len(r.brokers))
	defer func() { // the passes before a failure count too
		for _, list := range passes {
			if len(list) > 0 {
				r.report.Points = append(r.report.Points, medianOf(list))
			}
		}
	}()
	for range r.options.Runs {
		for i, b := range r.brokers {
			described := &r.report.Brokers[i]
			if described.Failure != "" {
				continue
			}
			point, err := r.pass(ctx, b, Point{Load: l, Broker: described.Name})
			now := b.describe() // a rival tells its replicas only once it has queues
			described.Replicas = now.Replicas
			described.Confirm = now.Confirm
			switch {
			case err == nil:
				passes[i] = append(passes[i], point)
			case i == 0 || described.Own || ctx.Err() != nil:
				return fmt.Errorf("%v: %w", l, err)
			default:
				described.Failure = fmt.Sprintf("%v: %v", l, err)
			}
		}
	}
	return nil
}

// pass measures a point once. A log takes up to twice the space that it has written.
func (r *run) pass(ctx context.Context, b broker, p Point) (Point, error) {
	o := r.options
	cluster, room, err := b.prepare(ctx, p.Queues, o.MaxBytes)
	if err != nil {
		return p, err
	}
	spec := load.Spec{
		Bytes: p.Bytes, InFlight: p.InFlight, Consume: p.Consume, Rate: o.Rate, Duration: o.Duration,
		Warm: r.warmUp(b, p.Queues), MessagesMax: max(room/(2*int64(p.Bytes+messageCost)), r.messagesMin(p.Bytes)),
	}
	stop := r.showPass(p)
	defer stop()
	_, isOwn := b.(*own)
	m := meter{admin: r.Admin, isOwn: isOwn}
	defer m.stop()
	result, err := load.Run(ctx, cluster, p.Queues, spec, func() error {
		if o.Disposable {
			r.Progress.Say(load.MarkLine)
		}
		return m.mark(ctx)
	})
	if err != nil {
		return p, err
	}
	p.setResult(result)
	p.Shortened = result.Took < o.Duration*9/10
	use := m.use(result, spec)
	p.Limit = use.limit()
	p.Cost = use.cost()
	for _, node := range use.silent {
		r.report.Silent = lists.AppendNew(r.report.Silent, node)
	}
	return p, nil
}

// showPass shows the progress of a pass until stop is called.
func (r *run) showPass(p Point) (stop func()) {
	ended, began := make(chan struct{}), time.Now()
	var showing sync.WaitGroup
	show := func() { r.Progress.Show("%s, %v: %v", p.Broker, p.Load, time.Since(began).Round(time.Second)) }
	show()
	showing.Go(func() { wait.Every(ended, time.Second, show) })
	return func() {
		close(ended)
		showing.Wait()
	}
}
