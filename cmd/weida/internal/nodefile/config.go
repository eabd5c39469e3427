package nodefile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/internal/host/memory"
	"weida/raftstore"
)

// Config checks the node file at config, and returns the settings of its node.
func (n *File) Config(config string) (c broker.Config, err error) {
	c = broker.Config{
		Name: n.Name, Number: raftstore.NodeID(n.Number), Seeds: n.cluster(), Join: n.join(), KeyFile: n.KeyFile(config),
		Listen: n.Listen, Advertise: n.Advertise, Admin: n.Admin, AdminMessages: n.ServesMessages(), API: n.API,
		Monitor: n.Monitor, Kafka: broker.KafkaListener(n.Kafka), MessageMax: n.MessageMax, Keep: []string{PIDFile},
		Connectors: n.connectors(config), Consensus: n.Consensus.numbers(), HurryLargeBodies: n.HurryLargeBodies,
		Redo: n.Redo, AllowVolatileData: n.AllowVolatileData,
		WatermarkDir: n.WatermarkPath(config), HTTPS: n.HTTPSListener(config), Memory: n.Memory,
		TransferBytes: n.TransferBytes, Zone: n.Zone, Cluster: n.Cluster, RabbitMQAPI: n.ServesRabbitMQAPI(),
	}
	if n.AMQP != nil {
		c.AMQP = n.AMQP.listener()
	}
	if n.Scrub != nil {
		c.ScrubBytes, c.ScrubEvery = n.Scrub.BytesPerSecond, max(time.Duration(n.Scrub.Every), 0)
	}
	if err := n.Check(); err != nil {
		return c, err
	}
	if n.Memory != 0 && n.Memory < memory.Min {
		return c, fmt.Errorf("memory: %d bytes are too few for a node; write at least %dMiB, with the unit", n.Memory,
			memory.Min>>20)
	}
	if n.LogFormat != "" && n.LogFormat != "text" && n.LogFormat != "json" {
		return c, fmt.Errorf("logFormat: %.80q is neither text nor json", n.LogFormat)
	}
	if _, err := time.Parse(time.DateOnly, n.FirstStart); n.FirstStart != "" && err != nil {
		return c, fmt.Errorf("firstStart: %.80q is no day; write it as in 2030-01-31", n.FirstStart)
	}
	c.Trust, _ = n.trust() // check has found no error in it
	if c.Dir, err = n.DataDir(config); err != nil {
		return c, err
	}
	if err := n.CheckConnectorDir(config, c.Dir); err != nil || n.FlushInterval == nil {
		return c, err
	}
	if c.FlushInterval = time.Duration(*n.FlushInterval); c.FlushInterval == 0 { // the broker checks the other values
		return c, errors.New("flushInterval: 0s is not between 100ms and 1m; to flush before every confirmation, give the " +
			"queue the durability flushed")
	}
	return c, nil
}

// The package's node file, and the $STATE_DIRECTORY of its unit.
const packagedConfig, packagedData = "/etc/weida/node.yaml", "/var/lib/weida"

// SurvivorConfig returns what a recovery needs to know of a stopped node. Outside of the node's unit, nothing tells a
// command where systemd has put the data.
func (n *File) SurvivorConfig(config string) (broker.Config, error) {
	data, err := n.DataDir(config)
	if path, absErr := filepath.Abs(config); absErr == nil && path == packagedConfig && n.Data == "" && !holdsNode(data) {
		data, err = packagedData, nil
	}
	return broker.Config{Name: n.Name, Dir: data, Seeds: n.cluster(), Join: n.join(), Keep: []string{PIDFile}}, err
}

func (n *File) trust() (*endpoint.Trust, error) {
	roles := make(map[endpoint.Fingerprint]endpoint.Role)
	for i, e := range n.Trust {
		f, err := endpoint.ParseFingerprint(e.Fingerprint)
		if err != nil {
			return nil, fmt.Errorf("trust[%d]: %w", i, err)
		}
		role := endpoint.Role(e.Role)
		if !role.Valid() {
			return nil, fmt.Errorf("trust[%d]: role %q: the roles are client, admin and node", i, e.Role)
		}
		roles[f] = role
	}
	return endpoint.NewTrust(roles), nil
}

// cluster returns the seeds. `advertise` overrides the address in this node's own entry.
func (n *File) cluster() []control.Seed {
	var list []control.Seed
	for _, s := range n.Seeds {
		if s.Name == n.Name && n.Number == 0 && n.Advertise != "" {
			s.Address = n.Advertise
		}
		list = append(list, control.Seed{Name: s.Name, Address: s.Address, Fingerprint: s.Fingerprint})
	}
	return list
}

func (c Consensus) numbers() broker.Consensus {
	return broker.Consensus{
		Election: time.Duration(c.Election), Heartbeat: time.Duration(c.Heartbeat), Streams: c.Streams,
	}
}

func (a *AMQP) listener() broker.AMQPListener {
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

// connectors returns the directory of connector files, or "" if none is set.
func (n *File) connectors(config string) string {
	if n.Connectors == nil || n.Connectors.Dir == "" {
		return ""
	}
	return Beside(config, n.Connectors.Dir)
}

// KeyFile returns the path of the node's key, or "" if the node creates its own.
func (n *File) KeyFile(config string) string {
	if n.Key == "" {
		return ""
	}
	return Beside(config, n.Key)
}

// DataDir returns the data directory of the node file at config.
//
// A file without `key` has no default beside it. Its identity is in the data directory, so a forgotten `data` would
// start a different, empty node.
func (n *File) DataDir(config string) (string, error) {
	if n.Data != "" {
		return Beside(config, n.Data), checkNumericData(config, n.Data)
	}
	local := Beside(config, defaultData)
	state, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":") // systemd lists a unit's directories
	switch {
	case state == "" && n.Key == "":
		return "", errors.New("data is missing: set it to the data directory")
	case state == "":
		return local, nil
	case holdsNode(local) && !holdsNode(state):
		return "", fmt.Errorf("%s holds this node's data, but $STATE_DIRECTORY names %s, which holds none; move the "+
			"data there, or set `data` in the node file", local, state)
	}
	return state, nil
}

// WatermarkPath returns broker.Config.WatermarkDir. A service gets its runtime directory by default, because systemd
// may clear the service's files in /dev/shm when its process ends.
func (n *File) WatermarkPath(config string) string {
	switch n.WatermarkDir {
	case "":
		dir, _, _ := strings.Cut(os.Getenv("RUNTIME_DIRECTORY"), ":")
		return dir
	case broker.WatermarkDirOff:
		return n.WatermarkDir
	}
	if dir := Beside(config, n.WatermarkDir); dir != broker.WatermarkDirOff {
		return dir
	}
	return "./" + broker.WatermarkDirOff
}

// holdsNode reports whether a node has run on a directory.
func holdsNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "groups"))
	return err == nil
}

// join returns the cluster that the node joins, or nil.
func (n *File) join() *control.Join {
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
