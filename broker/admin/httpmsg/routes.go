package httpmsg

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/pubresult"
	"weida/broker/session/gateway"
	"weida/broker/wire"
)

const queuePrefix, exchangePrefix = "/v1/queues/", "/v1/exchanges/"

const (
	// Path is the path of a publish to a queue, and of a peek. The queue's other message routes are below it.
	Path = queuePrefix + "{name}/messages"
	// ExchangePath is the path of a publish to an exchange. That of a batch is below it.
	ExchangePath = exchangePrefix + "{name}/messages"
	// HistoryPath is the path of a read.
	HistoryPath = queuePrefix + "{name}/history"

	readersPath = queuePrefix + "{name}/readers"
)

// IsRoute reports whether a route is a message route.
func IsRoute(rt *httpapi.Route) bool {
	return strings.HasPrefix(rt.Path, Path) || strings.HasPrefix(rt.Path, ExchangePath) || rt.Path == HistoryPath ||
		strings.HasPrefix(rt.Path, readersPath)
}

// Server serves the message routes. The caller sets the exported fields before it calls a method.
type Server struct {
	Gateway    *gateway.Gateway // nil refuses every request
	OnLoopback bool             // the loopback port serves the routes too
	StallTime  time.Duration    // how long each bodyPace bytes of a body may take
	// Admitted is called with the context of each request that is within the limits.
	Admitted func(context.Context)
	// Node and QueueUID serve what the client protocol lacks: the leases and the details of readers.
	Node     httpapi.ReaderOperations
	QueueUID func(*httpapi.Call) (uint64, error)

	limits messageLimits
}

var publishParams = []httpapi.Param{
	{Name: "want", Doc: "the evidence to request: accepted, stored:written, stored:flushed or replicated:N[:flushed]; " +
		"the default " +
		"is stored, at the queue's durability"},
	{Name: "within", Doc: "how long after the commit to wait for the replicas that want names; 5s by default, at most 1m"},
	{Name: "producer", Doc: "a producer id, with which the queue recognizes a repeated seq"},
	{Name: "seq", Doc: "the sequence of the first message, from 1; required with producer"},
}

// messageParams and messageHeaderParams describe the message of a publish. A batch has fields for them.
var (
	messageParams = []httpapi.Param{
		{Name: "delay", Doc: "how long the message waits before its first delivery"},
		{Name: "ttl", Doc: "how long after its publish the message expires"},
		{Name: "priority", Doc: "from 0, the default, to 255; the highest is delivered first"},
		{Name: "group", Doc: "the message group, of at most 255 bytes; a queue needs delivery.groupConcurrency for it"},
	}
	messageHeaderParams = []httpapi.Param{
		{Name: keyHeader, Doc: "1 to 255 visible ASCII characters, by which the queue recognizes a repeat"},
		namesParam,
	}
	namesParam = httpapi.Param{
		Name: namesHeader, Doc: "the keys of headers with their capitals, for AMQP consumers; commas separate them",
	}
)

// Routes returns the message routes.
func (s *Server) Routes() []httpapi.Route {
	return slices.Concat(s.backlogRoutes(), []httpapi.Route{s.historyRoute()}, s.readerRoutes())
}

