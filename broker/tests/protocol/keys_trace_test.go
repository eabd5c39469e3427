//go:build full

package protocol_test

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

const traceHeader = "Weida-Header-Traceparent"

// traced returns a message with a key, the header tenant, and the trace headers of a span unless that is 0.
func traced(key string, body []byte, tenant string, span int) client.Message {
	m := rig.Keyed(key, body)
	m.Headers = wire.Headers{{Key: "tenant", Value: tenant}}
	if span > 0 {
		id := fmt.Sprint(span)
		m.Headers = wire.Headers{{Key: "traceparent", Value: id}, m.Headers[0], {Key: "x-b3-spanid", Value: id}}
	}
	return m
}

func TestRepeatMayHaveOtherTraceHeaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		c, offset := r.Client(), uint64(0)
		for _, spec := range []control.QueueSpec{{}, {Compression: control.CompressionS2}} {
			applySpec(r.Cluster, spec)
			for _, size := range []int{0, 5000, wire.InlineMax + 1, segment.MediumMax + 1} {
				for firstSpan := range 2 {
					key, body := fmt.Sprint(offset), bytes.Repeat([]byte{'x'}, size)
					r.ExpectKeyed(c, "q", traced(key, body, "a", firstSpan), offset, false)
					for span := range 3 {
						r.ExpectKeyed(c, "q", traced(key, body, "a", span), offset, true)
					}
					expectRefusedKey(r.Cluster, c, "q", traced(key, body, "b", 2), wire.KeyConflict)
					expectRefusedKey(r.Cluster, c, "q", traced(key, append(body, 'y'), "a", 2), wire.KeyConflict)
					offset++
				}
			}
		}
		u, sequence := r.Keyless(0), rig.OnQ+"?producer=till&seq=1"
		isStoredAt(u.Post(rig.OnQ, "one", keyHeader, "a", traceHeader, "1"), t, offset, false)
		isStoredAt(u.Post(rig.OnQ, "one", keyHeader, "a", traceHeader, "2"), t, offset, true)
		isStoredAt(u.Post(sequence, "one", traceHeader, "1"), t, offset+1, false)
		isStoredAt(u.Post(sequence, "one", traceHeader, "2"), t, offset+1, false)
		u.Want(http.StatusConflict, wire.SequenceConflict, "POST", sequence, "two", traceHeader, "2")
	})
}
