package login

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"

	"golang.org/x/oauth2"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/internal/host/webclient"
)

// oauthClient has what the requests of a login need.
type oauthClient struct {
	id        string
	endpoints status.LoginEndpoints
	web       *http.Client
}

// oauthClient returns the client for the device flow. Its requests go to the provider, or to a node if the client has a
// secret.
func (s *Session) oauthClient() (oauthClient, error) {
	p := s.Provider
	client := status.LoginClient{ClientID: p.ClientID, Relay: p.Relay}
	if p.Device.ClientID != "" {
		client = p.Device
	}
	if relay := client.Relay; relay != "" {
		endpoints := status.LoginEndpoints{Device: relay + "device", Token: relay + "token", Revocation: relay + "revocation"}
		return oauthClient{client.ClientID, endpoints, &http.Client{Transport: throughNode{s}}}, nil
	}
	web, err := webclient.New(p.CA)
	if err != nil {
		return oauthClient{}, fmt.Errorf("spec.ca of the issuer %s: %w", p.Name, err)
	}
	return oauthClient{client.ClientID, p.Endpoints, web}, nil
}

// context returns one with which package oauth2 uses the client.
func (c oauthClient) context(ctx context.Context) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, c.web)
}

// throughNode sends each request to the first node of a session that answers. The URL of a request is only a path.
type throughNode struct{ session *Session }

// RoundTrip implements http.RoundTripper.
func (n throughNode) RoundTrip(r *http.Request) (*http.Response, error) {
	defer func() { _ = r.Body.Close() }() // it is in memory
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	a, err := n.session.anonymous()
	if err != nil {
		return nil, err
	}
	defer a.Close()
	answer, err := a.Do(r.Context(), adminclient.Request{
		Method: r.Method, Path: r.URL.EscapedPath(), Header: r.Header, Body: body, ReadOnly: true,
	})
	if answer.Status == 0 {
		return nil, err
	}
	return &http.Response{
		StatusCode: answer.Status, Header: http.Header{"Content-Type": {"application/json"}},
		Body: io.NopCloser(bytes.NewReader(answer.Body)), Request: r,
	}, nil
}
