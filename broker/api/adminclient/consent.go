package adminclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/lists"
)

type consentKey struct{}

// WithConsent returns a context whose requests may do harm. Use it only once the user has agreed. It covers the kinds
// of the harms that the user was shown, or all kinds if there are none.
func WithConsent(ctx context.Context, shown ...status.Harm) context.Context {
	return context.WithValue(ctx, consentKey{}, shown)
}

// HasConsent reports whether a context comes from WithConsent, and covers some harms.
func HasConsent(ctx context.Context, harms ...status.Harm) bool {
	shown, given := ctx.Value(consentKey{}).([]status.Harm)
	isNew := func(h status.Harm) bool {
		return !slices.ContainsFunc(shown, func(s status.Harm) bool { return s.Kind == h.Kind })
	}
	return given && (len(shown) == 0 || !slices.ContainsFunc(harms, isNew))
}

type inputKey struct{}

// WithInput returns a context for the requests of one input of manifests. Its user has named their queues and
// exchanges, so a policy may reach those without consent.
func WithInput(ctx context.Context, all []*Manifest) context.Context {
	named := make(map[string]bool)
	for _, m := range all {
		named[Word(m.Kind)+"/"+m.Name] = true
	}
	return context.WithValue(ctx, inputKey{}, named)
}

// unnamed leaves out the harms that the input of a context has named.
func unnamed(ctx context.Context, harms []status.Harm) []status.Harm {
	named, _ := ctx.Value(inputKey{}).(map[string]bool)
	return lists.Filter(harms, func(h status.Harm) bool { return !named[h.Of] })
}

// Do sends a request that no typed call covers. If the node refuses it, Do returns both the response and an *Error.
//
// Do states the consent of ctx only if the node asks for it, and only for the kinds of harm that ctx covers.
func (c *Client) Do(ctx context.Context, r Request) (Response, error) {
	response, err := c.deliver(ctx, r)
	if !HasCode(err, wire.NeedsConsent) {
		return response, err
	}
	harms := unnamed(ctx, HarmsOf(err))
	if allNamed := len(harms) == 0 && len(HarmsOf(err)) > 0; !allNamed && !HasConsent(ctx, harms...) {
		return response, err
	}
	query := url.Values{"yes": {"1"}}
	maps.Copy(query, r.Query)
	r.Query = query
	return c.deliver(ctx, r)
}

// HarmsOf returns the harms for which a node has refused a request, or nil.
func HarmsOf(err error) []status.Harm {
	if refused, ok := errors.AsType[*Error](err); ok {
		return refused.Harms
	}
	return nil
}

// ReviewApply returns what an apply of a manifest would destroy or weaken.
func (c *Client) ReviewApply(ctx context.Context, m *Manifest, o ChangeOptions) ([]status.Harm, error) {
	r, err := m.applyRequest(o)
	if err != nil {
		return nil, err
	}
	return c.review(ctx, r)
}

// ReviewAll returns what each manifest would destroy or weaken after those before it. It needs the role admin.
func (c *Client) ReviewAll(ctx context.Context, all []*Manifest, o ChangeOptions) ([]status.Review, error) {
	return c.reviewAll(ctx, all, set(o.queryFor(control.KindClient), "cutHistory", o.CutHistory))
}

// ReviewDeletions is ReviewAll for the deletion of definitions.
func (c *Client) ReviewDeletions(ctx context.Context, names []string) ([]status.Review, error) {
	all := lists.Map(names, func(name string) *Manifest { return NewManifest(control.KindDefinition, name, struct{}{}) })
	return c.reviewAll(ctx, all, url.Values{"delete": {"1"}})
}

func (c *Client) reviewAll(ctx context.Context, all []*Manifest, query url.Values) ([]status.Review, error) {
	body := status.Manifests{Items: []json.RawMessage{}}
	for _, m := range all {
		text, err := m.body()
		if err != nil {
			return nil, err
		}
		body.Items = append(body.Items, text)
	}
	r := post("/v1/review", query, body)
	r.ReadOnly = true
	reviews, err := call[status.Reviews](ctx, c, r)
	if err != nil {
		return nil, err
	}
	if len(reviews.Items) != len(all) {
		return nil, fmt.Errorf("the node has reviewed %d of %d manifests", len(reviews.Items), len(all))
	}
	for i, r := range reviews.Items {
		reviews.Items[i].Harms = unnamed(ctx, r.Harms)
	}
	return reviews.Items, nil
}

// ReviewDelete returns what the deletion of a resource would destroy.
func (c *Client) ReviewDelete(ctx context.Context, kind control.Kind, name string, o DeleteOptions) (
	[]status.Harm, error,
) {
	return c.review(ctx, o.request(kind, name))
}

func (c *Client) review(ctx context.Context, r Request) ([]status.Harm, error) {
	r.ReadOnly = true
	r.Query.Set("review", "1")
	review, err := call[status.Review](ctx, c, r)
	if err != nil {
		return nil, err
	}
	return unnamed(ctx, review.Harms), nil
}

// Revocations lists the secrets that a client or an issuer has lost, or all if name is "".
func (c *Client) Revocations(ctx context.Context, name string) ([]control.Revocation, error) {
	list, err := call[status.Revocations](ctx, c, Request{Path: "/v1/revocations", Query: set(url.Values{}, "name", name)})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// Remember adds revocations to the cluster's. It is safe to repeat.
func (c *Client) Remember(ctx context.Context, list []control.Revocation) error {
	for some := range slices.Chunk(list, control.RevocationsPerMutation) {
		if _, err := c.Do(ctx, post("/v1/revocations", nil, status.Revocations{Items: some})); err != nil {
			return err
		}
	}
	return nil
}
