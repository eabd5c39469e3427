package setup

import (
	"context"
	"fmt"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/passwords"
)

// SetPassword gives a client a password, and reports whether that has changed the client.
func SetPassword(ctx context.Context, a *adminclient.Client, owner string, choice adminclient.Password) (
	changed bool, _ error,
) {
	err := changeClient(ctx, a, owner, func(spec *control.ClientSpec) (err error) {
		before := spec.Passwords
		spec.Passwords, err = passwords.Choose(before, choice)
		changed = !slices.Equal(before, spec.Passwords)
		return err
	})
	return changed, err
}

// RevokePasswords revokes a client's passwords, or all but the latest. It reports whether there was one to revoke.
func RevokePasswords(ctx context.Context, a *adminclient.Client, owner string, keepLatest bool) (
	changed bool, _ error,
) {
	err := changeClient(ctx, a, owner, func(spec *control.ClientSpec) error {
		kept := 0
		if keepLatest {
			kept = 1
		}
		changed = len(spec.Passwords) > kept
		if changed {
			spec.Passwords = spec.Passwords[:kept]
		}
		return nil
	})
	return changed, err
}

// AddKeylessClient creates a client without a key, with a password unless that is "". It reports false if just that
// client exists already.
func AddKeylessClient(ctx context.Context, a *adminclient.Client, name string, spec control.ClientSpec, text string) (
	created bool, _ error,
) {
	if invalid := control.ValidateClient(name, spec); invalid != nil {
		return false, fmt.Errorf("%w; nothing was changed", invalid)
	}
	now, err := readClient(ctx, a, name)
	exists := err == nil
	if !exists && !adminclient.HasCode(err, wire.NoSuchResource) {
		return false, err
	}
	spec.Tokens, spec.Passwords = now.Spec.Tokens, now.Spec.Passwords
	if spec.Limits == nil {
		spec.Limits = now.Spec.Limits
	}
	if text != "" {
		spec.Passwords, err = passwords.Choose(spec.Passwords, adminclient.Password{Text: text, Overlap: true})
		if err != nil {
			return false, err
		}
	}
	switch {
	case !exists:
		ctx = adminclient.WithConsent(ctx) // the user has named the client, even if one of that name was revoked
		_, err = a.Create(ctx, adminclient.NewManifest(control.KindClient, name, spec), adminclient.ChangeOptions{})
		return true, err
	case !spec.Equal(now.Spec):
		return false, exit.Errorf(exit.Refused, "client %s exists with a key, other permissions or another password; "+
			"nothing was changed; use `%s client password set` or `%[2]s apply`", name, wording.Self())
	}
	return false, nil
}
