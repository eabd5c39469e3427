package httpmsg

import (
	"errors"
	"net/http"
	"time"

	"weida/broker/access/clientlimit"
	"weida/broker/admin/httpapi"
	"weida/broker/client"
	"weida/broker/session/gateway"
	"weida/broker/wire"
)

// This file applies the limits of the caller's Client resource. A proxy may mix the requests of many clients on one
// connection, so a request under way counts as a connection. A settle counts as nothing, so a client can always drain.

// RateWaitMax is how long a publish waits for its client's rates. One that would wait longer is refused.
const RateWaitMax = 5 * time.Second

func limitReached(no *clientlimit.Refusal) error {
	return httpapi.Refuse(http.StatusTooManyRequests, wire.Overloaded, "%v", no)
}

// asConnection returns serve for a request that counts as a connection.
func asConnection(serve func(*call) error) func(*call) error {
	return func(x *call) error {
		x.limits = gateway.LimitsOf(x.gateway).Of(x.Caller.Who.Name)
		if no := x.limits.AddConnection(); no != nil {
			return limitReached(no)
		}
		defer x.limits.RemoveConnection()
		return serve(x)
	}
}

// asConsumer returns serve for a request that counts as a connection and as a consumer.
func asConsumer(serve func(*call) error) func(*call) error {
	return asConnection(func(x *call) error {
		if no := x.limits.AddConsumer(); no != nil {
			return limitReached(no)
		}
		defer x.limits.RemoveConsumer()
		return serve(x)
	})
}

// publishWithinRates publishes once the client's rates allow it. After an error, nothing was published.
func (x *call) publishWithinRates(r *gateway.Request) ([]client.Result, error) {
	if !x.limits.Limited() {
		return x.gateway.Publish(x.Context(), x.Caller.Who.Key, r), nil
	}
	var total clientlimit.Cost
	for i := range r.Messages {
		total = total.Plus(x.costOf(r, i))
	}
	if err := x.awaitRates(total); err != nil {
		return nil, err
	}
	results := x.gateway.Publish(x.Context(), x.Caller.Who.Key, r)
	for i, res := range results {
		x.limits.ChargeCopies(x.costOf(r, i), len(res.Copies()))
	}
	return results, nil
}

// costOf returns the cost of one copy of a request's message. A body that the node refuses unread counts nothing.
func (x *call) costOf(r *gateway.Request, i int) clientlimit.Cost {
	m := &r.Messages[i]
	size := int64(len(m.Body))
	if r.Upload != nil && r.Upload.Length() <= gateway.MessageMaxOf(x.gateway) {
		size = r.Upload.Length()
	}
	for _, h := range m.Headers {
		size += int64(len(h.Key) + len(h.Value))
	}
	return clientlimit.Message(size)
}

// awaitRates counts the request as a long poll while it waits, so that it keeps no other request from being served.
func (x *call) awaitRates(cost clientlimit.Cost) error {
	if x.limits.TryPublish(cost) {
		return nil
	}
	x.share.moveTo(longPoll)
	defer x.share.moveTo(briefRequest)
	err := x.limits.PublishWithin(x.Context(), cost, RateWaitMax)
	if no, refused := errors.AsType[*clientlimit.Refusal](err); refused {
		return limitReached(no)
	}
	if err != nil {
		return httpapi.InputEnded()
	}
	return nil
}
