package sweep

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"weida/bench/internal/drivers"
	"weida/bench/internal/runner"
	"weida/broker/control"
	"weida/fuzz/testbed/rabbitmq"
)

// sweepBroker is weida or a rival. Its driver is the command `PROGRAM child KIND --dir DIR QUEUES FLAGS...`.
type sweepBroker struct {
	name    string
	program string
	kind    string
	flags   []string
	release bool   // the nodes are a weida binary, which serves no profiles
	version string // as the driver reports it
}

// The names of the brokers. weida's get a suffix for a codec, as in weida-s2.
const (
	S2Name      = "weida-s2"
	zstdName    = "weida-zstd"
	natsAlways  = "nats-always"    // JetStream with sync_interval: always
	natsS2      = "nats-always-s2" // the same, with streams that compress their files
	natsDefault = "nats-default"   // JetStream with its default, which acknowledges before it flushes
)

var (
	natsRivals    = []string{natsAlways, natsDefault} // what the rival nats stands for
	foreignRivals = []string{
		natsAlways, natsDefault, natsS2, drivers.RabbitName, natsAlways + drivers.TLSSuffix, natsDefault + drivers.TLSSuffix,
		drivers.RabbitTLS,
	}
)

func (b *sweepBroker) isForeign() bool { return slices.Contains(foreignRivals, b.kind) }

func (b *sweepBroker) isNATS() bool { return b.isForeign() && !b.isRabbitMQ() }

func (b *sweepBroker) isRabbitMQ() bool {
	return b.kind == drivers.RabbitName || b.kind == drivers.RabbitTLS
}

// runs reports whether the broker runs a workload. The default window is a property of weida's Go client. Of
// weida's drivers, only that client runs the large points of a named part. Another build may not hold the largest.
// Each rival can take ten minutes for those points, so JetStream runs them only with flushes.
func (b *sweepBroker) runs(w Workload) bool {
	if w.Queues > slowSetupQueues && w.Part != PartCustom && strings.HasPrefix(b.kind, natsDefault) {
		return false
	}
	if w.Queues > slowSetupQueues && w.Part != PartCustom && !b.isForeign() {
		thisBuild := b.program == runner.Self && !b.release
		return (b.kind == drivers.Flushed || b.kind == drivers.WrittenName) && (thisBuild || w.Queues < drivers.QueuesMax)
	}
	if b.kind == drivers.HTTPName {
		return w.InFlight > 0 && !w.Consume
	}
	return w.InFlight > 0 || !b.isForeign() && b.kind != drivers.AMQPName
}

// brokerChoice holds the flags that select the brokers.
type brokerChoice struct {
	durabilities, compressions, rivals []string
	http, amqp, redo                   bool
	batch                              int // of --http-batch
}

// brokers returns this build of weida, the rivals, and then weida with a redo file, over AMQP and over HTTP if
// that is wanted. The sweep sets the program of JetStream's drivers.
func (c brokerChoice) brokers() ([]*sweepBroker, error) {
	list, err := c.weidaBrokers()
	if err != nil {
		return nil, err
	}
	rivals := c.rivals
	if i := slices.Index(rivals, "nats"); i >= 0 {
		rivals = slices.Concat(rivals[:i], natsRivals, rivals[i+1:])
	}
	overHTTP := []*sweepBroker{{name: drivers.HTTPName, program: runner.Self, kind: drivers.HTTPName}}
	for _, rival := range rivals {
		b, err := newRival(rival, list[0].kind)
		if err != nil {
			return nil, fmt.Errorf("--rival %s: %w", rival, err)
		}
		list = append(list, b)
		if !b.isForeign() {
			twin := *b
			twin.name, twin.kind = b.name+"-http", drivers.HTTPName
			overHTTP = append(overHTTP, &twin)
		}
	}
	if c.redo {
		list = append(list, &sweepBroker{
			name: drivers.RedoName, program: runner.Self, kind: drivers.Flushed, flags: []string{"--redo"},
		})
	}
	if c.amqp {
		list = append(list, &sweepBroker{name: drivers.AMQPName, program: runner.Self, kind: drivers.AMQPName})
	}
	if c.http {
		list = append(list, overHTTP...)
	}
	if c.batch > 0 {
		list = append(list, withBatches(overHTTP, c.batch)...)
	}
	for i, b := range list {
		if slices.ContainsFunc(list[:i], func(other *sweepBroker) bool { return other.name == b.name }) {
			return nil, fmt.Errorf("--rival: two brokers would have the name %s", b.name)
		}
	}
	return list, nil
}

// weidaBrokers returns weida with each combination of a durability and a compression, flushed and uncompressed first.
func (c brokerChoice) weidaBrokers() (list []*sweepBroker, err error) {
	durabilities, err := runner.Choose("durability", c.durabilities, control.Flushed, control.Written)
	if err != nil {
		return nil, err
	}
	codecs, err := runner.Choose("compression", c.compressions,
		control.CompressionNone, control.CompressionS2, control.CompressionZstd)
	if err != nil {
		return nil, err
	}
	for _, d := range durabilities {
		for _, codec := range codecs {
			b := &sweepBroker{name: drivers.WeidaName, program: runner.Self, kind: drivers.Flushed}
			if d == control.Written {
				b.name, b.kind = drivers.WrittenName, drivers.WrittenName
			}
			if codec != control.CompressionNone {
				b.name, b.flags = b.name+"-"+string(codec), []string{"--compression", string(codec)}
			}
			list = append(list, b)
		}
	}
	return list, nil
}

// newRival returns the broker for a value of --rival. Another build of weida or of bench runs the given driver.
func newRival(rival, driver string) (*sweepBroker, error) {
	switch {
	case rival == drivers.RabbitName, rival == drivers.RabbitTLS:
		_, err := rabbitmq.Find()
		return &sweepBroker{name: rival, program: runner.Self, kind: rival}, err
	case slices.Contains(foreignRivals, rival):
		return &sweepBroker{name: rival, kind: rival}, nil
	case !strings.Contains(rival, "/"):
		return nil, fmt.Errorf("want nats, %s, or the path of a build of weida or bench, such as ./old-weida",
			strings.Join(foreignRivals, ", "))
	}
	path, err := filepath.Abs(rival)
	if err == nil {
		_, err = exec.LookPath(path)
	}
	if err != nil {
		return nil, err
	}
	b := &sweepBroker{name: filepath.Base(path), program: path, kind: driver}
	switch info, err := buildinfo.ReadFile(path); {
	case err == nil && info.Path == "weida/cmd/weida":
		b.program, b.flags, b.release = runner.Self, []string{"--weida", path}, true
	case err != nil || info.Path != "weida/bench":
		return nil, errors.New("the file is not a build of weida or bench")
	}
	return b, nil
}

// withBatches returns the brokers with a number of messages in each request. It leaves out other builds of bench, whose
// drivers may have no batches.
func withBatches(overHTTP []*sweepBroker, batch int) (list []*sweepBroker) {
	for _, b := range overHTTP {
		if twin := *b; b.program == runner.Self {
			twin.name, twin.flags = b.name+drivers.BatchSuffix, slices.Concat(b.flags, []string{"--batch", strconv.Itoa(batch)})
			list = append(list, &twin)
		}
	}
	return list
}

// checkBatch refuses a value of --http-batch if a point has too few messages in flight to fill a batch for each queue.
func checkBatch(points []Workload, batch int) error {
	for _, w := range points {
		if least := batch * w.Queues; w.InFlight > 0 && w.InFlight < least {
			return fmt.Errorf("--http-batch %d: a batch for each queue needs --in-flight %d or more", batch, least)
		}
	}
	return nil
}
