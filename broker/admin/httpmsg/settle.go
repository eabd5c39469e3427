package httpmsg

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/http"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// SettleRequest is the body of a settle.
type SettleRequest struct {
	Settlements []Settlement `json:"settlements"`
}

// Settlement settles or extends one leased message.
type Settlement struct {
	Receipt    string           `json:"receipt"`
	Verb       string           `json:"verb"`                 // accept, release, reject, withdraw or extend
	Delay      control.Duration `json:"delay,omitempty"`      // with release: in place of the queue's backoff
	AckTimeout control.Duration `json:"ackTimeout,omitempty"` // with extend: the new deadline, from now
	Error      string           `json:"error,omitempty"`      // with release or reject: why the work has failed
}

// SettleResults has the result of each settlement, in order.
type SettleResults struct {
	Results []SettleResult `json:"results"`
}

// SettleResult is how one settlement ended.
type SettleResult struct {
	Offset  uint64 `json:"offset"`
	Outcome string `json:"outcome"` // ok, refused or indeterminate
	Code    string `json:"code"`
	Detail  string `json:"detail"`
}

func (x *call) settle() error {
	var r SettleRequest
	if err := x.readJSON(&r, `one document such as {"settlements": [{"receipt": "…", "verb": "accept"}]}`); err != nil {
		return err
	}
	if n := len(r.Settlements); n == 0 || n > batchMax {
		return badField("settlements", "a request has 1 to %d settlements, not %d", batchMax, n)
	}
	list := make([]client.Settlement, len(r.Settlements))
	for i, s := range r.Settlements {
		var no *httpapi.Refusal
		if list[i], no = s.decode(); no != nil {
			return inItem(no, fmt.Sprintf("settlements[%d]", i))
		}
	}
	codes, failure := x.gateway.Settle(x.withOrigin(x.Context()), x.Caller.Who.Key, x.Name, list)
	if failure != nil {
		return refusedWith(failure)
	}
	answer, status := SettleResults{make([]SettleResult, len(codes))}, http.StatusOK
	for i, code := range codes {
		res := &answer.Results[i]
		res.Offset, res.Outcome = list[i].Offset, string(client.OK)
		if code == wire.OK {
			continue
		}
		why := &wire.Error{Code: code}
		res.Outcome, res.Code, res.Detail = string(client.Refused), httpapi.CodeText(code), why.Error()
		failure, status = cmp.Or(failure, why), max(status, statusOf(code))
		if code == wire.ConnectionLost || code == wire.StoreFailed || code == wire.Uncommitted {
			res.Outcome, status = string(client.Indeterminate), http.StatusGatewayTimeout
			res.Detail = "The settlement may or may not be stored. It is safe to send it again."
		}
	}
	return x.answer(status, httpapi.Encode(answer), failure)
}

var verbs = map[string]wire.Verb{
	"accept": wire.Accept, "release": wire.Release, "reject": wire.Reject, "withdraw": wire.Withdraw, "extend": 0,
}

// decode returns the settlement, or the refusal of one of its fields.
func (s Settlement) decode() (client.Settlement, *httpapi.Refusal) {
	verb, known := verbs[s.Verb]
	d, valid := decodeReceipt(s.Receipt)
	d.Verb, d.Delay, d.Extend = verb, time.Duration(s.Delay), time.Duration(s.AckTimeout)
	switch d.Error = s.Error; {
	case !valid:
		return d, badField("receipt", "%q is not a receipt; pass on the one that the receive returned",
			status.Clip(s.Receipt))
	case !known:
		return d, badField("verb", "%q is not accept, release, reject, withdraw or extend", status.Clip(s.Verb))
	case d.Delay != 0 && verb != wire.Release:
		return d, badField("delay", "only release takes a delay")
	case d.Error != "" && verb != wire.Release && verb != wire.Reject:
		return d, badField("error", "only release and reject take an error")
	case (d.Extend != 0) != (verb == 0):
		return d, badField("ackTimeout", "extend needs an ackTimeout above 0s, and no other verb takes one")
	}
	return d, cmp.Or(checkDuration("delay", d.Delay, durationMax), checkDuration("ackTimeout", d.Extend, durationMax))
}

// A receipt is a format byte, the four numbers of a client.Receipt, and a checksum against accidents. Format 2 has the
// token of the poll as a fifth number. A receipt is no secret: only the identity that holds the lease can use it.
const (
	receiptFormat     = 1
	receiptFormatPoll = 2
)

func encodeReceipt(s client.Settlement) string {
	b, numbers := []byte{receiptFormat}, []uint64{s.Group, s.Offset, s.Attempt, s.Term}
	if s.Poll != 0 {
		b[0], numbers = receiptFormatPoll, append(numbers, s.Poll)
	}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// decodeReceipt returns a settlement without a verb.
func decodeReceipt(text string) (s client.Settlement, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) == 0 {
		return s, false
	}
	numbers := []*uint64{&s.Group, &s.Offset, &s.Attempt, &s.Term}
	if b[0] == receiptFormatPoll {
		numbers = append(numbers, &s.Poll)
	}
	b = b[1:]
	for _, n := range numbers {
		var size int
		if *n, size = binary.Uvarint(b); size <= 0 || *n > wire.InstanceMax {
			return s, false
		}
		b = b[size:]
	}
	return s, s.Group != 0 && encodeReceipt(s) == text
}
