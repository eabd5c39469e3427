package httpmsg

import (
	"bytes"
	"math"
	"testing"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/pubresult"
	"weida/broker/client"
	"weida/broker/wire"
)

func TestResultsAreEncodedAsTheirType(t *testing.T) {
	results := []client.Result{
		{Outcome: client.OK, Evidence: wire.Evidence(wire.Accepted())},
		{Outcome: client.Refused, Err: &wire.Error{Code: wire.QueueFull, Detail: `"<full>"`}},
		{Outcome: client.BelowRequest, Committed: true, Evidence: wire.Evidence(wire.Stored(wire.Flushed))},
	}
	for _, evidence := range []wire.Evidence{
		wire.Evidence(wire.Stored(wire.Written)), wire.Evidence(wire.Stored(wire.Flushed)),
		wire.Evidence(wire.Replicated(2, wire.Written)), wire.Evidence(wire.Replicated(3, wire.Flushed)),
	} {
		for _, latency := range []time.Duration{0, time.Microsecond, 1234567, time.Second, math.MaxInt64} {
			results = append(results, client.Result{
				Outcome: client.OK, Committed: true, Evidence: evidence, Latency: latency,
				Seq: uint64(len(results)), Offset: uint64(latency), Term: math.MaxUint64,
			})
		}
	}
	for _, queue := range []string{"q", "a\"<\\\u2028é\n"} {
		var batch BatchResults
		for _, res := range results {
			batch.Results = append(batch.Results, pubresult.PublishResultOf(queue, res))
			got, want := newResultEncoder(queue).one(res), httpapi.Encode(pubresult.PublishResultOf(queue, res))
			if !bytes.Equal(got, want) {
				t.Errorf("got  %swant %s", got, want)
			}
		}
		if got, want := newResultEncoder(queue).batch(results), httpapi.Encode(batch); !bytes.Equal(got, want) {
			t.Errorf("got  %swant %s", got, want)
		}
	}
}
