package doctor

import (
	"time"

	"weida/broker/api/status"
	"weida/internal/host/certs"
)

// Target is what to check: a data directory, and the settings from its node file.
type Target struct {
	Data         string // the data directory, which may not be there yet
	WatermarkDir string // "" if the watermark file is turned off
	// Config is the node file, "" if only the directory was named; then the fields below are empty.
	Config        string
	Name          string
	Key           string // the key file that the node file names, or ""
	Listen, Admin string
	API, Monitor  string
	HTTPS         string
	Certificate   certs.Files // of HTTPS
	Kafka         string      // address of the Kafka listener
	AMQP          string      // address of the AMQP listener
	MessageMax    int64       // bytes; 1 GiB if zero
	Redo          bool
	Seeds         []Seed
	Number        uint64 // set only on a node that joins later
	Peers         []string
	Version       status.Version // of this binary
	// Cluster, if not nil, is checked in place of this machine and a data directory.
	Cluster *Cluster
}

// Seed is a peer from the node file. Fingerprint is empty for a peer given only by address.
type Seed struct {
	Name        string `json:"name"`
	Address     string `json:"address"`
	Fingerprint string `json:"fingerprint"`
}

// Facts are the results of all probes. If a part's Why is set, its probe did not run and its other fields are
// meaningless.
type Facts struct {
	Data     string    `json:"data"`
	Config   string    `json:"config"`
	Node     string    `json:"node"`
	At       time.Time `json:"at"`
	Running  Running   `json:"running"`
	Kernel   Kernel    `json:"kernel"`
	Mount    Mount     `json:"mount"`
	Devices  Devices   `json:"devices"`
	Space    Space     `json:"space"`
	Allocate Allocate  `json:"allocate"`
	Flush    Flush     `json:"flush"`
	Files    Files     `json:"files"`
	Memory   Memory    `json:"memory"`
	UDP      UDP       `json:"udp"`
	Clock    Clock     `json:"clock"`
	Access   Access    `json:"access"`
	Store    Store     `json:"store"`
	Builds   Builds    `json:"builds"`
	Key      Key       `json:"key"`
	Seeds    Seeds     `json:"seeds"`
	Ports    []Port    `json:"ports"`
	Peers    []Peer    `json:"peers"`

	FlushMethod FlushMethod `json:"flushMethod"`
	Volume      Volume      `json:"volume"`
	Watermark   Watermark   `json:"watermark"`
	// Redo says that the node file has that setting.
	Redo bool `json:"redo,omitempty"`
	// Certificate is nil unless the node file has an https port.
	Certificate *Certificate `json:"certificate,omitempty"`
	// Remote says that a cluster was checked from another host. Only At, Builds and Peers are set.
	Remote bool `json:"remote,omitempty"`
}

// FlushMethod says how a node makes the files of many queues durable on this file system and kernel.
type FlushMethod struct {
	Why    string `json:"why"`
	SyncFS bool   `json:"syncfs"` // one call covers all files; false is one fdatasync for each file
	Reason string `json:"reason"`
}

// Running says whether a node has the data directory open.
type Running struct {
	Why  string `json:"why"`
	Held bool   `json:"held"` // somebody holds its lock
	PID  int    `json:"pid"`  // of the node; 0 if it is not known, or not to be seen from here
}

// Kernel is the kernel release. Bad says why it is unsupported, or is empty.
type Kernel struct {
	Release string `json:"release"`
	Bad     string `json:"bad"`
}

// Mount is the file system that holds the data directory, or its deepest existing ancestor.
type Mount struct {
	Why     string   `json:"why"`
	Looked  string   `json:"looked"` // the deepest existing directory on the path
	Point   string   `json:"point"`
	Root    string   `json:"root"` // the part of the file system that is mounted there; / is all of it
	Type    string   `json:"type"`
	Source  string   `json:"source"`
	Options []string `json:"options"` // of the mount and of the file system
	Others  int      `json:"others"`  // names at the mount point that do not lead to the data directory
}

// Devices are the lowest block devices under the file system.
type Devices struct {
	Why  string   `json:"why"`
	List []Device `json:"list"`
}

// Device is one block device without another one below it.
type Device struct {
	Name       string `json:"name"`
	Cache      string `json:"cache"`      // as the kernel has it: "write back", "write through", "" if not known
	DriveCache string `json:"driveCache"` // as the drive itself says, of SCSI and SATA; "" if it is not known
	Rotational bool   `json:"rotational"`
	Virtual    bool   `json:"virtual"` // backed by a host, a network or a file
	Memory     bool   `json:"memory"`  // loses its data at power-off
	Persistent bool   `json:"persistent"`
	Model      string `json:"model"`
}

// Space is the free space available to an unprivileged user.
type Space struct {
	Why         string `json:"why"`
	Bytes       uint64 `json:"bytes"`
	FreeBytes   uint64 `json:"freeBytes"`
	Inodes      uint64 `json:"inodes"` // 0: the file system makes them as they are needed
	FreeInodes  uint64 `json:"freeInodes"`
	MessageMax  uint64 `json:"messageMax"` // the largest message that the node takes, in bytes
	GroupsThere int    `json:"groupsThere"`
}

