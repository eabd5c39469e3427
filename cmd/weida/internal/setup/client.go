package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
)

// clientSetup registers a key for one client, and writes the client's folder.
type clientSetup struct {
	api    *adminclient.Client
	caller client.ContextFile // the context of the admin who runs the command
	now    control.Client     // as the cluster has it; zero for a client that is to be added
	key    string             // the folder's file with the current key of the client, or ""
	folder clientFolder
	https  httpsFiles
	moved  bool // contextFile has replaced the nodes of another cluster
}

// ClientKey is the result of adding a client or rotating its key.
type ClientKey struct {
	Kind        control.Kind `json:"kind"`
	Name        string       `json:"name"`
	Result      string       `json:"result"` // created, unchanged, configured or rotated
	Fingerprint string       `json:"fingerprint"`
	Key         string       `json:"key"`             // the path of the key
	Context     string       `json:"context"`         // the path of the context file
	LacksAdmin  bool         `json:"-"`               // the client may administer, but its context has no admin address
	HTTPS       string       `json:"https,omitempty"` // the path of https.json
	Warnings    []string     `json:"-"`               // about the folder's files
}

// newClientSetup reads the client and its key, and changes nothing. added is the spec of a client that need not exist.
func newClientSetup(ctx context.Context, cluster remote.Cluster, dir, name string, added *control.ClientSpec) (
	s *clientSetup, err error,
) {
	if invalid := control.ValidateClient(name, *cmp.Or(added, new(control.ClientSpec))); invalid != nil {
		return nil, fmt.Errorf("%w; nothing was changed", invalid)
	}
	s = &clientSetup{folder: clientFolder{dir: dir, client: name}}
	if s.caller, _, err = cluster.Context(); err != nil {
		return nil, err
	}
	if s.api, err = cluster.Admin(); err != nil {
		return nil, err
	}
	s.https.dir = dir
	if s.https.nodes, err = s.api.HTTPS(ctx); err != nil {
		return nil, err
	}
	s.now, err = readClient(ctx, s.api, name)
	if err != nil && (added == nil || !adminclient.HasCode(err, wire.NoSuchResource)) {
		return nil, err
	}
	s.key, err = s.folder.keyWith(s.now.Spec.Fingerprint)
	return s, err
}

// readClient returns a client as the cluster has it.
func readClient(ctx context.Context, a *adminclient.Client, name string) (c control.Client, err error) {
	it, err := a.Get(ctx, control.KindClient, name)
	if err == nil {
		err = json.Unmarshal(it.JSON, &c)
	}
	return c, err
}

// AddClient creates a client, with its key and context file in dir. If the client exists and dir has its key, AddClient
// completes the earlier run.
func AddClient(ctx context.Context, cluster remote.Cluster, dir, name string, spec control.ClientSpec) (
	*ClientKey, error,
) {
	s, err := newClientSetup(ctx, cluster, dir, name, &spec)
	if err != nil {
		return nil, err
	}
	now, key := s.now, s.key
	spec.Fingerprint, spec.Tokens = now.Spec.Fingerprint, now.Spec.Tokens
	spec.Passwords, spec.Limits = now.Spec.Passwords, cmp.Or(spec.Limits, now.Spec.Limits)
	switch exists := now.Metadata.UID != 0; {
	case exists && key == "":
		return nil, exit.Errorf(exit.Refused, "client %s exists, and %s does not have its key; nothing was changed; "+
			"`%s client rotate %[1]s` gives it a new key", name, dir, wording.Self())
	case exists && spec.Limits.OrNone() != now.Spec.Limits.OrNone():
		return nil, exit.Errorf(exit.Refused, "client %s exists with other limits; nothing was changed; "+
			"`%s client limit %[1]s` changes them", name, wording.Self())
	case exists && !spec.Equal(now.Spec):
		return nil, exit.Errorf(exit.Refused, "client %s exists with another role or other permissions; nothing was "+
			"changed; edit the output of `%s get client %[1]s -o yaml` and pass it to `%[2]s apply`", name, wording.Self())
	}
	file, err := s.contextFile(ctx, key != "")
	if err != nil {
		return nil, err
	}
	result := "unchanged"
	if key == "" {
		result, spec.Tokens = "created", s.https.planToken(spec.Tokens, false)
		key, err = s.registerNewKey(ctx, 0, &spec)
	} else {
		err = s.registerToken(ctx, now)
	}
	if err != nil {
		return nil, err
	}
	return s.finish(file, key, spec, result)
}

// AddClientHTTPS writes the files for the https port into the folder of a client that exists. It changes no key.
func AddClientHTTPS(ctx context.Context, cluster remote.Cluster, dir, name string) (*ClientKey, error) {
	s, err := newClientSetup(ctx, cluster, dir, name, nil)
	if err != nil {
		return nil, err
	}
	now, key := s.now, s.key
	file, err := s.contextFile(ctx, key != "")
	if err != nil {
		return nil, err
	}
	if err := s.https.checkAdd(name, now.Spec.Tokens, key != ""); err != nil {
		return nil, err
	}
	if err := s.registerToken(ctx, now); err != nil {
		return nil, err
	}
	done := &ClientKey{Kind: control.KindClient, Name: name, Result: "unchanged", Fingerprint: now.Spec.Fingerprint}
	if s.https.token != "" || s.moved {
		done.Result = "configured"
	}
	if s.moved {
		if err := file.Write(s.folder.contextPath()); err != nil {
			return nil, fmt.Errorf("the context file was not written: %w; run the same command again", err)
		}
	}
	done.HTTPS, done.Warnings, err = s.https.write()
	done.Warnings = append(done.Warnings, s.moveWarnings()...)
	return done, err
}

