package adminclient

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
)

// Pause stops the deliveries of a queue for a time, or with 0 until Resume.
func (c *Client) Pause(ctx context.Context, queue string, d time.Duration) (*status.PauseResponse, error) {
	return call[status.PauseResponse](ctx, c, Request{
		Method: http.MethodPost, Path: Path(control.KindQueue, queue) + "/pause", Query: set(url.Values{}, "for", d),
	})
}

// Resume ends the pause of a queue.
func (c *Client) Resume(ctx context.Context, queue string) (*status.PauseResponse, error) {
	return call[status.PauseResponse](ctx, c, Request{
		Method: http.MethodPost, Path: Path(control.KindQueue, queue) + "/resume",
	})
}

// postDry is post for a route with a dry run.
func postDry[T any](path string, dry bool, body T) Request {
	r := post(path, dryQuery(dry), body)
	r.ReadOnly = dry
	return r
}

// CloseConsumer ends a consumer. Its messages return, and use no attempt.
func (c *Client) CloseConsumer(ctx context.Context, queue string, r status.CloseConsumerRequest, dry bool) (
	*status.CloseResponse, error,
) {
	return call[status.CloseResponse](ctx, c, postDry(Path(control.KindQueue, queue)+"/close-consumer", dry, r))
}

// CloseConnection closes an AMQP connection. Its messages return, and use no attempt.
func (c *Client) CloseConnection(ctx context.Context, r status.CloseConnectionRequest, dry bool) (
	*status.CloseResponse, error,
) {
	return call[status.CloseResponse](ctx, c, postDry("/v1/amqp/connections/close", dry, r))
}

// Search returns one part of a search.
func (c *Client) Search(ctx context.Context, queue string, q status.SearchQuery) (*status.SearchResult, error) {
	query := set(set(url.Values{}, "group", string(q.Group)), "count", q.Count)
	query["contains"], query["matches"] = q.BodyConditions()
	set(set(query, "from", q.From), "end", q.End)
	for _, h := range q.Headers {
		query.Add("header", string(h))
	}
	return call[status.SearchResult](ctx, c, Request{Path: Path(control.KindQueue, queue) + "/search", Query: query})
}

// TakeSelection moves messages to the queue to, or removes them if that is "". If the node stops with a refusal, it
// returns both the error and what was moved until then.
func (c *Client) TakeSelection(ctx context.Context, queue, to string, x status.Selection, dry bool) (
	*status.SelectionResponse, error,
) {
	r := postDry(Path(control.KindQueue, queue)+"/remove", dry, x)
	if to != "" {
		r.Path = Path(control.KindQueue, queue) + "/move"
		r.Query.Set("to", to)
	}
	done, err := call[status.SelectionResponse](ctx, c, r)
	if refused, ok := errors.AsType[*Error](err); ok && refused.Now != nil {
		done = As[status.SelectionResponse](refused.Now)
		refused.Now = nil
	}
	return done, err
}

// DrainWasPaused reports whether a pause has made a queue's Metadata.DrainUntil void.
func (r *Resource) DrainWasPaused() bool {
	saysSo := func(c control.Condition) bool { return c.Reason == "Paused" || c.Reason == "Resumed" }
	paused := r.Live != nil && r.Live.Pause != nil || slices.ContainsFunc(r.Status.Conditions, saysSo)
	return paused && r.Metadata.DrainUntil > r.Metadata.DeletionTimestamp
}
