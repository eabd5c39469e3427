// Package nodefile reads, checks and writes node files. It does not link the broker.
package nodefile

import (
	"slices"

	"weida/broker/control"
)

// File is a node's configuration: identity, paths, addresses and node-wide settings. It holds no queues.
type File struct {
	Name       string `yaml:"name"`
	Key        string `yaml:"key,omitempty"`       // file of the private key, relative to the node file
	Data       string `yaml:"data,omitempty"`      // data directory, relative to the file
	Listen     string `yaml:"listen"`              // UDP address
	Advertise  string `yaml:"advertise,omitempty"` // where other nodes and clients reach Listen
	Admin      string `yaml:"admin,omitempty"`     // TCP address of the HTTP side, on the loopback interface
	MessageMax int64  `yaml:"messageMax,omitempty"`
	// Zone names the nodes that can fail together with this one.
	Zone string `yaml:"zone,omitempty"`
	// Memory is the node's memory budget in bytes. The container's limit applies if that is lower.
	Memory int64 `yaml:"memory,omitempty"`
	// AdminMessages makes the port Admin serve the message routes. dev sets it unless the file says false.
	AdminMessages *bool `yaml:"adminMessages,omitempty"`
	// API is the TCP address of the admin API over TLS.
	API string `yaml:"api,omitempty"`
	// HTTPS is the TCP address that serves the routes of API with an ordinary certificate.
	HTTPS string `yaml:"https,omitempty"`
	// HTTPSAdvertise is where clients reach HTTPS, if that is not the node's host with that port.
	HTTPSAdvertise string `yaml:"httpsAdvertise,omitempty"`
	// Issuer is the file with which the node signs the certificates of HTTPS, relative to the node file.
	Issuer string `yaml:"issuer,omitempty"`
	// Certificate is served on HTTPS in place of those.
	Certificate *Certificate `yaml:"certificate,omitempty"`
	// RabbitMQAPI makes HTTPS and Admin serve RabbitMQ's management API. dev sets it unless the file says false.
	RabbitMQAPI *bool `yaml:"rabbitmqAPI,omitempty"`
	// Monitor is the TCP address that serves only metrics and probes.
	Monitor string `yaml:"monitor,omitempty"`
	// Kafka configures the read-only listener for Kafka's admin clients.
	Kafka Kafka `yaml:"kafka,omitempty"`
	// AMQP configures the listener for AMQP 0-9-1. dev sets it if it is absent.
	AMQP *AMQP `yaml:"amqp,omitempty"`
	// Seeds are the cluster's initial nodes, including this one: one, or at least three. Empty means this node alone.
	Seeds []Seed `yaml:"seeds,omitempty"`
	// Cluster is the id of a cluster that replaces a lost one. `init --restore` writes it.
	Cluster string `yaml:"cluster,omitempty"`
	// Number is set only on a node that joins later, to the value that `node add` printed.
	Number uint64 `yaml:"number,omitempty"`
	// Join takes the place of Seeds in the files that `node add --out` and `node replace` write.
	Join *Join `yaml:"join,omitempty"`
	// HurryLargeBodies disables the throttling of large bodies in favour of small messages.
	HurryLargeBodies bool `yaml:"hurryLargeBodies,omitempty"`
	// Redo is broker.Config.Redo.
	Redo bool `yaml:"redo,omitempty"`
	// AllowVolatileData is broker.Config.AllowVolatileData.
	AllowVolatileData bool `yaml:"allowVolatileData,omitempty"`
	// FirstStart is the day on which a node that cannot record its start may found its cluster, such as 2030-01-31.
	FirstStart string `yaml:"firstStart,omitempty"`
	// TransferBytes is broker.Config.TransferBytes.
	TransferBytes int64 `yaml:"transferBytesPerSecond,omitempty"`
	// WatermarkDir is the directory of the watermark file, relative to the node file, or "off".
	WatermarkDir string `yaml:"watermarkDir,omitempty"`
	// Connectors lets this node run connectors that name files.
	Connectors *Connectors `yaml:"connectors,omitempty"`
	// CloseIdleAfter is broker.Config.CloseIdleAfter.
	CloseIdleAfter *control.Duration `yaml:"closeIdleAfter,omitempty"`
	// Scrub configures the background search for damage.
	Scrub *Scrub `yaml:"scrub,omitempty"`
	// FlushInterval bounds how long a replica of a written queue waits to flush; 1s by default.
	FlushInterval *control.Duration `yaml:"flushInterval,omitempty"`
	// LogFormat is "text", the default, or "json" for one object on each line.
	LogFormat string `yaml:"logFormat,omitempty"`
	// Consensus holds the Raft settings, which must be the same on all nodes.
	Consensus Consensus `yaml:"consensus,omitempty"`
	// Trust is last so that an entry can be appended to the file.
	Trust []TrustedKey `yaml:"trust"`
}

