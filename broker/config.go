package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/session"
	"weida/broker/testhook"
	"weida/fsync"
	"weida/internal/host/asynclog"
	"weida/internal/host/memory"
	"weida/raftstore"
)

// Config says how a node runs. Dir, Listen and Trust are required.
type Config struct {
	// Dir is the data directory. It is created if it is absent; its parent must exist.
	Dir string
	// Listen is the UDP address; port 0 takes a free one.
	Listen string
	// Identity is the node's key pair. If it is nil, one is kept in the data directory (node.key, node.crt).
	Identity *endpoint.Identity
	// KeyFile is the path of a private key, NAME.key, and is used if Identity is nil. A new data directory gets a copy
	// of the key pair. A directory that has another key is refused.
	KeyFile string
	// Trust lists the keys that may connect besides those of the cluster's Client resources, and their roles.
	Trust *endpoint.Trust
	// Name is the node's name for people. Its key identifies it.
	Name string
	// Zone names the nodes that can fail together with this one. A queue's replicas spread over the zones.
	Zone string
	// Admin is the TCP address of the admin API, on the loopback interface. Port 0 takes a free one; "" disables it.
	Admin string
	// AdminMessages lets everybody who can reach Admin publish, peek, receive and settle there, without a key.
	AdminMessages bool
	// API is the TCP address of the admin API over TLS, on any interface. Callers are identified by their keys. Port 0
	// takes a free one; "" disables it.
	API string
	// HTTPS configures the port with an ordinary certificate. It is off by default.
	HTTPS HTTPSListener
	// RabbitMQAPI makes the ports HTTPS and Admin serve a part of RabbitMQ's management API below /api/.
	RabbitMQAPI bool
	// FileKeys are the keys that the node's file sets. `weida node add` names those that a new node's file lacks.
	FileKeys []string
	// Monitor is the TCP address, on any interface, that serves only /metrics, /livez and /readyz, without a key. Port 0
	// takes a free one; "" disables it.
	Monitor string
	// Kafka configures the read-only listener for Kafka's admin clients. It is off by default.
	Kafka KafkaListener
	// AMQP configures the listener for AMQP 0-9-1. It is off by default.
	AMQP AMQPListener
	// SetUp, unless it is nil, is closed once the cluster has the resources that applications expect. AMQP connections
	// and HTTP requests for messages wait until then.
	SetUp <-chan struct{}
	// Version is what the admin API reports as the node's version.
	Version status.Version
	// Profile makes the admin API serve profiles.
	Profile bool
	// MessageMax is the largest message in bytes; 1 GiB if zero.
	MessageMax int64
	// Memory is the node's memory budget in bytes, from which the limits of its buffers derive; 8 GiB if zero. The
	// program should also set the memory limit of Go's runtime, to about 80% of it.
	Memory int64
	// HurryLargeBodies moves large bodies at full speed. By default they pause while small messages are being written.
	HurryLargeBodies bool
	// Redo confirms the small messages of many queues with one write to a redo file. Their logs are flushed later.
	Redo bool
	// AllowVolatileData lets a test run the node where a power cut loses what is flushed: on a tmpfs, or on a mount with
	// nobarrier. Otherwise Open refuses such a Dir. WEIDA_ALLOW_VOLATILE_DATA=true in the environment sets it too.
	AllowVolatileData bool
	// HoldVersion keeps the cluster at that cluster version, so that its nodes can return to the previous release. If it
	// is 0, WEIDA_HOLD_VERSION in the environment sets it.
	HoldVersion uint32
	// Seeds are the nodes that found the cluster: one, or at least three. Every node has the same list. Without seeds
	// this node is a cluster of its own.
	Seeds []control.Seed
	// Cluster is the id of a cluster that replaces a lost one, as `weida init --restore` writes it. It needs Seeds. Such
	// a cluster refuses applications until its restore has ended.
	Cluster string
	// Consensus holds the settings of replicated groups.
	Consensus Consensus
	// Number is the number that the cluster assigned to this node when it was added. Seeds need none.
	Number raftstore.NodeID
	// Join takes the place of Seeds on a node that was added to a running cluster. It needs Number.
	Join *control.Join
	// Wait ends Open's wait for the cluster to let this node join; nil waits for ever.
	Wait context.Context
	// Advertise is the host:port at which others reach this node. A seed uses its entry in Seeds. If it is empty, it
	// is Listen; a node that listens on all interfaces keeps the address with which it was added.
	Advertise string
	// Connectors is the directory for the files of file connectors, and for the credential files of other connectors.
	// With "", this node runs only connectors that name no file.
	Connectors string
	// Drivers are the protocols of connectors besides file. Every node of a cluster should have the same ones.
	Drivers []driver.Driver
	// TransferBytes limits the bytes per second that this node sends to replicas which copy a snapshot with its
	// messages, or request large bodies. It is 64 MiB if zero, and at least 1 MiB.
	TransferBytes int64
	// ScrubBytes limits how many stored bytes are read again per second to find damage; 8 MiB if zero. A negative value
	// turns scrubbing off.
	ScrubBytes int64
	// ScrubEvery is the least time between the starts of two scrub passes. If it is zero, it is 300 times the time
	// that the stored bytes take at ScrubBytes, but between half a minute and a day.
	ScrubEvery time.Duration
	// CloseIdleAfter is how long a queue has to be unused before its replicas close. If it is zero, that is two minutes,
	// and a node with fewer than 500 replicas closes none.
	CloseIdleAfter time.Duration
	// WatermarkDir is the directory, on a tmpfs, of the file that proves after a crash of the process that written
	// queues lost nothing. It is WatermarkDirDefault if empty. With WatermarkDirOff, or if the directory is unusable,
	// they recover from such a crash as from a power cut.
	WatermarkDir string
	// FlushInterval is the longest time that a replica of a queue of durability written waits before it begins to flush
	// what it has acknowledged. It is 1 s if zero, and may be up to a minute, in steps of 100 ms.
	FlushInterval time.Duration
	// Keep names the process's own files in the data directory, which the store must leave alone.
	Keep []string
	// Log receives what an operator should know; nil is silent. Its handler is called from a background goroutine and
	// may block: up to 8,192 records wait, and further ones are dropped and counted. Open and Close wait up to two
	// seconds for the records so far.
	Log *slog.Logger

	test   testhook.Settings
	router session.Router // only tests set it, for a node without seeds
}

