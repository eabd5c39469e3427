package httpmsg

import (
	"cmp"
	"net/http"

	"weida/broker/admin/httpapi"
	"weida/broker/wire"
)

// statuses are the HTTP statuses of the refusals that waiting alone does not end. All others have 503.
var statuses = map[wire.Code]int{
	wire.UnknownQueue: http.StatusNotFound, wire.QueueDeleted: http.StatusNotFound,
	wire.NotAllowed: http.StatusForbidden, wire.SlowRequest: http.StatusRequestTimeout,
	wire.TooLarge: http.StatusRequestEntityTooLarge, wire.HeadersTooLarge: http.StatusRequestHeaderFieldsTooLarge,
	wire.QueueFull: http.StatusTooManyRequests,

	wire.NoLevel: http.StatusBadRequest, wire.NotOffered: http.StatusBadRequest, wire.BadHeaders: http.StatusBadRequest,
	wire.OutOfRange: http.StatusBadRequest, wire.BadSequence: http.StatusBadRequest, wire.BadKey: http.StatusBadRequest,

	wire.SequenceRetired: http.StatusConflict, wire.SequenceTooFar: http.StatusConflict,
	wire.SequenceConflict: http.StatusConflict, wire.ProducerOwned: http.StatusConflict,
	wire.ProducerFenced: http.StatusConflict, wire.UnknownProducer: http.StatusConflict,
	wire.TooManyProducers: http.StatusConflict, wire.TooManySubs: http.StatusConflict,
	wire.InExclusiveUse: http.StatusConflict,
	wire.QueueClosing:   http.StatusConflict, wire.StaleSettle: http.StatusConflict,
	wire.NeedsUpgrade: http.StatusConflict,
	wire.KeyConflict:  http.StatusConflict,

	wire.UnknownExchange: http.StatusNotFound, wire.Unroutable: http.StatusUnprocessableEntity,
	wire.TooManyTargets: http.StatusConflict, wire.BadRoutingKey: http.StatusBadRequest,
	wire.BadGroup: http.StatusBadRequest,

	wire.NoHistory: http.StatusConflict, wire.IsStream: http.StatusConflict, wire.ReaderConflict: http.StatusConflict,
	wire.HistoryGap: http.StatusGone,
}

func statusOf(code wire.Code) int { return cmp.Or(statuses[code], http.StatusServiceUnavailable) }

// refusedWith converts an error after which nothing was changed.
func refusedWith(e *wire.Error) *httpapi.Refusal {
	if _, known := wire.Lookup(e.Code); !known { // the leader may run a later release
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, "%v", e)
	}
	return httpapi.Refuse(statusOf(e.Code), e.Code, "%s", e.Detail)
}

// badField refuses a JSON body of a message route because of one field.
func badField(path, format string, args ...any) *httpapi.Refusal {
	no := httpapi.WrongField(path, format, args...)
	no.Code = wire.BadRequest
	return no
}

func overloaded(format string, args ...any) *httpapi.Refusal {
	return httpapi.Refuse(http.StatusServiceUnavailable, wire.Overloaded, format, args...)
}

// inItem makes a refusal of a field into that of the same field in a list's item.
func inItem(no *httpapi.Refusal, item string) *httpapi.Refusal {
	no.Field = item + "." + no.Field
	no.Detail = item + "." + no.Detail
	return no
}