func (s *Server) backlogRoutes() []httpapi.Route {
	// outcomes lists the statuses that an answer with outcomes has.
	outcomes := func(v any) (list []httpapi.Answer) {
		for _, status := range []int{http.StatusOK, http.StatusFailedDependency, http.StatusGatewayTimeout} {
			list = append(list, httpapi.Answer{Status: status, Body: v})
		}
		return list
	}
	routingKey := httpapi.Param{Name: "routingKey", Doc: "selects the queues; at most 255 bytes, and empty by default"}
	exchangeParams := append(slices.Clone(publishParams),
		httpapi.Param{Name: "allowUnroutable", Doc: "1 makes a message ok if it matches no queue"})
	return []httpapi.Route{
		{
			Method: "POST", Path: Path, Needs: httpapi.QueuePublisher,
			Serve:   s.admit(briefRequest, asConnection((*call).publish)),
			Summary: "publish the body as one message, with its headers as " + headerPrefix + "KEY: VALUE",
			Headers: messageHeaderParams, Params: slices.Concat(messageParams, publishParams),
			Body: httpapi.RawBody{}, Answers: outcomes(pubresult.PublishResult{}),
		},
		{
			Method: "GET", Path: Path, Needs: httpapi.QueueConsumer,
			Serve:   s.admit(briefRequest, asConnection((*call).peek)),
			Summary: "peek at messages, and change nothing",
			Params: []httpapi.Param{
				{Name: "from", Doc: "the lowest offset"},
				{Name: "count", Doc: "the most messages to return; 10 by default, at most 1000"},
				{Name: "maxBodyBytes", Doc: "cut longer bodies to this size; 65536 by default"},
			},
			Answers: httpapi.OK(PeekedMessages{}),
		},
		{
			Method: "POST", Path: Path + "/batch", Needs: httpapi.QueuePublisher,
			Serve:   s.admit(briefRequest, asConnection((*call).publishBatch)),
			Summary: "publish several messages, in order", Params: publishParams, Body: BatchRequest{},
			Headers: []httpapi.Param{namesParam}, Answers: outcomes(BatchResults{}),
		},
		{
			Method: "POST", Path: Path + "/receive", Needs: httpapi.QueueConsumer,
			Serve:   s.admit(longPoll, asConsumer((*call).receive)),
			Summary: "wait for messages, and lease them until they are settled or time out",
			Params: []httpapi.Param{
				{Name: "max", Doc: "the most messages to return; 1 by default, at most 256"},
				{Name: "wait", Doc: "how long to wait for the first message; 0s by default, at most 5m"},
				{Name: "ackTimeout", Doc: "how long the messages stay leased; by default the queue's ackTimeout, or else 30s"},
			},
			Answers: httpapi.OK(ReceivedMessages{}),
		},
		{
			Method: "POST", Path: Path + "/settle", Needs: httpapi.QueueConsumer,
			Serve:   s.admit(briefRequest, (*call).settle),
			Summary: "accept, release, reject, withdraw or extend leased messages", Body: SettleRequest{},
			Answers: append(outcomes(SettleResults{}), httpapi.Answer{Status: http.StatusConflict, Body: SettleResults{}}),
		},
		{
			Method: "POST", Path: ExchangePath, Needs: httpapi.ExchangePublisher,
			Serve:   s.admit(briefRequest, asConnection((*call).publish)),
			Summary: "publish the body to each queue that the routing key reaches; 424 is below_request or partial",
			Headers: messageHeaderParams, Params: slices.Concat([]httpapi.Param{routingKey}, messageParams, exchangeParams),
			Body: httpapi.RawBody{}, Answers: outcomes(pubresult.ExchangeResult{}),
		},
		{
			Method: "POST", Path: ExchangePath + "/batch", Needs: httpapi.ExchangePublisher,
			Serve:   s.admit(briefRequest, asConnection((*call).publishBatch)),
			Summary: "publish several messages to an exchange, in order", Params: exchangeParams, Body: BatchRequest{},
			Headers: []httpapi.Param{namesParam}, Answers: outcomes(ExchangeResults{}),
		},
	}
}

// IsRequest reports whether a request's path is that of a message route, or below it.
func IsRequest(r *http.Request) bool {
	path := r.URL.EscapedPath()
	rest, ok := strings.CutPrefix(path, queuePrefix)
	if !ok {
		rest, ok = strings.CutPrefix(path, exchangePrefix)
	}
	_, rest, _ = strings.Cut(rest, "/")
	below, _, _ := strings.Cut(rest, "/")
	return ok && (below == "messages" || below == "history" || below == "readers")
}

// IsPublish reports whether a request would store messages.
func IsPublish(r *http.Request) bool {
	path := r.URL.EscapedPath()
	return IsRequest(r) && r.Method == http.MethodPost &&
		(strings.HasSuffix(path, "/messages") || strings.HasSuffix(path, "/batch"))
}

// Serves reports whether the port of a call serves the message routes.
func (s *Server) Serves(c *httpapi.Call) bool {
	return s.Gateway != nil && (c.Caller.Keys != nil || s.OnLoopback)
}

// CheckServes returns a refusal unless Serves holds.
func (s *Server) CheckServes(c *httpapi.Call) error {
	if s.Serves(c) {
		return nil
	}
	return httpapi.Refuse(http.StatusForbidden, wire.MessagesDisabled, "the node file does not have adminMessages: true")
}
