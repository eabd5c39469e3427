//go:build system

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
)

// needPowerCuts skips a test unless power cuts are possible.
func needPowerCuts(t *testing.T) {
	t.Helper()
	if err := powercut.Available(); err != nil {
		t.Skip(err)
	}
}

// powered is needPowerCuts for a test that runs in parallel with others.
func powered(t *testing.T) {
	t.Helper()
	needPowerCuts(t)
	t.Parallel()
}

// seeded is a test's randomness; WEIDA_SEED sets it.
func seeded(t *testing.T) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(testseed.First(t), xxh3.HashString(t.Name())))
}

// poweredRig is a cluster whose nodes have a disk each.
func poweredRig(t *testing.T, n int, fs string, rng *rand.Rand) *rig {
	t.Helper()
	return poweredRigOf(t, testbed.Options{Bin: weida}, n, fs, rng)
}

// poweredRigOf is one of nodes with these options.
func poweredRigOf(t *testing.T, o testbed.Options, n int, fs string, rng *rand.Rand) *rig {
	t.Helper()
	return newRigOn(t, o, newDisks(t, n, powercut.Options{FS: fs}, rng))
}

// newDisks returns n disks, each with a seed of its own.
func newDisks(t *testing.T, n int, o powercut.Options, rng *rand.Rand) (disks []*powercut.Disk) {
	t.Helper()
	dir := testbed.KeptDir(t)
	for i := range n {
		o.Seed = rng.Uint64()
		d, err := powercut.New(filepath.Join(dir, fmt.Sprintf("disk%d", i)), o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		})
		d.Slow(diskLatency)
		disks = append(disks, d)
	}
	return disks
}

// diskLatency is the duration of each write and flush, so that some are in flight at any moment.
const diskLatency = 2 * time.Millisecond

// setLatency sets how long a write or a flush takes on every disk.
func (r *rig) setLatency(d time.Duration) {
	for _, x := range r.nodes {
		x.disk.Slow(d)
	}
}

// cut cuts the power of some nodes at a random moment, preferably while a disk has unflushed writes.
func (r *rig) cut(rng *rand.Rand, keep func() powercut.Keep, list ...*node) powercut.Loss {
	r.t.Helper()
	moments := rand.New(rand.NewPCG(rng.Uint64(), 0)) // how many are drawn depends on timing
	for range 200 {
		time.Sleep(time.Duration(moments.IntN(2_000)) * time.Microsecond)
		if list[moments.IntN(len(list))].disk.StallIfUnflushed() {
			break
		}
	}
	return r.cutNow(keep, list...)
}

// anyKeep draws what a cut keeps of unflushed writes.
func anyKeep(rng *rand.Rand) func() powercut.Keep {
	return func() powercut.Keep { return powercut.Keep(rng.IntN(3)) }
}

// cutNow kills some nodes by cutting their power simultaneously, and remounts their disks.
func (r *rig) cutNow(keep func() powercut.Keep, list ...*node) (sum powercut.Loss) {
	r.t.Helper()
	for _, x := range list { // nothing ends any more, and nobody learns of it
		x.disk.Stall()
	}
	for _, x := range list {
		r.must(x.KillNoWait())
	}
	for _, x := range list {
		one := x.disk.Cut(keep())
		sum.Unflushed, sum.Kept = sum.Unflushed+one.Unflushed, sum.Kept+one.Kept
	}
	for _, x := range list {
		x.Wait()
	}
	r.remount(list...)
	return sum
}

// remount gives the power back to disks.
func (r *rig) remount(list ...*node) {
	r.t.Helper()
	errs := make([]error, len(list))
	var work sync.WaitGroup
	for i, x := range list {
		work.Go(func() {
			x.disk.Slow(0)
			errs[i] = x.disk.Remount()
			x.disk.Slow(diskLatency)
		})
	}
	work.Wait()
	r.must(errors.Join(errs...))
}

