package httpmsg

import (
	"weida/broker/api/pubresult"
	"weida/broker/client"
)

// ExchangeResults has the result of each message of a batch to an exchange, in order.
type ExchangeResults struct {
	Results []pubresult.ExchangeResult `json:"results"`
}

// encodeExchangeResults returns the JSON of ExchangeResults, for at least one result. It converts one result at a time,
// because each may have many copies.
func encodeExchangeResults(exchange string, results []client.Result) []byte {
	b := []byte(`{"results":[`)
	for _, res := range results {
		b = append(append(b, encodeValue(pubresult.ExchangeResultOf(exchange, res))...), ',')
	}
	return append(b[:len(b)-1], "]}\n"...)
}
