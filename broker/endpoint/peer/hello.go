package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/raftstore"
)

// helloTimeout is the deadline for a handshake.
const helloTimeout = 3 * time.Second

// helloMagic starts a hello. Its last byte is the version of the layout.
const helloMagic = 0x77_65_69_02

// helloLen is the length of a hello in bytes.
const helloLen = 4 + 16 + 8 + 8 + processLen + 8 + 4 + 4 + processLen

const processLen = 16 + 8 + 16

// helloGo is the dialler's last byte of the handshake. Both sides may send frames after it.
const helloGo = 1

// features is the set of optional streams and frames that a node reads. It takes the lowest byte of a hello's window,
// which earlier releases send as zero and read as part of the window. Unknown bits are ignored.
type features uint8

// The bit of value 2 can get no new meaning, because earlier releases offer bulk connections with it.
const (
	featureShardStreams features = 1
	// featureHold says that the node's operator holds the cluster version; see Options.Holds.
	featureHold features = 4

	ownFeatures = featureShardStreams
)

// hello is the first message in each direction of a connection. TLS has already authenticated the sender's key.
type hello struct {
	cluster  [16]byte
	from, to raftstore.NodeID
	process
	attempt  uint64   // the dialler's; both connections of a pair have the same
	streams  uint32   // bidirectional streams that the other side may have open
	window   uint32   // the sender's flow-control window, in bytes; a multiple of 256
	features features // the sender's
	known    process  // the receiver's latest incarnation that the sender knows; zero if none

	// The highest cluster version that each side supports; see versionByte.
	dialerVersion, acceptorVersion uint8
}

var be = binary.BigEndian

func (h *hello) encode() []byte {
	b := be.AppendUint32(make([]byte, 0, helloLen), helloMagic)
	b = append(b, h.cluster[:]...)
	b = be.AppendUint64(b, uint64(h.from))
	b = be.AppendUint64(b, uint64(h.to))
	b = h.process.append(b)
	b = be.AppendUint64(b, uint64(h.dialerVersion)<<56|uint64(h.acceptorVersion)<<attemptBits|h.attempt)
	b = be.AppendUint32(b, h.streams)
	b = be.AppendUint32(b, h.window|uint32(h.features))
	return h.known.append(b)
}

func parseHello(b []byte) (h hello, err error) {
	if len(b) != helloLen {
		return h, malformed("hello of %d bytes", len(b))
	}
	if m := be.Uint32(b); m != helloMagic {
		return h, malformed("hello: magic %#x", m)
	}
	b = b[4:]
	b = b[copy(h.cluster[:], b):]
	h.from, h.to = raftstore.NodeID(be.Uint64(b)), raftstore.NodeID(be.Uint64(b[8:]))
	h.process = parseProcess(b[16:])
	b = b[16+processLen:]
	h.dialerVersion, h.acceptorVersion, h.attempt = b[0], b[1], be.Uint64(b)&(1<<attemptBits-1)
	h.streams, h.window, h.features = be.Uint32(b[8:]), be.Uint32(b[12:])&^0xff, features(b[15])
	h.known = parseProcess(b[16:])
	if h.from == 0 || h.to == 0 || h.incarnation == 0 || h.streams == 0 || h.window == 0 {
		return h, malformed("hello: a required field is zero")
	}
	return h, nil
}

// ownHello returns this node's hello for a link.
func (l *Links) ownHello(k *link, attempt uint64, s endpoint.Share) hello {
	h := hello{
		cluster: l.o.Cluster, from: l.o.Node, to: k.id, process: process{l.o.Disk, l.o.Incarnation, l.o.Nonce},
		attempt: attempt, streams: uint32(s.Streams), window: uint32(s.Window), known: k.known(),
		features: ownFeatures &^ l.o.hooks.lacks,
	}
	if l.o.Holds {
		h.features |= featureHold
	}
	return h
}

// process identifies one incarnation of a node, that is, one run on one disk.
type process struct {
	disk        [16]byte
	incarnation uint64
	nonce       [16]byte
}

func (l *process) append(b []byte) []byte {
	b = append(b, l.disk[:]...)
	return append(be.AppendUint64(b, l.incarnation), l.nonce[:]...)
}

func parseProcess(b []byte) process {
	return process{[16]byte(b), be.Uint64(b[16:]), [16]byte(b[24:])}
}

