package rabbitmq

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// Limits of one inspection through the management API.
const (
	managementMax   = 5 * time.Second
	answerMax       = 8 << 20
	destinationsMax = 100 // queues and exchanges
)

// management reads RabbitMQ's HTTP API. It uses no proxy and follows no redirect, because requests carry the password.
type management struct {
	remote      *remote
	credentials driver.Credentials
	client      *http.Client
}

// settings are the arguments or the policy of a queue or exchange.
type settings map[string]json.RawMessage

// UnmarshalJSON also accepts [], which is how some versions of RabbitMQ write an empty object.
func (s *settings) UnmarshalJSON(text []byte) error {
	if string(text) == "[]" {
		return nil
	}
	return json.Unmarshal(text, (*map[string]json.RawMessage)(s))
}

type queueInfo struct {
	Type       string   `json:"type"`
	Durable    bool     `json:"durable"`
	Exclusive  bool     `json:"exclusive"`
	AutoDelete bool     `json:"auto_delete"`
	Members    []string `json:"members"`
	Arguments  settings `json:"arguments"`
	Policy     settings `json:"effective_policy_definition"`
}

type exchangeInfo struct {
	Type      string   `json:"type"`
	Arguments settings `json:"arguments"`
	Policy    string   `json:"policy"`
}

type bindingInfo struct {
	Destination string `json:"destination"`
	Type        string `json:"destination_type"`
	Key         string `json:"routing_key"`
}

func newManagement(r *remote, c driver.Credentials) *management {
	return &management{r, c, &http.Client{
		Transport:     &http.Transport{TLSClientConfig: c.TLS.Clone(), IdleConnTimeout: time.Minute},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// get reads /api/KIND/VHOST/NAME followed by rest.
func get[T any](ctx context.Context, m *management, kind, name, rest string) (answer T, err error) {
	path := "/api/" + kind + "/" + url.PathEscape(m.remote.vhost) + "/" + url.PathEscape(name) + rest
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.remote.management+path, nil)
	if err != nil {
		return answer, err
	}
	if m.credentials.Token != "" {
		req.Header.Set("Authorization", "Bearer "+m.credentials.Token)
	} else {
		req.SetBasicAuth(m.credentials.User, m.credentials.Password)
	}
	resp, err := m.client.Do(req)
	if err != nil {
		return answer, withoutAddresses(errors.Unwrap(err)) // a *url.Error
	}
	defer func() { _ = resp.Body.Close() }() // read only
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusUnauthorized, http.StatusForbidden:
		return answer, fmt.Errorf("HTTP status %d: the user needs the tag management", resp.StatusCode)
	default:
		return answer, fmt.Errorf("HTTP status %d for %s", resp.StatusCode, path)
	}
	if json.NewDecoder(io.LimitReader(resp.Body, answerMax)).Decode(&answer) != nil {
		return answer, fmt.Errorf("unreadable answer for %s", path)
	}
	return answer, nil
}

// guarantee returns what every queue that the sink can reach certifies.
func (m *management) guarantee(ctx context.Context) (driver.Guarantee, error) {
	ctx, cancel := context.WithTimeout(ctx, managementMax)
	defer cancel()
	queues := []string{m.remote.queue}
	if m.remote.exchange != "" {
		var err error
		if queues, err = m.reachable(ctx); err != nil {
			return driver.Guarantee{}, err
		}
	}
	if len(queues) == 0 {
		return sinkGuarantee(wire.Accepted(), "The exchange routes to no queue."), nil
	}
	var g driver.Guarantee
	for _, name := range queues {
		q, err := get[queueInfo](ctx, m, "queues", name, "")
		if err != nil {
			return driver.Guarantee{}, err
		}
		e, text := q.confirms()
		if !g.Evidence.IsZero() {
			e = weaker(e, g.Evidence)
		}
		if e != g.Evidence {
			g = sinkGuarantee(e, fmt.Sprintf("Queue %q is %s.", name, text))
		}
	}
	if len(queues) > 1 {
		g.Basis = fmt.Sprintf("The weakest of the exchange's %d queues count. %s", len(queues), g.Basis)
	}
	return g, nil
}

// reachable returns the sorted queues to which the exchange may route, also through other exchanges.
func (m *management) reachable(ctx context.Context) ([]string, error) {
	queues, exchanges := make(map[string]bool), []string{m.remote.exchange}
	for i := 0; i < len(exchanges); i++ {
		bindings, err := m.bindings(ctx, exchanges[i])
		if err != nil {
			return nil, err
		}
		for _, b := range bindings {
			if b.Type == "queue" {
				queues[b.Destination] = true
			} else if !slices.Contains(exchanges, b.Destination) {
				exchanges = append(exchanges, b.Destination)
			}
			if len(queues)+len(exchanges) > destinationsMax {
				return nil, fmt.Errorf("the exchange routes to more than %d destinations", destinationsMax)
			}
		}
	}
	return slices.Sorted(maps.Keys(queues)), nil
}

// bindings returns the bindings that the sink's messages may follow. An alternate exchange counts as one.
func (m *management) bindings(ctx context.Context, name string) ([]bindingInfo, error) {
	x, err := get[exchangeInfo](ctx, m, "exchanges", name, "")
	if err != nil {
		return nil, err
	}
	if !slices.Contains([]string{"direct", "fanout", "topic", "headers", "x-consistent-hash"}, x.Type) {
		return nil, fmt.Errorf("exchange %q has a type that may confirm before it routes", name)
	}
	bindings, err := get[[]bindingInfo](ctx, m, "exchanges", name, "/bindings/source")
	if err != nil {
		return nil, err
	}
	if x.Type == "direct" && !m.remote.messageKey {
		bindings = slices.DeleteFunc(bindings, func(b bindingInfo) bool { return b.Key != m.remote.routingKey })
	}
	alternate := x.Arguments["alternate-exchange"]
	if alternate == nil && x.Policy != "" {
		type policy struct {
			Definition settings `json:"definition"`
		}
		p, err := get[policy](ctx, m, "policies", x.Policy, "")
		if err != nil {
			return nil, fmt.Errorf("the policy of exchange %q needs the tag policymaker: %w", name, err)
		}
		alternate = p.Definition["alternate-exchange"]
	}
	if alternate != nil {
		b := bindingInfo{Type: "exchange"}
		if json.Unmarshal(alternate, &b.Destination) != nil || b.Destination == "" {
			return nil, fmt.Errorf("the alternate exchange of %q is not a named exchange", name)
		}
		bindings = append(bindings, b)
	}
	return bindings, nil
}
