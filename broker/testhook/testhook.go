// Package testhook lets the tests of other packages set what broker.Config does not export.
package testhook

import (
	"time"

	"weida/fsync"
)

// Settings are the settings of a node that only tests change. Zero values select the defaults.
type Settings struct {
	Files        fsync.FS
	Absent       time.Duration    // the reconciler's timeout
	SegmentBytes int64            // the size at which a segment is rolled
	RedoBytes    int64            // the size of the redo file, if the node has one
	Shards       int              // the number of shards
	HTTPStall    time.Duration    // how long the body of an HTTP message request may pause
	WallClock    func() time.Time // the node's time of day
	VersionLimit uint32           // the highest cluster version that the node supports
	DebtMax      int64            // the debt of a quota or a rate over AMQP
	DormantFrom  int              // the number of replicas from which a node leaves idle ones closed
	TrustFrom    int              // the number of replicas from which a start trusts the tails of closed logs
	OpenMax      int              // the number of open replicas above which idle ones close within seconds
	NoTunnels    bool             // a cut link stays down, as it does while no third node reaches both ends
	// FirstEntries are the commands with which the control log of a new cluster begins, as if an earlier release had
	// founded it. With seeds, they may only raise the version.
	FirstEntries [][]byte
}

// Of returns the settings inside a *broker.Config. Package broker imports this one, and sets the function.
var Of func(config any) *Settings
