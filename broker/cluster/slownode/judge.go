// Package slownode finds out whether this node is much slower than its peers.
//
// Each node samples two signs about once a second: how long it waits for a processor, and how many packets each link
// loses. A node that keeps seeing a sign exchanges its counts with the others. Every node then judges only itself,
// against what the others report, so load on all nodes makes none of them slow. A healthy cluster sends nothing.
package slownode

import (
	"math/bits"
	"time"
)

// Sign is how a node is slow. The empty sign means that it is not.
type Sign string

// The signs.
const (
	Pauses     Sign = "pauses"      // the process is starved of processor time, or is often stopped
	PacketLoss Sign = "packet_loss" // its links lose many packets
)

const (
	// A sign holds if it shows in badSamplesMin of the last historyLength samples. One long pause is one sample.
	historyLength = 10
	badSamplesMin = 6
	// A peer is sound if the sign shows in at most soundSamplesMax of them.
	soundSamplesMax = 1

	// A slow node recovers after a quiet time. That time doubles if the node turns slow again within quietMax.
	quietMin = 30 * time.Second
	quietMax = 16 * time.Minute
)

// history has a bit for each of the last samples, which is set if it showed a sign.
type history uint16

func (h history) add(bad bool) history {
	if h <<= 1; bad {
		h |= 1
	}
	return h & (1<<historyLength - 1)
}

func (h history) count() int { return bits.OnesCount16(uint16(h)) }

// Report is what a node tells the others: in how many of its last samples it has seen each sign.
type Report struct {
	Paused int            `json:"paused"`
	Lossy  map[uint64]int `json:"lossy"` // by the number of the link's other node
}

// suspicious reports whether a sign holds.
func (r Report) suspicious() bool {
	for _, n := range r.Lossy {
		if n >= badSamplesMin {
			return true
		}
	}
	return r.Paused >= badSamplesMin
}

// judge decides whether one node is slow.
type judge struct {
	self        uint64
	sign        Sign
	quiet       time.Duration
	seenAt      time.Time // when the sign last held
	recoveredAt time.Time
}

// update takes the recent reports of the nodes, with that of self, and returns the sign.
func (j *judge) update(reports map[uint64]Report, now time.Time) Sign {
	c := compare(j.self, reports)
	switch {
	case j.sign == "" && c.sign() != "":
		j.sign, j.seenAt = c.sign(), now
		if j.quiet = min(2*j.quiet, quietMax); now.Sub(j.recoveredAt) > quietMax {
			j.quiet = quietMin
		}
	case j.sign == "":
	case c.paused || c.lossyLinks > 0: // a node that leads nothing uses fewer links, so one is enough
		j.seenAt = now
	case now.Sub(j.seenAt) >= j.quiet:
		j.sign, j.recoveredAt = "", now
	}
	return j.sign
}

// comparison counts the signs of one node and of its peers.
type comparison struct {
	peers      int
	paused     bool
	soundPeers int // that do not pause
	lossyLinks int // between the node and a peer, in either direction
	lossyPeers int // that lose packets to a third node
}

func compare(self uint64, reports map[uint64]Report) comparison {
	own := reports[self]
	c := comparison{peers: len(reports) - 1, paused: own.Paused >= badSamplesMin}
	for peer, r := range reports {
		if peer == self {
			continue
		}
		if r.Paused <= soundSamplesMax {
			c.soundPeers++
		}
		if max(own.Lossy[peer], r.Lossy[self]) >= badSamplesMin {
			c.lossyLinks++
		}
		for third, n := range r.Lossy {
			if third != self && n > soundSamplesMax {
				c.lossyPeers++
				break
			}
		}
	}
	return c
}

// sign returns the sign that the node shows and most of its peers do not. One lossy link does not say which end is at
// fault.
func (c comparison) sign() Sign {
	switch {
	case c.paused && 2*c.soundPeers > c.peers:
		return Pauses
	case c.lossyLinks >= 2 && 2*c.lossyPeers < c.peers:
		return PacketLoss
	}
	return ""
}