// eachFS runs a scenario on ext4 and xfs concurrently.
func eachFS(t *testing.T, story func(t *testing.T, fs string, rng *rand.Rand)) {
	t.Parallel()
	onEachFS(t, story)
}

// onEachFS is eachFS for a test that runs alone.
func onEachFS(t *testing.T, story func(t *testing.T, fs string, rng *rand.Rand)) {
	needPowerCuts(t)
	var stories sync.WaitGroup
	for _, fs := range []string{"ext4", "xfs"} {
		stories.Go(func() { t.Run(fs, func(t *testing.T) { story(t, fs, seeded(t)) }) })
	}
	stories.Wait()
}

// cuts is a series of power cuts of all nodes under load.
type cuts struct {
	r      *rig
	rng    *rand.Rand
	keep   func() powercut.Keep // of each disk at each cut
	queues []*recorder
	// codecs are those of the compressed queues without a consumer, whose disks keep every body.
	codecs  map[*recorder]control.Compression
	disks   []disk // at the last cut
	done    int
	total   powercut.Loss
	stop    func()
	service time.Duration // the longest from the start of the nodes to the first confirmation of every queue
}

// cutSizes are the sizes of incompressible bodies in most series of cuts.
var cutSizes = []int{100, 10_000}

// newCuts makes four queues, with producers at all of them and a consumer at the last. The second has the codec S2, the
// third zstd, and the last either or none. The first two or the last two share a pool.
func newCuts(r *rig, rng *rand.Rand, spec control.QueueSpec, want wire.Want, names [4]string) *cuts {
	r.t.Helper()
	r.share("pool", spec, names[2*rng.IntN(2):][:2]...)
	codecs := []control.Compression{"", control.CompressionS2, control.CompressionZstd}
	return newCutsOf(r, rng, spec, want, cutSizes, names[:], append(codecs, codecs[rng.IntN(len(codecs))])...)
}

// newCutsOf is newCuts with one producer per queue for each body size. The first queues have the given codecs. A
// compressed queue has a producer of bodies that compress instead of those after the first size.
func newCutsOf(r *rig, rng *rand.Rand, spec control.QueueSpec, want wire.Want, sizes []int, names []string,
	codecs ...control.Compression,
) *cuts {
	r.t.Helper()
	codecs = append(codecs, make([]control.Compression, len(names)-len(codecs))...)
	for i, name := range names {
		spec.Compression = codecs[i]
		r.put(name, spec)
	}
	r.observed(names...)
	c := &cuts{r: r, rng: rng, keep: anyKeep(rng), codecs: make(map[*recorder]control.Compression)}
	var work []func(context.Context)
	for i, name := range names {
		l := r.record(name)
		if spec.Replicas == 1 {
			l.allowRewinds()
		}
		c.queues = append(c.queues, l)
		for k, size := range sizes {
			if k > 0 && codecs[i] != "" {
				break
			}
			p := &producer{r: r, l: l, id: fmt.Sprintf("p%d", k), want: want, size: size, window: 32}
			p.every = time.Duration(soakCount(25, 5)) * time.Millisecond // several clusters share the processors
			work = append(work, p.run)
		}
		if codecs[i] != "" {
			p := &producer{r: r, l: l, id: "text", want: want, compressible: true, window: 4, every: 60 * time.Millisecond}
			p.most = 1000 // about 40 MB, so that a long wait does not fill the disks
			work = append(work, p.run)
		}
		if i == len(names)-1 {
			work = append(work, (&consumer{r: r, l: l, id: "k"}).run)
		} else if codecs[i] != "" {
			c.codecs[l] = codecs[i]
		}
	}
	c.stop = r.background(work...)
	return c
}

// once loads, cuts, counts and starts the nodes again.
func (c *cuts) once() {
	c.r.t.Helper()
	for _, why := range c.cutAndCheck() {
		c.queues[0].fail("%s", why)
	}
	c.serve()
}