// examine checks a hello against the member n that has the connection's key, and returns the reason to refuse it, if
// any. seen is the last linked incarnation of n, or zero.
func examine(h *hello, o *Options, n *Node, seen process) (Why, bool) {
	switch {
	case h.cluster != o.Cluster && o.Replaces != nil && o.Replaces(h.cluster):
		return Recovered, true
	case h.cluster != o.Cluster:
		return OtherCluster, true
	case slices.Contains(o.FencedDisks, h.disk):
		return Recovered, true
	case h.from != n.ID:
		return OtherNode, true
	case h.to != o.Node:
		return NotHere, true
	case n.Disk != [16]byte{} && h.disk != n.Disk, seen.incarnation > 0 && h.disk != seen.disk:
		return OtherDisk, true
	case h.incarnation < n.Incarnation || h.incarnation < seen.incarnation:
		return OldIncarnation, true
	case h.incarnation == seen.incarnation && h.nonce != seen.nonce,
		h.incarnation == n.Incarnation && n.Nonce != [16]byte{} && h.nonce != n.Nonce:
		return TwinIncarnation, true
	}
	return 0, false
}

// exchangeHellos is the dialler's side of the handshake.
func (l *Links) exchangeHellos(c *endpoint.Conn, k *link, attempt uint64) (h hello, err error) {
	defer context.AfterFunc(k.ctx, func() { refuse(c, Stopping) })()
	s, err := c.OpenStreamSync(k.ctx)
	if err != nil {
		return h, err
	}
	if err := s.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return h, err
	}
	own := l.ownHello(k, attempt, c.Share())
	own.dialerVersion = versionByte(l.o.Version)
	if _, err := s.Write(own.encode()); err != nil {
		return h, err
	}
	if h, err = readHello(s, true); err != nil {
		return h, err
	}
	if h.attempt != attempt {
		return h, malformed("hello for attempt %d, not %d", h.attempt, attempt)
	}
	if why, bad := k.examine(&h); bad {
		return h, k.refusal(c, why)
	}
	if k.displaced(&h) {
		return h, k.refusal(c, PutBack)
	}
	if err := k.awaitFirstAnswers(); err != nil {
		return h, err
	}
	if _, err = s.Write([]byte{helloGo}); err != nil {
		return h, err
	}
	return h, s.Close()
}

// answerHello is the acceptor's side of the handshake.
func (l *Links) answerHello(c *endpoint.Conn, k *link) (h hello, err error) {
	defer context.AfterFunc(k.ctx, func() { refuse(c, Stopping) })()
	ctx, cancel := context.WithTimeout(k.ctx, helloTimeout)
	defer cancel()
	s, err := c.AcceptStream(ctx)
	if err != nil {
		return h, err
	}
	defer s.ReleaseStreamCredit()
	if err := s.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return h, err
	}
	if h, err = readHello(s, false); err != nil {
		return h, err
	}
	if why, bad := k.examine(&h); bad {
		return h, k.refusal(c, why)
	}
	if k.displaced(&h) {
		return h, k.refusal(c, PutBack)
	}
	if k.twinRunning(&h) {
		return h, k.refusal(c, TwinIncarnation)
	}
	if k.dials {
		k.announced(&h, c.RemoteAddr().String())
		return h, k.refusal(c, DialBack)
	}
	if err := k.awaitFirstAnswers(); err != nil {
		return h, err
	}
	own := l.ownHello(k, h.attempt, c.Share())
	if h.dialerVersion != 0 { // a node of version 1 expects its own bytes back
		own.dialerVersion, own.acceptorVersion = h.dialerVersion, versionByte(l.o.Version)
	}
	if _, err := s.Write(own.encode()); err != nil {
		return h, err
	}
	if err := s.Close(); err != nil {
		return h, err
	}
	var last [1]byte
	if _, err := io.ReadFull(s, last[:]); err != nil {
		return h, err
	}
	if last[0] != helloGo {
		return h, malformed("end of a handshake: %d", last[0])
	}
	return h, drained(s)
}

// readHello reads a hello. If last is set, the stream must end after it.
func readHello(s *quic.Stream, last bool) (h hello, err error) {
	var b [helloLen]byte
	if _, err := io.ReadFull(s, b[:]); err != nil {
		return h, err
	}
	if h, err = parseHello(b[:]); err != nil || !last {
		return h, err
	}
	return h, drained(s)
}

// drained verifies that a stream has ended.
func drained(r io.Reader) error {
	var b [1]byte
	switch n, err := io.ReadFull(r, b[:]); {
	case n > 0:
		return malformed("stream: trailing bytes")
	case errors.Is(err, io.EOF):
		return nil
	default:
		return err
	}
}
