package server

import (
	"cmp"
	"os"
	"strings"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/cmd/weida/internal/nodefile"
	"weida/raftstore"
)

// Config checks the node file at config, and returns the settings of its node.
func Config(n *nodefile.File, config string) (broker.Config, error) {
	data, err := n.Validate(config)
	if err != nil {
		return broker.Config{}, err
	}
	c := broker.Config{
		Dir: data, Name: n.Name, Number: raftstore.NodeID(n.Number), Seeds: seedsOf(n), Join: joinOf(n),
		KeyFile: n.KeyFile(config), Keep: []string{nodefile.PIDFile},
		Listen: n.Listen, Advertise: n.Advertise, Admin: n.Admin, AdminMessages: n.ServesMessages(), API: n.API,
		Monitor: n.Monitor, Kafka: broker.KafkaListener(n.Kafka), MessageMax: n.MessageMax,
		Connectors: n.ConnectorDir(config), Consensus: consensusOf(n.Consensus), HurryLargeBodies: n.HurryLargeBodies,
		Redo: n.Redo, AllowVolatileData: n.AllowVolatileData,
		WatermarkDir: WatermarkPath(n, config), HTTPS: HTTPSListener(n, config), Memory: n.Memory,
		TransferBytes: n.TransferBytes, Zone: n.Zone, Cluster: n.Cluster, RabbitMQAPI: n.ServesRabbitMQAPI(),
	}
	if n.AMQP != nil {
		c.AMQP = amqpListenerOf(n.AMQP)
	}
	if n.CloseIdleAfter != nil {
		c.CloseIdleAfter = time.Duration(*n.CloseIdleAfter)
	}
	if n.Scrub != nil {
		c.ScrubBytes = n.Scrub.BytesPerSecond
		c.ScrubEvery = max(time.Duration(n.Scrub.Every), 0)
	}
	if n.FlushInterval != nil {
		c.FlushInterval = time.Duration(*n.FlushInterval)
	}
	c.Trust, err = n.TrustedKeys()
	return c, err
}

// survivorConfig returns what a recovery needs to know of a stopped node.
func survivorConfig(n *nodefile.File, config string) (broker.Config, error) {
	data, err := n.StoppedDataDir(config)
	keep := []string{nodefile.PIDFile}
	return broker.Config{Name: n.Name, Dir: data, Seeds: seedsOf(n), Join: joinOf(n), Keep: keep}, err
}

func consensusOf(c nodefile.Consensus) broker.Consensus {
	return broker.Consensus{
		Election: time.Duration(c.Election), Heartbeat: time.Duration(c.Heartbeat), Streams: c.Streams,
	}
}

func amqpListenerOf(a *nodefile.AMQP) broker.AMQPListener {
	l := broker.AMQPListener{
		Listen: a.Listen, Declare: a.Declare, Plaintext: a.Plaintext, Guest: a.Guest, DeliveryCount: a.DeliveryCount,
		AutoDelete: a.AutoDelete, Priorities: a.Priorities, GlobalPrefetch: a.GlobalPrefetch, Handover: a.Handover,
		TemporaryQueues: a.TemporaryQueues, TemporaryQueuesPerSecond: a.TemporaryQueuesPerSecond,
	}
	if a.StopWait != nil {
		l.StopWait = cmp.Or(time.Duration(*a.StopWait), time.Nanosecond) // the broker takes 0 for the default
	}
	return l
}

// WatermarkPath returns broker.Config.WatermarkDir. A service gets its runtime directory by default, because systemd
// may clear the service's files in /dev/shm when its process ends.
func WatermarkPath(n *nodefile.File, config string) string {
	switch n.WatermarkDir {
	case "":
		dir, _, _ := strings.Cut(os.Getenv("RUNTIME_DIRECTORY"), ":")
		return dir
	case broker.WatermarkDirOff:
		return n.WatermarkDir
	}
	if dir := nodefile.Beside(config, n.WatermarkDir); dir != broker.WatermarkDirOff {
		return dir
	}
	return "./" + broker.WatermarkDirOff
}

// seedsOf returns the seeds. `advertise` overrides the address in this node's own entry.
func seedsOf(n *nodefile.File) []control.Seed {
	var list []control.Seed
	for _, s := range n.Seeds {
		if s.Name == n.Name && n.Number == 0 && n.Advertise != "" {
			s.Address = n.Advertise
		}
		list = append(list, control.Seed{Name: s.Name, Address: s.Address, Fingerprint: s.Fingerprint})
	}
	return list
}

// joinOf returns the cluster that the node joins, or nil.
func joinOf(n *nodefile.File) *control.Join {
	if n.Join == nil {
		return nil
	}
	j := &control.Join{ClusterID: n.Join.Cluster, Replaces: n.Join.Replaces}
	for _, m := range n.Join.Members {
		j.Members = append(j.Members, control.JoinMember{
			Number: m.Number, Name: m.Name, Fingerprint: m.Fingerprint, Address: m.Address,
		})
	}
	return j
}

// HTTPSListener returns the settings of the https port of the node file at config.
func HTTPSListener(n *nodefile.File, config string) broker.HTTPSListener {
	l := broker.HTTPSListener{Listen: n.HTTPS}
	if a, err := nodefile.ParseAddress(n.HTTPSAdvertise); err == nil {
		l.Advertise = a.String()
	}
	if c := n.Certificate; c != nil {
		l.Chain, l.Key = nodefile.Beside(config, c.Chain), nodefile.Beside(config, c.Key)
	} else if n.Issuer != "" {
		l.Issuer = nodefile.Beside(config, n.Issuer)
	}
	return l
}