// cutAndCheck waits for some load, cuts all nodes, and describes the confirmed messages that are on too few disks.
func (c *cuts) cutAndCheck() []string {
	c.r.t.Helper()
	short, err := c.cutAndRecover()
	c.r.must(err)
	return short
}

// cutAndRecover is cutAndCheck, but returns the error of a disk's recovery.
func (c *cuts) cutAndRecover() (short []string, err error) {
	r := c.r
	r.t.Helper()
	r.awaitConfirmed(1+c.rng.IntN(60), c.queues...)
	loss := r.cut(c.rng, c.keep, r.nodes...)
	c.total.Unflushed, c.total.Kept = c.total.Unflushed+loss.Unflushed, c.total.Kept+loss.Kept
	c.done++
	c.disks, err = r.tryRead(checker.AtPowerCut)
	if err != nil {
		return nil, err
	}
	for _, l := range c.queues {
		for _, why := range l.underReplicated(c.disks) {
			short = append(short, fmt.Sprintf("cut %d: %s", c.done, why))
		}
	}
	return short, nil
}

// serve starts all nodes and waits until every queue confirms again.
func (c *cuts) serve() {
	r := c.r
	r.t.Helper()
	began := time.Now()
	r.start(r.nodes...)
	r.awaitConfirmed(1, c.queues...)
	c.service = max(c.service, time.Since(began))
}

// checkCompression returns an error unless the last cut has left compressed bodies of each size class on the disks.
func (c *cuts) checkCompression() error {
	for l, codec := range c.codecs {
		forms := compressed(c.disks, l.uid)
		if err := forms.Check(codec); err != nil {
			return fmt.Errorf("queue %s: %w", l.queue, err)
		}
	}
	return nil
}

// end stops the load and checks the queues. It first makes more cuts if none has hit an unflushed write, or if the last
// came before a compressed body of each size class.
func (c *cuts) end() {
	c.r.t.Helper()
	for more := 0; (c.total.Unflushed == 0 || c.checkCompression() != nil) && more < 10; more++ {
		c.once()
	}
	c.stop()
	confirmed := 0
	for _, l := range c.queues {
		confirmed += l.tally().confirmed
		c.r.finish(l)
	}
	c.r.t.Logf("%d cuts of %d disks, %d of %d sectors that no flush had reached were kept; %d messages confirmed; "+
		"service back after %v at most", c.done, len(c.r.nodes), c.total.Kept, c.total.Unflushed, confirmed,
		c.service.Round(time.Millisecond))
	if c.total.Unflushed == 0 {
		c.r.t.Error("no cut took anything: the test shows nothing")
	}
	if err := c.checkCompression(); err != nil {
		c.r.t.Error(err)
	}
}

// play makes n cuts, with new queues after every ten.
func (r *rig) play(rng *rand.Rand, n int, spec control.QueueSpec, want wire.Want) {
	r.t.Helper()
	for round := 0; n > 0; round++ {
		var names [4]string
		for i := range names {
			names[i] = fmt.Sprintf("%c%d", 'a'+i, round)
		}
		c := newCuts(r, rng, spec, want, names)
		for range min(n, 10) {
			c.once()
		}
		n -= c.done
		c.end()
		if r.t.Failed() {
			return
		}
		r.drop(names[:]...)
	}
}

// A single node loses power repeatedly at random moments. Every message that was confirmed as flushed survives.
func TestPowerOfOneNode(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		r := poweredRig(t, 1, fs, rng)
		r.play(rng, soakCount(3, 100), control.QueueSpec{Replicas: 1}, wire.Stored(wire.Flushed))
	})
}

// The power of all three nodes is cut at one moment, again and again, under load: as many disks as the evidence says
// hold what was confirmed as replicated and flushed, and the cluster serves again by itself (nats-server
// 7564).
func TestPowerOfAllNodes(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		r := poweredRig(t, 3, fs, rng)
		r.play(rng, soakCount(2, 100), control.QueueSpec{Replicas: 3}, wire.Replicated(2, wire.Flushed))
	})
}