// Consensus is the YAML form of broker.Consensus.
type Consensus struct {
	Election  control.Duration `yaml:"election,omitempty"`  // default 1.5s
	Heartbeat control.Duration `yaml:"heartbeat,omitempty"` // default 200ms
	Streams   int              `yaml:"streams,omitempty"`   // default 1024
}

// Certificate names the operator's PEM files, relative to the node file.
type Certificate struct {
	Chain string `yaml:"chain"`
	Key   string `yaml:"key"`
}

// Kafka is the YAML form of broker.KafkaListener.
type Kafka struct {
	Listen    string `yaml:"listen,omitempty"`
	Advertise string `yaml:"advertise,omitempty"`
}

// AMQP is the YAML form of broker.AMQPListener.
type AMQP struct {
	Listen    string `yaml:"listen,omitempty"`
	Declare   string `yaml:"declare,omitempty"`
	Plaintext bool   `yaml:"plaintext,omitempty"`
	Guest     bool   `yaml:"guest,omitempty"`

	TemporaryQueues          int `yaml:"temporaryQueues,omitempty"`
	TemporaryQueuesPerSecond int `yaml:"temporaryQueuesPerSecond,omitempty"`

	StopWait *control.Duration `yaml:"stopWait,omitempty"` // default 30s

	DeliveryCount  string `yaml:"deliveryCount,omitempty"`
	AutoDelete     string `yaml:"autoDelete,omitempty"`
	Priorities     string `yaml:"priorities,omitempty"`
	GlobalPrefetch string `yaml:"globalPrefetch,omitempty"`
	Handover       string `yaml:"handover,omitempty"`
}

// Scrub configures the background search for damage.
type Scrub struct {
	BytesPerSecond int64            `yaml:"bytesPerSecond,omitempty"` // default 8 MiB; negative disables scrubbing
	Every          control.Duration `yaml:"every,omitempty"`          // between the starts of passes; default 30s to 24h
}

// Connectors says what connectors may touch on this machine.
type Connectors struct {
	Dir string `yaml:"dir"` // holds the data and credential files of connectors; relative to the node file
}

// Seed is one of a cluster's initial nodes.
type Seed struct {
	Name        string `yaml:"name"`
	Address     string `yaml:"address"` // of its messaging port
	Fingerprint string `yaml:"fingerprint"`
}

// TrustedKey gives a key a role.
type TrustedKey struct {
	Fingerprint string `yaml:"fingerprint"`
	Role        string `yaml:"role"`
}

// Join introduces a running cluster to a node that is not one of its seeds. See control.Join.
type Join struct {
	Cluster  string   `yaml:"cluster"`
	Replaces string   `yaml:"replaces,omitempty"`
	Members  []Member `yaml:"members"`
}

// Member is a node of the cluster that is joined.
type Member struct {
	Name        string `yaml:"name"`
	Number      uint64 `yaml:"number"`
	Address     string `yaml:"address,omitempty"`
	Fingerprint string `yaml:"fingerprint"`
}

const (
	KeySuffix   = ".key"
	defaultData = "data"
	// PIDFile, in the data directory, holds the process id of a running node.
	PIDFile = "pid"
)

// ServesMessages reports whether the loopback admin port has the message routes.
func (n *File) ServesMessages() bool { return n.AdminMessages != nil && *n.AdminMessages }

// Peers returns the nodes that the file names.
func (n *File) Peers() []Seed {
	list := slices.Clone(n.Seeds)
	if n.Join != nil {
		for _, m := range n.Join.Members {
			if m.Address != "" {
				list = append(list, Seed{m.Name, m.Address, m.Fingerprint})
			}
		}
	}
	return list
}