// transferBytesMin is the rate below which the install of a snapshot could time out.
const transferBytesMin = 1 << 20

var zoneName = regexp.MustCompile(`^[A-Za-z0-9._-]{0,63}$`)

// setDefaults fills in the values that are not set, and checks the consensus settings.
func (c *Config) setDefaults() (err error) {
	if c.test.Files == nil {
		c.test.Files = fsync.OS()
	}
	if c.test.WallClock == nil {
		c.test.WallClock = time.Now
	}
	if c.router == nil {
		c.router = alone{}
	}
	if c.Wait == nil {
		c.Wait = context.Background()
	}
	c.MessageMax = cmp.Or(c.MessageMax, messageMaxDefault)
	if c.Memory = cmp.Or(c.Memory, memory.Default); c.Memory < 0 {
		return fmt.Errorf("memory: %d is negative; nothing was started or changed", c.Memory)
	}
	if c.TransferBytes != 0 && c.TransferBytes < transferBytesMin {
		return fmt.Errorf("transferBytesPerSecond: %d is below 1MiB; write the unit, as in 20MiB; nothing was started or "+
			"changed", c.TransferBytes)
	}
	if !zoneName.MatchString(c.Zone) {
		return fmt.Errorf("zone: %.80q is invalid: use up to 63 letters, digits, '.', '_' and '-'; nothing was started or "+
			"changed", c.Zone)
	}
	if c.Cluster != "" && len(c.Seeds) == 0 {
		return errors.New("cluster: only a node with seeds has this setting; nothing was started or changed")
	}
	c.test.VersionLimit = cmp.Or(c.test.VersionLimit, control.MaxClusterVersion)
	if err := c.readHold(); err != nil {
		return err
	}
	if d := c.FlushInterval; d < 0 || d > flushIntervalMax || d%tickTime != 0 {
		return fmt.Errorf("flushInterval: %v is not a multiple of %v between %v and %v; nothing was started or changed",
			d, tickTime, tickTime, flushIntervalMax)
	}
	if d := c.CloseIdleAfter; d != 0 && d < dormant.CrowdedCloseAfter {
		return fmt.Errorf("closeIdleAfter: %v is below %v; nothing was started or changed", d, dormant.CrowdedCloseAfter)
	}
	if err := c.Kafka.check(); err != nil {
		return err
	}
	if err := c.AMQP.check(c.HTTPS.Listen != ""); err != nil {
		return err
	}
	c.Consensus, err = c.Consensus.withDefaults()
	return err
}

