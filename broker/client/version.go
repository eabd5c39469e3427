package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A node ends a stream at a frame that it does not know, with wire.Malformed. That is harmless for a first frame.
// Before the client sends a newer frame in the middle of a stream, it makes sure that every node knows it.

func olderNode() *wire.Error {
	return &wire.Error{Code: wire.NeedsUpgrade, Detail: "The node runs an older release"}
}

// requireVersion returns wire.NeedsUpgrade unless the cluster has reached a version, from wire.DeliveryVersion on. If
// no node answers, it keeps asking for patience. A cluster's version never falls, so the client remembers a success.
func (c *Client) requireVersion(ctx context.Context, queue string, version uint64, patience time.Duration) error {
	if c.version.Load() >= version {
		return nil
	}
	began := time.Now()
	for round := 0; ; round++ {
		err := c.do(ctx, queue, true, func(l *link) error { return l.askVersion(ctx, version) })
		if err == nil {
			c.noteVersion(version)
		}
		if err == nil || !retryable(err) || time.Since(began) >= patience {
			return err
		}
		if !wait.Sleep(ctx, backoff(round, c.o.Jitter())) {
			return ctx.Err()
		}
	}
}

const (
	// versionWait limits how long a settle waits to learn the cluster version.
	versionWait = time.Second
	// versionPause is how long the client believes that a cluster is below a version.
	versionPause = time.Minute
)

func (c *Client) noteVersion(version uint64) {
	for known := c.version.Load(); known < version && !c.version.CompareAndSwap(known, version); {
		known = c.version.Load()
	}
}

// hasVersion reports whether the cluster is known to have reached a version. It is for what a request can do without.
func (c *Client) hasVersion(ctx context.Context, queue string, version uint64) bool {
	if c.version.Load() >= version {
		return true
	}
	if r := c.refusedVersion.Load(); r != nil && r.version <= version && time.Since(r.at) < versionPause {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, versionWait)
	defer cancel()
	err := c.requireVersion(ctx, queue, version, 0)
	if hasCode(err, wire.NeedsUpgrade) {
		c.refusedVersion.Store(&versionRefusal{version, time.Now()})
	}
	return err == nil
}

// versionRefusal says when the cluster was found below a version.
type versionRefusal struct {
	version uint64
	at      time.Time
}

// requireFor is requireVersion for a message that has something, which the error names.
func (c *Client) requireFor(ctx context.Context, has, queue string, version uint64, patience time.Duration) error {
	err := c.requireVersion(ctx, queue, version, patience)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.NeedsUpgrade {
		return &wire.Error{Code: e.Code, Detail: "The message has " + has + ". " + e.Detail}
	}
	return err
}

func (l *link) askVersion(ctx context.Context, version uint64) error {
	return l.withFallback(true, func(newer bool) error {
		if !newer {
			return olderNode()
		}
		f, err := l.request(ctx, &wire.AskVersion{Wanted: version})
		if err != nil {
			return err
		}
		v, ok := f.(*wire.Version)
		if !ok {
			return frameError(f, "in response to ASK_VERSION")
		}
		if v.Cluster < version {
			return &wire.Error{Code: wire.NeedsUpgrade, Detail: fmt.Sprintf(
				"The cluster version is %d, and the feature needs %d", v.Cluster, version)}
		}
		return nil
	})
}

// withFallback calls f, which starts a stream. If newer is set, f first tries a frame of wire.DeliveryVersion, and is
// called again if the node does not know that frame.
func (l *link) withFallback(newer bool, f func(newer bool) error) error {
	if newer && !l.noDelivery.Load() {
		if err := f(true); !hasCode(err, wire.Malformed) {
			return err
		}
		l.noDelivery.Store(!l.single) // a forwarded stream may have been refused by a leader that is replaced later
	}
	return f(false)
}

// openResumable opens a stream with a first frame of wire.MaintenanceVersion. If the node does not know that frame, it
// calls older instead.
func (l *link) openResumable(ctx context.Context, first wire.Frame, older func() (*opened, error)) (*opened, error) {
	if !l.noResume.Load() {
		if o, err := l.open(ctx, first); !hasCode(err, wire.Malformed) {
			return o, err
		}
		l.noResume.Store(true) // a node that knows the frame does not forward it to a leader that does not
	}
	return older()
}

// openConsumer opens a consumer's stream, with the newest first frame that the node knows.
func (l *link) openConsumer(ctx context.Context, open wire.OpenConsumer) (*opened, error) {
	if open.Type() == wire.TypeOpenPaced {
		return l.openNewer(ctx, &open)
	}
	if open.DelaysAccepts {
		if o, err := l.open(ctx, &open); !hasCode(err, wire.Malformed) {
			return o, err
		}
		open.DelaysAccepts = false
	}
	return l.openResumable(ctx, &open, func() (o *opened, err error) {
		open.Withdraws, open.Token = false, 0
		err = l.withFallback(true, func(newer bool) error {
			open.Notices = newer
			o, err = l.open(ctx, &open)
			return err
		})
		return o, err
	})
}

// openPoll opens the stream of a receive, with its token if the node knows tokens.
func (l *link) openPoll(ctx context.Context, open wire.OpenReceive) (*opened, error) {
	return l.openResumable(ctx, &open, func() (*opened, error) {
		open.Token = 0
		return l.openNewer(ctx, &open)
	})
}

// openNewer opens a stream whose first frame has no older form.
func (l *link) openNewer(ctx context.Context, first wire.Frame) (*opened, error) {
	o, err := l.open(ctx, first)
	if hasCode(err, wire.Malformed) {
		return nil, olderNode()
	}
	return o, err
}
