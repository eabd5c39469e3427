package login

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/exit"
)

// tokens are what a provider has issued. The times are those of this machine's clock.
type tokens struct {
	Bearer  string    `json:"bearer"`
	Refresh string    `json:"refresh,omitzero"`
	RenewAt time.Time `json:"renewAt"`
	End     time.Time `json:"end"`
	// UseID prefers the ID token, because the cluster has refused the access token of this login.
	UseID bool `json:"useId,omitzero"`
}

// tokensOf takes the access token if it is a JWT for the audience, and otherwise the ID token. It prefers one with the
// provider's URL, because an access token of Entra ID can name another issuer.
func tokensOf(answer *oauth2.Token, p status.LoginProvider, useID bool) (tokens, error) {
	audience := p.Audience
	if audience == p.ClientID { // an ID token has the id of the client that has asked for it
		audience = cmp.Or(p.Device.ClientID, audience)
	}
	id, _ := answer.Extra("id_token").(string) // a provider need not send one
	usable := slices.DeleteFunc([]string{answer.AccessToken, id}, func(text string) bool {
		return !claimsOf(text).Audience.Contains(audience) && !claimsOf(text).Audience.Contains(p.Audience)
	})
	if len(usable) == 0 {
		return tokens{}, exit.Errorf(exit.Refused, "the provider has issued no JWT for the audience %q; add that audience "+
			"at the provider or to spec.login.parameters, or correct spec.audience of the Issuer", p.Audience)
	}
	if useID {
		slices.Reverse(usable)
	}
	bearer := usable[max(0, slices.IndexFunc(usable, func(text string) bool { return claimsOf(text).Issuer == p.URL }))]
	c, now := claimsOf(bearer), time.Now()
	lasts := c.Expiry.Time().Sub(cmp.Or(c.IssuedAt.Time(), now))
	return tokens{
		Bearer: bearer, Refresh: answer.RefreshToken, RenewAt: now.Add(lasts / 2), End: now.Add(lasts), UseID: useID,
	}, nil
}

// refresh asks for new tokens. Entra ID needs the scopes again. Other providers refuse them, for example if they have
// granted fewer, so the request is then repeated without.
func (c oauthClient) refresh(ctx context.Context, token string, scopes []string) (*oauth2.Token, error) {
	request := clientcredentials.Config{ // unlike oauth2.Config, it can send scopes with any grant
		ClientID: c.id, TokenURL: c.endpoints.Token, AuthStyle: oauth2.AuthStyleInParams, Scopes: scopes,
		EndpointParams: url.Values{"grant_type": {"refresh_token"}, "refresh_token": {token}},
	}
	answer, err := request.Token(c.context(ctx))
	no, refused := errors.AsType[*oauth2.RetrieveError](err)
	if refused && len(scopes) > 0 && (no.ErrorCode == "invalid_scope" || no.ErrorCode == "invalid_request") {
		return c.refresh(ctx, token, nil)
	}
	return answer, err
}

// claimsOf verifies nothing, because the nodes do. The result is empty for a text that is no JWT.
func claimsOf(text string) (c jwt.Claims) {
	if parts := strings.Split(text, "."); len(parts) == 3 {
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		_ = json.Unmarshal(payload, &c)
	}
	return c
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
