package httpmsg

import (
	"bytes"
	"strconv"

	"weida/broker/admin/httpapi"
	"weida/broker/api/pubresult"
	"weida/broker/client"
	"weida/broker/wire"
)

// resultSize is about how many bytes a confirmed message's result has in JSON, beside its queue's name.
const resultSize = 192

// resultEncoder writes results as the JSON of PublishResultOf. It writes a confirmed message's without reflection,
// which would cost more than publishing that message.
type resultEncoder struct {
	queue  string
	quoted []byte // queue in JSON
}

func newResultEncoder(queue string) resultEncoder { return resultEncoder{queue, encodeValue(queue)} }

func encodeValue(v any) []byte { return bytes.TrimSuffix(httpapi.Encode(v), []byte("\n")) }

// one returns the response to a publish.
func (e resultEncoder) one(res client.Result) []byte {
	return append(e.append(make([]byte, 0, resultSize+len(e.quoted)), res), '\n')
}

// batch returns the response to a batch, which has at least one result.
func (e resultEncoder) batch(results []client.Result) []byte {
	b := append(make([]byte, 0, len(results)*(resultSize+len(e.quoted))), `{"results":[`...)
	for _, res := range results {
		b = append(e.append(b, res), ',')
	}
	return append(b[:len(b)-1], "]}\n"...)
}

func (e resultEncoder) append(b []byte, res client.Result) []byte {
	if res.Outcome != client.OK || res.Err != nil || !res.Committed || res.Evidence.Replicas == 0 {
		return append(b, encodeValue(pubresult.PublishResultOf(e.queue, res))...)
	}
	b = append(append(b, `{"queue":`...), e.quoted...)
	b = strconv.AppendUint(append(b, `,"seq":`...), res.Seq, 10)
	b = strconv.AppendUint(append(b, `,"offset":`...), res.Offset, 10)
	b = strconv.AppendUint(append(b, `,"term":`...), res.Term, 10)
	b = append(append(b, `,"outcome":"ok","evidence":{"level":"`...), res.Evidence.Level()...)
	b = strconv.AppendBool(append(b, `","flushed":`...), res.Evidence.Persistence == wire.Flushed)
	if res.Evidence.Replicas > 1 {
		b = strconv.AppendUint(append(b, `,"n":`...), uint64(res.Evidence.Replicas), 10)
	}
	if b = append(b, '}'); res.Repeat {
		b = append(b, `,"repeat":true`...)
	}
	b = append(b, `,"code":"","detail":"","latency_ms":`...)
	return append(strconv.AppendFloat(b, pubresult.Milliseconds(res.Latency), 'f', -1, 64), '}')
}