// Allocate says whether the file system reserves preallocated space.
type Allocate struct {
	Why  string `json:"why"`
	Kept bool   `json:"kept"`
}

// Flush holds the measured flush latencies, in microseconds.
type Flush struct {
	Why    string   `json:"why"`
	Writes int      `json:"writes"`
	P50    float64  `json:"p50_us"`
	P99    float64  `json:"p99_us"`
	Max    float64  `json:"max_us"`
	Bars   []Bucket `json:"histogram"`
}

// Bucket counts the flushes that took from From until To, in microseconds.
type Bucket struct {
	From  float64 `json:"from_us"`
	To    float64 `json:"to_us"`
	Count int     `json:"count"`
}

// Files is how many files the node, or a process started from here, may have open.
type Files struct {
	Why    string `json:"why"`
	Max    uint64 `json:"max"`
	OfNode bool   `json:"ofNode"` // the limit is that of the node that runs
}

// Memory is the memory available to the node, in bytes.
type Memory struct {
	Why     string `json:"why"`
	Machine uint64 `json:"machine"`
	Limit   uint64 `json:"limit"` // of its control group; 0 is none
}

// UDP is how large a socket's buffers can be made, in bytes.
type UDP struct {
	Why    string `json:"why"`
	Read   int    `json:"read"`
	Write  int    `json:"write"`
	Wanted int    `json:"wanted"`
}

// Clock is the kernel's clock state, and any jump seen during the probes.
type Clock struct {
	Why      string        `json:"why"`
	Synced   bool          `json:"kept"`
	MaxError time.Duration `json:"maxError_ns"`
	Watched  time.Duration `json:"watched_ns"`
	Jump     time.Duration `json:"jump_ns"` // of the wall clock against the monotonic one, while it was watched
}

// Access holds the owners and modes of the node's files.
type Access struct {
	Why      string `json:"why"`
	There    bool   `json:"there"` // there is a data directory
	Me       int    `json:"me"`    // the user running the doctor
	Owner    int    `json:"owner"`
	Mode     uint32 `json:"mode"`
	KeyMode  uint32 `json:"keyMode"` // 0: there is no key
	FileMode uint32 `json:"fileMode"`
	Foreign  int    `json:"foreign"` // files whose owner differs from the directory's
	Example  string `json:"example"` // one of them
	NodeUser int    `json:"nodeUser"`
}

// Store describes the store in the data directory.
type Store struct {
	Why     string `json:"why"`
	Absent  bool   `json:"absent"` // there is nothing yet
	Bad     string `json:"bad"`    // what is wrong, "" if it is sound
	Foreign bool   `json:"foreign"`
	Version bool   `json:"version"` // Bad is a format version mismatch
	Disk    string `json:"disk"`
	Clean   bool   `json:"clean"`
	Groups  int    `json:"groups"`
	Left    int    `json:"left"` // entries that do not belong to the store
	Format  int    `json:"format"`
}

// Builds are the versions of this binary, of the node that runs, and of others that could be asked.
type Builds struct {
	Mine  status.Version   `json:"mine"`
	Why   string           `json:"why"`  // the node was not asked
	Node  *status.Version  `json:"node"` // nil if the node is stopped or was not asked
	Peers []PeerBuild      `json:"peers"`
	Ready []status.Problem `json:"problems"` // as reported by the node
	// Disk is as reported by the node.
	Disk status.Disk `json:"disk,omitzero"`
}

// PeerBuild is the version of another node.
type PeerBuild struct {
	Name    string         `json:"name"`
	Version status.Version `json:"version"`
}

// Key is the node's key pair.
type Key struct {
	Why         string    `json:"why"`
	Absent      bool      `json:"absent"`
	Bad         string    `json:"bad"`
	Fingerprint string    `json:"fingerprint"`
	NotBefore   time.Time `json:"notBefore"`
	NotAfter    time.Time `json:"notAfter"` // zero: there is no certificate yet
}

// Seeds is what the node file says about the cluster.
type Seeds struct {
	Why    string `json:"why"`
	List   []Seed `json:"list"`
	Number uint64 `json:"number"`
	Name   string `json:"name"`   // of this node, in its file
	Listen string `json:"listen"` // where this node listens
}

// Port is one of the node's addresses.
type Port struct {
	Network string `json:"network"` // udp or tcp
	Address string `json:"address"`
	Why     string `json:"why"` // it was not tried
	Bad     string `json:"bad"` // it cannot be listened on
}

// Peer is another node, as it could be reached from here.
type Peer struct {
	Seed
	Why      string        `json:"why"`
	Resolved []string      `json:"resolved"`
	NoName   string        `json:"noName"`   // why its host name does not resolve
	Answered bool          `json:"answered"` // the handshake succeeded
	Away     bool          `json:"away"`     // it rejected this node's key
	NotMine  bool          `json:"notMine"`  // a temporary key was used, because this node has none yet
	Proved   string        `json:"proved"`   // the key that it proved
	Bad      string        `json:"bad"`      // why it could not be reached
	Took     time.Duration `json:"took_ns"`  // of the handshake
	// Successor says that the key in Proved is not in the node file, and accepts this node as a member.
	Successor bool `json:"successor,omitempty"`
}
