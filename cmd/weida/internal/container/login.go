package container

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fsync"
)

var adminSpec = control.ClientSpec{Role: control.AdminRole}

func checkUser(name string) error {
	if invalid := control.ValidateClient(name, adminSpec); invalid != nil {
		return errors.New("the " + strings.TrimPrefix(invalid.Message, "metadata."))
	}
	return nil
}

// defaultLogin returns the client of RabbitMQ's default user, or nil if the mounted files take its place. As in
// RabbitMQ, definitions that have users leave no guest.
func (s *settings) defaultLogin(defined, manifests []*adminclient.Manifest) *adminclient.Manifest {
	name, stated := cmp.Or(s.user, guest), s.user != "" || s.password != ""
	isLogin := func(m *adminclient.Manifest) bool { return m.Name == name && hasPassword(m) }
	switch {
	case slices.ContainsFunc(slices.Concat(defined, manifests), isLogin):
		if stated {
			s.note("the default password is ignored, because a mounted file has the user %s", name)
		}
		return nil
	case !stated && slices.ContainsFunc(defined, hasPassword):
		s.note("there is no user guest, because the definitions have users")
		return nil
	case s.user != "" && s.password == "":
		s.note("the user %s has the password guest, because RABBITMQ_DEFAULT_PASS is empty or not set", name)
	}
	m := adminclient.NewManifest(control.KindClient, name, adminSpec)
	m.Password = &adminclient.Password{Text: cmp.Or(s.password, guest)}
	return m
}

func hasPassword(m *adminclient.Manifest) bool {
	var spec control.ClientSpec
	if m.Kind != control.KindClient {
		return false
	}
	err := json.Unmarshal(m.Spec, &spec)
	return m.Password != nil || (err == nil && len(spec.Passwords) > 0)
}

// loginFile, in the node's folder, has the name of the default user. It is empty if there is none.
const loginFile = "default-user"

// replaceDefaultUser revokes the password of an earlier start's default user, unless that still has the name. The
// client stays, because its bindings would stop routing without it.
func replaceDefaultUser(ctx context.Context, a *adminclient.Client, dir, name string) error {
	earlier, err := os.ReadFile(filepath.Join(dir, loginFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if string(earlier) == name {
		return nil
	}
	if len(earlier) > 0 {
		if err := revokePassword(ctx, a, string(earlier)); err != nil {
			return err
		}
	}
	return fsync.WriteFileAtomic(fsync.OS(), dir, loginFile, []byte(name))
}

func revokePassword(ctx context.Context, a *adminclient.Client, name string) error {
	stored, err := a.Get(ctx, control.KindClient, name)
	if adminclient.HasCode(err, wire.NoSuchResource) {
		return nil
	}
	if err != nil {
		return err
	}
	spec := adminclient.As[control.Client](stored).Spec
	spec.Passwords = []control.Password{}
	_, err = a.Apply(ctx, adminclient.NewManifest(control.KindClient, name, spec), adminclient.ChangeOptions{})
	return err
}
