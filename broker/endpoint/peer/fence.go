package peer

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
)

// fencingMax bounds the handshakes with fenced keys that are in progress.
const fencingMax = 8

// whyFenced reads the hello of a node with a fenced key, and returns the reason to refuse it. Recovered stops that node
// for good, so it is not said to one that was added again: this node's list of members may be out of date.
func (l *Links) whyFenced(c *endpoint.Conn) Why {
	defer context.AfterFunc(l.ctx, func() { refuse(c, Stopping) })()
	ctx, cancel := context.WithTimeout(l.ctx, helloTimeout)
	defer cancel()
	s, err := c.AcceptStream(ctx)
	if err != nil {
		return NotMember
	}
	defer s.ReleaseStreamCredit()
	if err := s.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return NotMember
	}
	if h, err := readHello(s, false); err != nil || h.cluster != l.o.Cluster || h.from >= l.o.FencedBelow {
		return NotMember
	}
	return Recovered
}

// refusalText returns what this node sends with the code of a refusal. OtherDisk stops the refused process, so it names
// the disk that says so.
func (l *Links) refusalText(why Why) string {
	if why != OtherDisk {
		return ""
	}
	return hex.EncodeToString(l.o.Disk[:])
}

// isFromFencedDisk reports whether err is a refusal by a data directory that a recovery has excluded. Such a directory
// knows the recovered nodes by their former disks.
func (l *Links) isFromFencedDisk(err error) bool {
	e, ok := errors.AsType[*quic.ApplicationError](err)
	return ok && e.Remote && slices.ContainsFunc(l.o.FencedDisks, func(disk [16]byte) bool {
		return e.ErrorMessage == hex.EncodeToString(disk[:])
	})
}
