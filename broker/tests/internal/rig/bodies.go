package rig

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/segment"
)

// Pattern is n bytes that repeat late.
func Pattern(n int) []byte {
	b := bytes.Repeat([]byte("0123456789abcdefghijklmnopqrstuvwxyz\n"), n/37+1)[:n]
	for i := 0; i < n; i += 1021 {
		b[i] = byte(i >> 10)
	}
	return b
}

var Codecs = map[control.Compression]wire.Codec{control.CompressionS2: wire.S2, control.CompressionZstd: wire.Zstd}

// JSONBody returns n bytes that both codecs shrink to less than half.
func JSONBody(n int) []byte {
	var b []byte
	for r := rand.New(rand.NewPCG(uint64(n), 0)); len(b) < n; {
		b = fmt.Appendf(b, `{"id":%d,"status":"shipped","customer":{"name":"user%d","country":"DE"}},`,
			r.Uint32(), r.IntN(1000))
	}
	return b[:n]
}

func RandomBody(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func CompressedForm(t *testing.T, codec wire.Codec, body []byte) []byte {
	t.Helper()
	b, err := compression.Compress(t.Context(), codec,
		compression.Source{Body: bytes.NewReader(body), Length: int64(len(body))})
	Must(t, err)
	out, err := io.ReadAll(b)
	Must(t, err)
	return out
}

// CompressingTo returns a body whose compressed form has exactly n bytes.
func CompressingTo(t *testing.T, codec wire.Codec, n int) []byte {
	t.Helper()
	for size, tries := n, 0; tries < 10; tries++ {
		body := slices.Concat(make([]byte, compression.BlockSize), RandomBody(size))
		excess := len(CompressedForm(t, codec, body)) - n
		if excess == 0 {
			return body
		}
		size -= excess
	}
	t.Fatalf("no body compresses to %d bytes", n)
	return nil
}

func Compressing(c control.Compression, spec control.QueueSpec) control.QueueSpec {
	spec.Compression = c
	return spec
}

func MessageOf(body []byte, headers wire.Headers) client.Message {
	return client.Message{Body: bytes.NewReader(body), Length: int64(len(body)), Headers: headers}
}

// StoredCodecs returns the codec of each message that a node's replica holds.
func StoredCodecs(r *Cluster, node int, queue string) (list []wire.Codec) {
	found, _, _ := ReplicaOf(r.Nodes[node], queue).Peek(0, 1<<20)
	for _, m := range found {
		list = append(list, wire.Codec(m.Codec))
	}
	return list
}

// BodyForEachPath returns bodies that are inline, medium and large once they are compressed.
func BodyForEachPath(t *testing.T, codec wire.Codec) [][]byte {
	return [][]byte{JSONBody(5000), CompressingTo(t, codec, 100_000), CompressingTo(t, codec, segment.MediumMax+1)}
}

// AwaitCodecs waits until every running replica of a queue holds messages with these codecs.
func (r *Cluster) AwaitCodecs(queue string, want ...wire.Codec) {
	r.T.Helper()
	for i, n := range r.Nodes {
		r.Until(fmt.Sprintf("node %d has the codecs %v", i+1, want), func() bool {
			return n == nil || ReplicaOf(n, queue) != nil && slices.Equal(StoredCodecs(r, i, queue), want)
		})
	}
}

// BodyFiles counts the large bodies in a node's data directory.
func (r *Cluster) BodyFiles(i int) int { return len(r.BodyFileNames(i)) }

func (r *Cluster) BodyFileNames(i int) []string {
	r.T.Helper()
	list, err := filepath.Glob(filepath.Join(r.Configs[i].Dir, "groups", "*", "*.body"))
	r.Check(err)
	return list
}
