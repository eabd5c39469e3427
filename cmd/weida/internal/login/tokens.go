package login

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"

	"weida/cmd/weida/internal/exit"
	"weida/internal/admin/status"
	"weida/internal/host/webclient"
)

// tokens are what a provider has issued. The times are those of this machine's clock.
type tokens struct {
	Bearer  string    `json:"bearer"`
	Refresh string    `json:"refresh,omitzero"`
	RenewAt time.Time `json:"renewAt"`
	End     time.Time `json:"end"`
}

// tokensOf takes the access token if it is a JWT for the audience, and otherwise the ID token.
func tokensOf(answer *oauth2.Token, audience string) (tokens, error) {
	id, _ := answer.Extra("id_token").(string) // a provider need not send one
	for _, text := range []string{answer.AccessToken, id} {
		c := claimsOf(text)
		if !c.Audience.Contains(audience) {
			continue
		}
		now := time.Now()
		lasts := c.Expiry.Time().Sub(cmp.Or(c.IssuedAt.Time(), now))
		return tokens{Bearer: text, Refresh: answer.RefreshToken, RenewAt: now.Add(lasts / 2), End: now.Add(lasts)}, nil
	}
	return tokens{}, exit.Errorf(exit.Refused, "the provider has issued no JWT for the audience %q; add that audience "+
		"at the provider, or correct spec.audience of the Issuer", audience)
}

// claimsOf verifies nothing, because the nodes do. The result is empty for a text that is no JWT.
func claimsOf(text string) (c jwt.Claims) {
	if parts := strings.Split(text, "."); len(parts) == 3 {
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		_ = json.Unmarshal(payload, &c)
	}
	return c
}

// oauthOf returns the settings for a provider, and a context that has the HTTP client for it.
func oauthOf(ctx context.Context, p status.LoginProvider) (context.Context, *oauth2.Config, error) {
	web, err := webclient.New(p.CA)
	if err != nil {
		return nil, nil, fmt.Errorf("spec.ca of the issuer %s: %w", p.Name, err)
	}
	return context.WithValue(ctx, oauth2.HTTPClient, web), &oauth2.Config{
		ClientID: p.ClientID, Scopes: p.Scopes,
		Endpoint: oauth2.Endpoint{
			DeviceAuthURL: p.Endpoints.Device, TokenURL: p.Endpoints.Token, AuthStyle: oauth2.AuthStyleInParams,
		},
	}, nil
}

// providerError leaves out the body of a response, which may have a token.
func providerError(p status.LoginProvider, doing string, err error) error {
	no, answered := errors.AsType[*oauth2.RetrieveError](err)
	switch {
	case answered && no.ErrorCode != "":
		return exit.Errorf(exit.Refused, "the provider %s refuses to %s: %.300q", p.URL, doing,
			strings.TrimSuffix(no.ErrorCode+": "+no.ErrorDescription, ": "))
	case answered:
		err = fmt.Errorf("the status is %d", no.Response.StatusCode)
	}
	return exit.Errorf(exit.Unreachable, "the provider %s did not %s: %w", p.URL, doing, err)
}
