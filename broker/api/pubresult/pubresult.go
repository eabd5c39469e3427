// Package pubresult is the JSON form of a publish's result, which the HTTP API and `weida pub -o json` share.
package pubresult

import (
	"fmt"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
)

// PublishResult is how one publish ended.
type PublishResult struct {
	Queue     string    `json:"queue"`
	Seq       uint64    `json:"seq"`
	Offset    *uint64   `json:"offset,omitempty"` // only once the message is committed
	Term      uint64    `json:"term"`             // 0 until then
	Outcome   string    `json:"outcome"`          // a client.Outcome
	Evidence  *Evidence `json:"evidence"`
	Repeat    bool      `json:"repeat,omitempty"` // its idempotency key was stored before, at Offset
	Code      string    `json:"code"`
	Detail    string    `json:"detail"`
	LatencyMS float64   `json:"latency_ms"`
}

// Evidence is what a message has reached.
type Evidence struct {
	Level   string `json:"level"`
	Flushed *bool  `json:"flushed,omitempty"`
	N       uint32 `json:"n,omitempty"`
}

// PublishResultOf returns the JSON form of a result.
func PublishResultOf(queue string, res client.Result) PublishResult {
	r := PublishResult{
		Queue: queue, Seq: res.Seq, Outcome: string(res.Outcome), Repeat: res.Repeat, LatencyMS: Milliseconds(res.Latency),
	}
	if res.Committed {
		r.Offset, r.Term = new(res.Offset), res.Term
	}
	r.Evidence = evidenceOf(res.Evidence)
	r.Code, r.Detail = failureText(res.Err)
	return r
}

// evidenceOf returns nil if there is no evidence.
func evidenceOf(from wire.Evidence) *Evidence {
	if from.IsZero() {
		return nil
	}
	e := &Evidence{Level: from.Level()}
	if from.Replicas > 0 {
		e.Flushed = new(from.Persistence == wire.Flushed)
	}
	if from.Replicas > 1 {
		e.N = from.Replicas
	}
	return e
}

// failureText returns empty strings for a success.
func failureText(e *wire.Error) (code, detail string) {
	if e == nil {
		return "", ""
	}
	return fmt.Sprintf("E%d", uint64(e.Code)), e.Error()
}

// Milliseconds returns a latency as the results state it.
func Milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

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

// ExchangeResultOf returns the JSON form of a result with copies.
func ExchangeResultOf(exchange string, res client.Result) ExchangeResult {
	copies := res.Copies()
	r := ExchangeResult{
		Exchange: exchange, Seq: res.Seq, Outcome: string(res.Outcome), Evidence: evidenceOf(res.Evidence),
		Repeat: res.Repeat, LatencyMS: Milliseconds(res.Latency), Copies: make([]CopyResult, len(copies)),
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
