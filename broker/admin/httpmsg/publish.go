package httpmsg

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/pubresult"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/session/gateway"
	"weida/broker/wire"
	"weida/broker/wire/headernames"
)

// outcomeStatus returns the HTTP status of a result. Only ok is a success.
func outcomeStatus(res client.Result) int {
	switch res.Outcome {
	case client.OK:
		return http.StatusOK
	case client.BelowRequest, client.Partial:
		return http.StatusFailedDependency // not 5xx, which proxies and libraries repeat on their own
	case client.Refused:
		return statusOf(res.Err.Code)
	default:
		return http.StatusGatewayTimeout
	}
}

// unsizedBodyMax limits a body without a Content-Length, in bytes. It is held in memory, because a queue must know a
// message's size before it takes the first byte.
const unsizedBodyMax = 16 << 20

// lengthMax is a Content-Length that no queue takes and that a frame can still carry.
const lengthMax = 1 << 60

func (x *call) publish() error {
	r, err := x.publishRequest()
	if err != nil {
		return err
	}
	var m gateway.Message
	var delayErr, ttlErr, headersErr, keyErr error
	m.Delay, delayErr = x.Duration("delay", messageTimeMax)
	m.TTL, ttlErr = x.Duration("ttl", messageTimeMax)
	m.Headers, headersErr = messageHeaders(x.Header)
	m.Key, keyErr = idempotencyKey(x.Header)
	priority, priorityErr := x.Number("priority", 0, 0, wire.RaisedPriorityMax)
	m.Priority, m.Group, m.RoutingKey = uint8(priority), x.Query["group"], x.Query["routingKey"]
	if err := cmp.Or(delayErr, ttlErr, headersErr, keyErr, priorityErr); err != nil {
		return err
	}
	if no := cmp.Or(checkExpiry(&m), checkRouting(x.to, &m)); no != nil {
		return no
	}
	if x.ContentLength > lengthMax {
		return httpapi.Refuse(http.StatusRequestEntityTooLarge, wire.TooLarge, "it has %d bytes", x.ContentLength)
	}
	if x.ContentLength > wire.InlineMax {
		r.Upload, err = x.body, x.takeIncoming(x.uploadCost())
	} else {
		m.Body, err = x.readAll(unsizedBodyMax, unsizedTooLarge)
	}
	if err != nil {
		return err
	}
	r.Messages = []gateway.Message{m}
	results, err := x.publishWithinRates(r)
	if err != nil {
		return err
	}
	res := results[0]
	if no := x.body.refusal(); no != nil && res.Outcome == client.Refused {
		return no
	}
	if x.to.Exchange {
		return x.answer(outcomeStatus(res), httpapi.Encode(pubresult.ExchangeResultOf(x.Name, res)), res.Err)
	}
	return x.answer(outcomeStatus(res), newResultEncoder(x.Name).one(res), res.Err)
}

// keyHeader is the HTTP header with a message's idempotency key.
const keyHeader = "Idempotency-Key"

// idempotencyKey returns the key of a request, or "" if it has none.
func idempotencyKey(from http.Header) (string, error) {
	switch keys := from[keyHeader]; len(keys) {
	case 0:
		return "", nil
	case 1:
		if err := wire.CheckIdempotencyKey(keys[0]); err != nil {
			return "", refusedWith(err)
		}
		return keys[0], nil
	default:
		return "", httpapi.Refuse(http.StatusBadRequest, wire.BadKey, "The request has %d headers %s", len(keys), keyHeader)
	}
}

// checkExpiry refuses a message that could never be delivered.
func checkExpiry(m *gateway.Message) *httpapi.Refusal {
	if m.TTL > 0 && m.Delay >= m.TTL {
		return badField("ttl", "%v counts from the publish, so the message would expire during its delay of %v",
			m.TTL, m.Delay)
	}
	return nil
}

// checkRouting refuses a routing key, a group, and headers that leave no room for those that weida adds.
func checkRouting(to gateway.Destination, m *gateway.Message) *httpapi.Refusal {
	headers := m.Headers
	switch {
	case m.RoutingKey != "" && !to.Exchange:
		return badField("routingKey", "only a message to an exchange has one")
	case len(m.RoutingKey) > wire.RoutingKeyMax:
		no := badField("routingKey", "it has %d bytes, and at most %d are allowed", len(m.RoutingKey), wire.RoutingKeyMax)
		no.Code = wire.BadRoutingKey
		return no
	case len(m.Group) > wire.GroupMax:
		no := badField("group", "it has %d bytes, and at most %d are allowed", len(m.Group), wire.GroupMax)
		no.Code = wire.BadGroup
		return no
	case to.Exchange:
		headers = headers.With(wire.HeaderRoutingKey, m.RoutingKey).With(wire.HeaderExchange, to.Name)
	case m.Priority == 0 && m.Group == "":
		return nil
	}
	if m.Group != "" {
		headers = headers.With(wire.HeaderGroup, m.Group)
	}
	if m.Priority > 0 {
		headers = headers.With(wire.HeaderPriority, strconv.Itoa(int(m.Priority)))
	}
	if _, e := headers.Encode(); e != nil {
		no := refusedWith(e)
		no.Field, no.Detail = "headers", "headers: with those of the priority, the group and the exchange: "+no.Detail
		return no
	}
	return nil
}