// members returns the nodes that the configuration names.
func (c *Config) members() []control.Seed {
	list := slices.Clone(c.Seeds)
	if c.Join != nil {
		for _, m := range c.Join.Members {
			list = append(list, control.Seed{Name: m.Name, Fingerprint: m.Fingerprint, Address: m.Address})
		}
	}
	return list
}

const flushIntervalMax = time.Minute

// alone is the Router of a node that knows no other.
type alone struct{}

func (alone) Node(raftstore.NodeID) (session.NodeAddress, bool) { return session.NodeAddress{}, false }

func (alone) Queue(string) (session.NodeAddress, bool) { return session.NodeAddress{}, false }
func (alone) Member(endpoint.Fingerprint) bool         { return false }

// Consensus holds the settings of replicated groups. They apply to all groups of a node, and must be the same on every
// node of a cluster. Zero values take the defaults.
type Consensus struct {
	// Election is the election timeout: a replica that hears nothing from its leader for this long, or up to twice as
	// long, starts an election. It is 1.5 s if zero, and may be from three heartbeats to a minute, in steps of 100 ms.
	Election time.Duration
	// Heartbeat is the longest time between two messages of a leader; 200 ms if zero, in steps of 100 ms.
	Heartbeat time.Duration
	// Streams bounds the exchanges in flight to another node, and from it; 1024 if zero, from 16 to 65,536. Beyond it
	// frames are merged and the oldest are dropped, as if the network had lost them.
	Streams int
}

const (
	tickTime    = raftstore.TickEvery
	electionMax = time.Minute
	streamsLow  = 16
	streamsHigh = 1 << 16
)

// withDefaults fills in the values that are not set, and refuses invalid ones.
func (c Consensus) withDefaults() (Consensus, error) {
	c.Election = cmp.Or(c.Election, raftstore.ElectionTicksDefault*tickTime)
	c.Heartbeat = cmp.Or(c.Heartbeat, raftstore.HeartbeatTicksDefault*tickTime)
	c.Streams = cmp.Or(c.Streams, endpoint.RaftStreamsDefault)
	refuse := func(format string, args ...any) (Consensus, error) {
		return c, fmt.Errorf("consensus: "+format+"; nothing was started or changed", args...)
	}
	for _, d := range []time.Duration{c.Election, c.Heartbeat} {
		if d <= 0 || d%tickTime != 0 {
			return refuse("%v is not a multiple of %v, the length of a tick", d, tickTime)
		}
	}
	switch {
	case c.Election < 3*c.Heartbeat:
		return refuse("an election timeout of %v is too short for a heartbeat every %v: one late heartbeat would start "+
			"an election; allow three heartbeats or more", c.Election, c.Heartbeat)
	case c.Election > electionMax:
		return refuse("an election timeout of %v would leave queues without a leader for that long; use at most %v",
			c.Election, electionMax)
	case c.Streams < streamsLow || c.Streams > streamsHigh:
		return refuse("%d streams is out of range; use from %d to %d", c.Streams, streamsLow, streamsHigh)
	}
	return c, nil
}

// nodeLog decouples a node from Config.Log. The node logs from goroutines that drive consensus and flushes, so a
// handler that blocks would stop replication.
type nodeLog struct {
	handler *asynclog.Handler
	shared  bool // the handler is the command line's, which also gives it the logs of libraries and closes it
}

func newNodeLog(log *slog.Logger) nodeLog {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	if h, ok := log.Handler().(*asynclog.Handler); ok {
		return nodeLog{handler: h, shared: true}
	}
	return nodeLog{handler: asynclog.NewHandler(log.Handler())}
}

// flush waits a bounded time for the records logged so far.
func (l nodeLog) flush() {
	if !l.shared {
		l.handler.Flush()
	}
}

// close flushes and drops all later records.
func (l nodeLog) close() {
	if !l.shared {
		l.handler.Close()
	}
}
