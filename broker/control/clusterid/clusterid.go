// Package clusterid makes and reads the ids of clusters that replace a lost one.
//
// The id of an ordinary cluster is a hash of its seeds' keys. A restored cluster has the same keys, so its id is drawn
// instead. That id also says where the cluster begins to count: its uids and terms lie above those of the clusters
// before it. Nothing that a client has kept from them can then match, and no client takes a new leader for a stale one.
package clusterid

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"time"
)

// ID identifies a cluster. That of a restored cluster is the marker, its time in 4 bytes, and 6 random bytes.
type ID [16]byte

const marker = "\x00weida"

const (
	// origin is 2025-01-01 in seconds since 1970. The times of ids count seconds from there.
	origin = 1735689600
	// timeMin is a year. It keeps the numbers of a cluster high if the clock is wrong.
	timeMin = 365 * 24 * 60 * 60
	// entriesPerSecond is more than a control log sustains. All uids stay below 2^53, which JavaScript can read.
	entriesPerSecond = 1 << 14
)

// Parse reads 32 hexadecimal digits.
func Parse(text string) (ID, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(ID{}) {
		return ID{}, fmt.Errorf("%.80q is not a cluster id of 32 hexadecimal digits", text)
	}
	return ID(b), nil
}

// Successor returns a new id that follows previous, whatever the clock says. previous may be zero.
func Successor(previous ID, now time.Time) (id ID) {
	seconds := max(now.Unix()-origin, timeMin, int64(previous.seconds())+1)
	rest := id[copy(id[:], marker):]
	binary.BigEndian.PutUint32(rest, uint32(seconds))
	_, _ = rand.Read(rest[4:]) // it never fails
	return id
}

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// seconds returns the time of a restored cluster's id, and 0 for any other.
func (id ID) seconds() uint64 {
	if rest, ok := bytes.CutPrefix(id[:], []byte(marker)); ok {
		return uint64(binary.BigEndian.Uint32(rest))
	}
	return 0
}

// Restored reports whether Successor has made the id.
func (id ID) Restored() bool { return id.seconds() > 0 }

// Follows reports whether id is that of a restored cluster, and later than other.
func (id ID) Follows(other ID) bool { return id.seconds() > other.seconds() }

// SkippedEntries is added to the first index of the control log, and so to all uids. It is 0 in an ordinary cluster.
func (id ID) SkippedEntries() uint64 { return id.seconds() * entriesPerSecond }

// SkippedTerms is added to the first term of each queue. It is 0 in an ordinary cluster.
func (id ID) SkippedTerms() uint64 { return id.seconds() }
