package httpmsg

import "weida/broker/client"

// ExchangeResult is how one publish to an exchange ended.
type ExchangeResult struct {
	Exchange  string       `json:"exchange"`
	Seq       uint64       `json:"seq"`
	Outcome   string       `json:"outcome"`          // a client.Outcome
	Evidence  *Evidence    `json:"evidence"`         // the minimum over the copies, if every queue has one
	Repeat    bool         `json:"repeat,omitempty"` // every queue had stored its idempotency key before
	Code      string       `json:"code"`
	Detail    string       `json:"detail"`
	LatencyMS float64      `json:"latency_ms"`
	Copies    []CopyResult `json:"copies"` // empty if the message was not routed
}

// CopyResult is the result in one queue. Its fields are those of PublishResult.
type CopyResult struct {
	Queue    string    `json:"queue"`
	Offset   *uint64   `json:"offset,omitempty"`
	Term     uint64    `json:"term"`
	Outcome  string    `json:"outcome"` // never partial
	Evidence *Evidence `json:"evidence"`
	Repeat   bool      `json:"repeat,omitempty"`
	Code     string    `json:"code"`
	Detail   string    `json:"detail"`
}

// ExchangeResults has the result of each message of a batch to an exchange, in order.
type ExchangeResults struct {
	Results []ExchangeResult `json:"results"`
}

func exchangeResultOf(exchange string, res client.Result) ExchangeResult {
	copies := res.Copies()
	r := ExchangeResult{
		Exchange: exchange, Seq: res.Seq, Outcome: string(res.Outcome), Evidence: evidenceOf(res.Evidence),
		Repeat: res.Repeat, LatencyMS: milliseconds(res.Latency), Copies: make([]CopyResult, len(copies)),
	}
	r.Code, r.Detail = failureText(res.Err)
	for i, from := range copies {
		c := &r.Copies[i]
		c.Queue, c.Outcome, c.Evidence, c.Repeat = from.Queue, string(from.Outcome), evidenceOf(from.Evidence), from.Repeat
		c.Code, c.Detail = failureText(from.Err)
		if from.Committed {
			c.Offset, c.Term = new(from.Offset), from.Term
		}
	}
	return r
}

// encodeExchangeResults returns the JSON of ExchangeResults, for at least one result. It converts one result at a time,
// because each may have many copies.
func encodeExchangeResults(exchange string, results []client.Result) []byte {
	b := []byte(`{"results":[`)
	for _, res := range results {
		b = append(append(b, encodeValue(exchangeResultOf(exchange, res))...), ',')
	}
	return append(b[:len(b)-1], "]}\n"...)
}
