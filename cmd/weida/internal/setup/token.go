package setup

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
)

func newToken() string { return control.TokenPrefix + rand.Text() + rand.Text() }

// AddToken gives a client a new token. The token's name is chosen, if one is given, or else the first free one.
// expires is as in control.Token.
func AddToken(ctx context.Context, a *adminclient.Client, owner, expires string, chosen ...string) (
	name, token string, _ error,
) {
	token = newToken()
	err := changeTokens(ctx, a, owner, func(tokens []control.Token) ([]control.Token, error) {
		if name = freeTokenName(tokens); len(chosen) > 0 {
			name = chosen[0]
		}
		if tokenIndex(tokens, name) >= 0 {
			return nil, exit.Errorf(exit.Refused, "client %s has a token %s already; nothing was changed; "+
				"revoke it, or choose another name", owner, name)
		}
		return append(tokens, control.Token{Name: name, Hash: control.HashToken(token), Expires: expires}), nil
	})
	if exit.Status(err) == exit.Indeterminate {
		err = fmt.Errorf("%w\nif `%s describe client %s` lists the token %s, revoke it: nobody has its secret", err,
			wording.Self(), owner, name)
	}
	return name, token, err
}

// RevokeToken revokes a client's token, given by its name or its secret, and returns its name.
func RevokeToken(ctx context.Context, a *adminclient.Client, owner, token string) (name string, _ error) {
	err := changeTokens(ctx, a, owner, func(tokens []control.Token) ([]control.Token, error) {
		i := tokenIndex(tokens, token)
		if i < 0 {
			return nil, exit.Errorf(exit.Refused, "client %s has no such token; nothing was changed; its tokens: %s", owner,
				wording.TokenNames(tokens))
		}
		name = tokens[i].Name
		return slices.Delete(tokens, i, i+1), nil
	})
	return name, err
}

// changeTokens replaces a client's tokens.
func changeTokens(ctx context.Context, a *adminclient.Client, owner string,
	change func([]control.Token) ([]control.Token, error),
) error {
	return changeClient(ctx, a, owner, func(spec *control.ClientSpec) (err error) {
		spec.Tokens, err = change(spec.Tokens)
		return err
	})
}

// changeClient edits a client's spec. It starts again if somebody else changes the client meanwhile.
func changeClient(ctx context.Context, a *adminclient.Client, owner string,
	edit func(*control.ClientSpec) error,
) error {
	return adminclient.Poll(ctx, func() (bool, error) {
		now, err := readClient(ctx, a, owner)
		if err != nil {
			return false, err
		}
		if err := edit(&now.Spec); err != nil {
			return false, err
		}
		if invalid := control.ValidateClient(owner, now.Spec); invalid != nil {
			return false, fmt.Errorf("%w; nothing was changed", invalid)
		}
		m := adminclient.NewManifest(control.KindClient, owner, now.Spec)
		m.Version = now.Metadata.ResourceVersion
		if _, err = a.Apply(ctx, m, adminclient.ChangeOptions{}); adminclient.HasCode(err, wire.Conflict) {
			return false, nil
		}
		return true, err
	})
}

// tokenIndex returns the position of a token, or -1. A leaked token can be given in place of its name.
func tokenIndex(tokens []control.Token, name string) int {
	hash := control.HashToken(name)
	return slices.IndexFunc(tokens, func(t control.Token) bool { return t.Name == name || t.Hash == hash })
}

func freeTokenName(tokens []control.Token) string {
	for n := 1; ; n++ {
		if name := "t" + strconv.Itoa(n); tokenIndex(tokens, name) < 0 {
			return name
		}
	}
}