func unsizedTooLarge() error {
	return httpapi.Refuse(http.StatusRequestEntityTooLarge, wire.TooLarge,
		"a body without a Content-Length may have %d bytes; send that header with a larger one", unsizedBodyMax)
}

// seqMax is the highest sequence of a request's first message. JavaScript has no larger exact integer.
const seqMax = 1<<53 - 1

// publishRequest reads the parameters that a publish and a batch share.
func (x *call) publishRequest() (*gateway.Request, error) {
	r := &gateway.Request{Queue: x.to.Name, Exchange: x.to.Exchange, Producer: x.Query["producer"]}
	var wantErr, seqErr, withinErr, unroutableErr error
	r.AllowUnroutable, unroutableErr = x.Flag("allowUnroutable")
	if x.Given("want") {
		r.Want, wantErr = parseWant(x.Query["want"])
	}
	r.Seq, seqErr = x.Number("seq", 1, 1, seqMax)
	r.Within, withinErr = x.Duration("within", wire.WithinMax*time.Millisecond)
	switch {
	case x.Given("producer") != x.Given("seq"):
		return nil, httpapi.Bad("producer and seq go together: the queue recognizes a repeat by both")
	case x.Given("producer") && (r.Producer == "" || len(r.Producer) > wire.IDMax):
		return nil, httpapi.Bad("producer has 1 to %d bytes, not %d", wire.IDMax, len(r.Producer))
	}
	return r, cmp.Or(wantErr, seqErr, withinErr, unroutableErr)
}

// parseWant refuses evidence that no queue offers with the same codes as `weida pub`.
func parseWant(text string) (wire.Want, error) {
	want, err := wire.ParseWant(text)
	switch {
	case err == nil:
		return want, nil
	case text == "stored":
		return want, refusedWith(&wire.Error{Code: wire.NoLevel})
	case text == "replicated:1" || text == "replicated:1:flushed":
		return want, httpapi.Refuse(http.StatusBadRequest, wire.NotOffered,
			"replicated:N needs N of at least 2; for one copy, use stored:flushed")
	}
	return want, httpapi.Bad("want is accepted, stored:written, stored:flushed or replicated:N[:flushed], not %q",
		status.Clip(text))
}

// headerPrefix begins the name of an HTTP header that becomes a header of the message.
const headerPrefix = "Weida-Header-"

// namesHeader lists the names of a message's headers as they are spelled. HTTP does not keep the case of a name.
const namesHeader = "Weida-Names"

// formKind is the Content-Type that curl and Python send if the user names none.
const formKind = "application/x-www-form-urlencoded"

// messageHeaders returns the headers of a message. They are sorted, so that a repeat stores the same bytes.
func messageHeaders(from http.Header) (wire.Headers, error) {
	var headers wire.Headers
	for name, values := range from {
		if key, ok := strings.CutPrefix(name, headerPrefix); ok {
			for _, value := range values {
				headers = append(headers, wire.Header{Key: strings.ToLower(key), Value: value})
			}
		}
	}
	if err := respell(headers, spelledNames(from)); err != nil {
		return nil, err
	}
	const key = "content-type"
	kind := from.Get("Content-Type")
	if _, given := headers.Lookup(key); !given && kind != "" && kind != formKind {
		headers = append(headers, wire.Header{Key: key, Value: kind})
	}
	headers, no := checkHeaders(headers)
	if no != nil {
		return nil, no
	}
	return headers, nil
}

// spelledNames returns the names in a request's namesHeader.
func spelledNames(from http.Header) []string {
	return strings.FieldsFunc(strings.Join(from[namesHeader], ","), func(r rune) bool { return r == ',' || r == ' ' })
}

// respell gives headers the spelled names.
func respell(headers wire.Headers, names []string) error {
	for _, name := range names {
		i := slices.IndexFunc(headers, func(h wire.Header) bool { return strings.EqualFold(h.Key, name) })
		if i < 0 {
			return httpapi.Refuse(http.StatusBadRequest, wire.BadHeaders, "%s has %q, and no header %sKEY has that key",
				namesHeader, status.Clip(name), headerPrefix)
		}
		headers[i].Key = name
	}
	return nil
}

// checkHeaders returns the headers in lower case and in order, or refuses them.
func checkHeaders(headers wire.Headers) (wire.Headers, *httpapi.Refusal) {
	headers = headernames.Lower(headers)
	slices.SortFunc(headers, func(a, b wire.Header) int { return strings.Compare(a.Key, b.Key) })
	if e, invalid := errors.AsType[*wire.Error](headers.Validate()); invalid {
		return nil, refusedWith(e)
	}
	return headers, nil
}
