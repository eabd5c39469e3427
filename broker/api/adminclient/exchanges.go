package adminclient

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"weida/broker/api/status"
	"weida/broker/control"
)

// ApplyExchange creates an exchange, unless it exists with that type.
func (c *Client) ApplyExchange(ctx context.Context, name string, typ control.ExchangeType) (*Resource, error) {
	return c.Apply(ctx, NewManifest(control.KindExchange, name, control.ExchangeSpec{Type: typ}), ChangeOptions{})
}

// Exchange reads one exchange.
func (c *Client) Exchange(ctx context.Context, name string) (*status.Exchange, error) {
	return get[status.Exchange](ctx, c, Path(control.KindExchange, name))
}

// BindOptions change a bind.
type BindOptions struct {
	DryRun bool
	// Restore gives each binding the creators in its CreatedBy, or none, instead of the caller. It needs the role admin.
	Restore bool
}

// Bind adds bindings to an exchange. A long list takes several requests, each of which is atomic. After an error, the
// response counts what the earlier requests did. It is safe to repeat.
func (c *Client) Bind(ctx context.Context, exchange string, list []control.Binding, o BindOptions) (
	status.BindResponse, error,
) {
	return c.changeBindings(ctx, Path(control.KindExchange, exchange)+"/bindings", list, o)
}

// Unbind removes bindings from an exchange, as Bind adds them. A binding that does not exist is no error.
func (c *Client) Unbind(ctx context.Context, exchange string, list []control.Binding, dry bool) (
	status.BindResponse, error,
) {
	return c.changeBindings(ctx, Path(control.KindExchange, exchange)+"/unbind", list, BindOptions{DryRun: dry})
}

func (c *Client) changeBindings(ctx context.Context, path string, list []control.Binding, o BindOptions) (
	status.BindResponse, error,
) {
	total := status.BindResponse{DryRun: o.DryRun}
	for len(list) > 0 {
		n := control.BindBatchLen(list)
		body := encode(status.BindRequest{Bindings: list[:n], Restore: o.Restore})
		for ; len(body) > bodyMax && n > 1; body = encode(status.BindRequest{Bindings: list[:n], Restore: o.Restore}) {
			n /= 2 // JSON takes six bytes for some characters
		}
		part, err := call[status.BindResponse](ctx, c, Request{
			Method: http.MethodPost, Path: path, Query: dryQuery(o.DryRun), Body: body, ReadOnly: o.DryRun,
		})
		if err != nil {
			return total, err
		}
		total.Count += part.Count
		total.Warnings = append(total.Warnings, part.Warnings...)
		total.Changed, total.ResourceVersion = total.Count > 0, part.ResourceVersion
		list = list[n:]
	}
	return total, nil
}

// bodyMax is the longest body that a node takes.
const bodyMax = 1 << 20

// Bindings reads all bindings whose source is an exchange. Of the options, only Current has an effect.
func (c *Client) Bindings(ctx context.Context, exchange string, o ListOptions) ([]status.BindingStatus, error) {
	items, _, err := pages[status.BindingStatus](ctx, c, Path(control.KindExchange, exchange)+"/bindings",
		set(url.Values{}, "current", o.Current))
	return items, err
}

// BindingsTo reads all bindings that lead to a queue or an exchange.
func (c *Client) BindingsTo(ctx context.Context, kind control.Kind, name string) ([]status.BindingStatus, error) {
	items, _, err := pages[status.BindingStatus](ctx, c, Path(kind, name)+"/bindings",
		set(url.Values{}, "incoming", kind == control.KindExchange))
	return items, err
}

// Route returns the queues that a routing key reaches from an exchange.
func (c *Client) Route(ctx context.Context, exchange, key string) (*status.RouteResponse, error) {
	return c.RouteHeaders(ctx, exchange, key, nil)
}

// RouteHeaders is Route for a message with headers.
func (c *Client) RouteHeaders(ctx context.Context, exchange, key string, headers map[string]string) (
	*status.RouteResponse, error,
) {
	query := url.Values{"key": {key}}
	if len(headers) > 0 {
		encoded, _ := json.Marshal(headers) // strings can always be encoded
		query.Set("headers", string(encoded))
	}
	return call[status.RouteResponse](ctx, c, Request{Path: Path(control.KindExchange, exchange) + "/route", Query: query})
}

// KeyWindow returns how the queues that a routing key reaches remember idempotency keys.
func (c *Client) KeyWindow(ctx context.Context, exchange, key string) (*status.KeyWindow, error) {
	body, _ := json.Marshal(status.KeyWindowRequest{RoutingKeys: []string{key}}) // strings can always be encoded
	return call[status.KeyWindow](ctx, c, Request{
		Method: http.MethodPost, Path: Path(control.KindExchange, exchange) + "/key-window", Body: body, ReadOnly: true,
	})
}
