package httpmsg

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"net/http"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/pubresult"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/session/gateway"
	"weida/broker/wire"
)

// batchMax limits the messages of a batch, and the settlements of a settle. It is below gateway.Window, so that a whole
// batch can be repeated.
const batchMax = 1000

// BatchRequest is the body of a batch publish.
type BatchRequest struct {
	Messages []BatchMessage `json:"messages"`
}

// BatchMessage is one message of a batch. It has either Body or BodyBase64.
type BatchMessage struct {
	Body           *string           `json:"body,omitempty"`
	BodyBase64     *string           `json:"bodyBase64,omitempty"`
	Headers        map[string]string `json:"headers,omitempty"`
	HeadersBase64  map[string]string `json:"headersBase64,omitempty"` // for values that are not UTF-8
	Delay          control.Duration  `json:"delay,omitempty"`
	TTL            control.Duration  `json:"ttl,omitempty"`
	IdempotencyKey *string           `json:"idempotencyKey,omitempty"`
	Priority       int               `json:"priority,omitempty"`
	Group          string            `json:"group,omitempty"`
	RoutingKey     string            `json:"routingKey,omitempty"` // only for an exchange
}

// BatchResults has the result of each message of a batch, in order.
type BatchResults struct {
	Results []pubresult.PublishResult `json:"results"`
}

// headerCost is about how many bytes a decoded header takes in memory, beyond its text.
const headerCost = 64

// overhead estimates the bytes that a batch takes in memory beyond its text. With small messages that is most of them.
func (b *BatchRequest) overhead() (n int) {
	for i := range b.Messages {
		m := &b.Messages[i]
		n += gateway.MessageCost + headerCost*(len(m.Headers)+len(m.HeadersBase64))
	}
	return n
}

func (x *call) publishBatch() error {
	r, err := x.publishRequest()
	if err != nil {
		return err
	}
	if len(x.Header[keyHeader]) > 0 {
		return httpapi.Bad("a batch takes no header %s; give each message the field idempotencyKey", keyHeader)
	}
	var batch BatchRequest
	if err := x.readJSON(&batch, `one document such as {"messages": [{"body": "text"}]}`); err != nil {
		return err
	}
	if n := len(batch.Messages); n == 0 || n > batchMax {
		return badField("messages", "a batch has 1 to %d messages, not %d", batchMax, n)
	}
	if err := x.share.reserve(batch.overhead()); err != nil {
		return err
	}
	if err := x.takeIncoming(x.incoming.Held() + int64(batch.overhead())); err != nil {
		return err
	}
	r.Messages = make([]gateway.Message, len(batch.Messages))
	spelled := make(map[string]bool)
	for _, name := range spelledNames(x.Header) {
		spelled[name] = true
	}
	for i := range batch.Messages {
		m := &batch.Messages[i]
		// A repeat must store the same headers, also if it comes as a single publish.
		mayBeRepeated := x.Query["producer"] != "" || m.IdempotencyKey != nil
		keepsCase := func(name string) bool { return !mayBeRepeated || spelled[name] }
		var no *httpapi.Refusal
		if r.Messages[i], no = m.decode(x.to, keepsCase); no != nil {
			return inItem(no, fmt.Sprintf("messages[%d]", i))
		}
	}
	results, err := x.publishWithinRates(r)
	if err != nil {
		return err
	}
	status, failure := batchStatus(results)
	if x.to.Exchange {
		return x.answer(status, encodeExchangeResults(x.Name, results), failure)
	}
	return x.answer(status, newResultEncoder(x.Name).batch(results), failure)
}

// batchStatus returns the status of a batch, and its first failure. A refusal's status means that nothing was stored.
func batchStatus(results []client.Result) (status int, failure *wire.Error) {
	counts := make(map[client.Outcome]int)
	for _, res := range results {
		counts[res.Outcome]++
		failure = cmp.Or(failure, res.Err)
	}
	switch {
	case counts[client.Indeterminate] > 0:
		return http.StatusGatewayTimeout, failure
	case counts[results[0].Outcome] == len(results):
		return outcomeStatus(results[0]), failure
	}
	return http.StatusFailedDependency, failure
}

// decode returns the message, or the refusal of one of its fields.
func (b *BatchMessage) decode(to gateway.Destination, keepsCase func(name string) bool,
) (m gateway.Message, no *httpapi.Refusal) {
	switch {
	case (b.Body == nil) == (b.BodyBase64 == nil):
		return m, badField("body", "a message has either body or bodyBase64")
	case b.Body != nil:
		m.Body = []byte(*b.Body)
	default:
		if m.Body, no = decodeBase64("bodyBase64", *b.BodyBase64); no != nil {
			return m, no
		}
	}
	for key, value := range b.Headers {
		m.Headers = append(m.Headers, wire.Header{Key: key, Value: value})
	}
	for key, text := range b.HeadersBase64 {
		value, no := decodeBase64("headersBase64."+key, text)
		if no != nil {
			return m, no
		}
		m.Headers = append(m.Headers, wire.Header{Key: key, Value: string(value)})
	}
	for i, lower := range m.Headers.Lower() {
		if !keepsCase(m.Headers[i].Key) {
			m.Headers[i] = lower
		}
	}
	if m.Headers, no = checkHeaders(m.Headers); no != nil {
		no.Field, no.Detail = "headers", "headers: "+no.Detail
		return m, no
	}
	if b.IdempotencyKey != nil {
		m.Key = *b.IdempotencyKey
		if err := wire.CheckIdempotencyKey(m.Key); err != nil {
			no = refusedWith(err)
			no.Field, no.Detail = "idempotencyKey", "idempotencyKey: "+no.Detail
			return m, no
		}
	}
	if b.Priority < 0 || b.Priority > wire.RaisedPriorityMax {
		return m, badField("priority", "%d is not from 0 to %d", b.Priority, wire.RaisedPriorityMax)
	}
	m.Priority, m.Group, m.RoutingKey = uint8(b.Priority), b.Group, b.RoutingKey
	m.Delay, m.TTL = time.Duration(b.Delay), time.Duration(b.TTL)
	return m, cmp.Or(checkDuration("delay", m.Delay, messageTimeMax), checkDuration("ttl", m.TTL, messageTimeMax),
		checkExpiry(&m), checkRouting(to, &m))
}

func decodeBase64(field, text string) ([]byte, *httpapi.Refusal) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, badField(field, "standard Base64 with padding is expected: %v", err)
	}
	return b, nil
}

func checkDuration(field string, d, most time.Duration) *httpapi.Refusal {
	if d < 0 || d > most {
		return badField(field, "%v is not from 0s to %v", d, most)
	}
	return nil
}

const (
	// durationMax bounds an ack timeout and the delay of a release.
	durationMax = wire.DurationMax * time.Millisecond
	// messageTimeMax bounds a message's delay and ttl.
	messageTimeMax = wire.LongTimeMaxMS * time.Millisecond
)