// registerToken gives a client the token that its folder lacks, if it lacks one.
func (s *clientSetup) registerToken(ctx context.Context, now control.Client) error {
	if now.Spec.Tokens = s.https.planToken(now.Spec.Tokens, false); s.https.token == "" {
		return nil
	}
	m := adminclient.NewManifest(control.KindClient, s.folder.client, now.Spec)
	m.Version = now.Metadata.ResourceVersion
	_, err := s.api.Apply(ctx, m, adminclient.ChangeOptions{})
	return err
}

// RotateClient replaces a client's key, and the token of its folder. It never reuses a key in dir, because that key may
// be the one to shut out.
func RotateClient(ctx context.Context, cluster remote.Cluster, dir, name string) (*ClientKey, error) {
	s, err := newClientSetup(ctx, cluster, dir, name, nil)
	if err != nil {
		return nil, err
	}
	now := s.now
	file, err := s.contextFile(ctx, s.key != "")
	if err != nil {
		return nil, err
	}
	now.Spec.Tokens = s.https.planToken(now.Spec.Tokens, true)
	key, err := s.registerNewKey(ctx, now.Metadata.ResourceVersion, &now.Spec)
	if err != nil {
		return nil, err
	}
	return s.finish(file, key, now.Spec, "rotated")
}

// contextFile returns the context for the client. That is the folder's own file if it has one, which is allowed only if
// the folder has the client's current key. A file that names no member is from the cluster of a backup or an export,
// and gets this cluster's nodes.
func (s *clientSetup) contextFile(ctx context.Context, hasKey bool) (client.ContextFile, error) {
	own, found, err := s.folder.readContext(hasKey)
	if err != nil {
		return own, err
	}
	members, err := s.api.Nodes(ctx)
	if err != nil {
		return own, err
	}
	file := clientContext(s.caller, members)
	if !found {
		return file, nil
	}
	isMember := func(key string) bool {
		return slices.ContainsFunc(file.Nodes, func(member string) bool { return strings.EqualFold(member, key) })
	}
	if slices.ContainsFunc(own.Nodes, isMember) {
		return own, nil
	}
	file.Name, s.moved = own.Name, true
	return file, nil
}

// moveWarnings says that the folder has changed its cluster, if it has.
func (s *clientSetup) moveWarnings() (warnings []string) {
	if !s.moved {
		return nil
	}
	warnings = append(warnings, s.folder.contextPath()+" named another cluster, and now names this one")
	if path := s.https.path(httpsFileName); !s.https.served() && checkAbsent(path) != nil {
		warnings = append(warnings, fmt.Sprintf("%s still names the other cluster, because no node of this one serves "+
			"https; run `%s tls init`, and then `%[2]s client https`", path, wording.Self()))
	}
	return warnings
}

// registerNewKey makes a key, and sends the spec with its fingerprint. It returns the key's name in the folder. version
// is the resource version to expect, or 0 for a new client.
func (s *clientSetup) registerNewKey(ctx context.Context, version uint64, spec *control.ClientSpec) (
	key string, err error,
) {
	if key, spec.Fingerprint, err = s.folder.newKey(); err != nil {
		return "", fmt.Errorf("%w; nothing was changed in the cluster", err)
	}
	m, put := adminclient.NewManifest(control.KindClient, s.folder.client, spec), s.api.Apply
	if m.Version = version; version == 0 {
		put = s.api.Create
		ctx = adminclient.WithConsent(ctx) // its secrets are new, and the user has named it, even if that name was revoked
	}
	_, err = put(ctx, m, adminclient.ChangeOptions{})
	switch {
	case err == nil:
		return key, nil
	case exit.Status(err) == exit.Refused:
		return "", errors.Join(err, s.folder.removeKey(key))
	}
	return "", fmt.Errorf("%w\nthe new key %s was kept, because it may be registered; run the same command again", err,
		s.folder.keyPath(key))
}

// finish writes the context file, and the files for the https port.
func (s *clientSetup) finish(file client.ContextFile, key string, spec control.ClientSpec, result string) (
	*ClientKey, error,
) {
	name, path := s.folder.client, s.folder.contextPath()
	if s.moved && result == "unchanged" {
		result = "configured"
	}
	if file.Name != key || s.moved {
		file.Name = key
		if err := file.Write(path); err != nil {
			return nil, fmt.Errorf("client %s has the key %s now, but its context file was not written: %w; run the same "+
				"command again", name, s.folder.keyPath(key), err)
		}
	}
	https, warnings, err := s.https.write()
	if err != nil {
		return nil, fmt.Errorf("client %s has the key %s now, but %w; run the same command again", name,
			s.folder.keyPath(key), err)
	}
	administers := spec.Role == control.AdminRole || spec.Role == control.ViewerRole ||
		len(spec.Admin)+len(spec.Exchanges.Admin) > 0
	return &ClientKey{
		control.KindClient, name, result, spec.Fingerprint, s.folder.keyPath(key), path,
		administers && file.Admin == "" && len(file.Admins) == 0, https, append(warnings, s.moveWarnings()...),
	}, nil
}
