package manifest

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/passwords"
	"weida/internal/text/input/document"
)

// passwordFields are the fields of a client that only a manifest has. The admin API takes only hashes.
type passwordFields struct {
	PasswordFile    *string `json:"passwordFile"`
	PasswordOverlap bool    `json:"passwordOverlap"`
}

// clientSpecType is the spec of a client in a manifest.
var clientSpecType = reflect.StructOf(slices.Concat(
	reflect.VisibleFields(reflect.TypeFor[control.ClientSpec]()),
	reflect.VisibleFields(reflect.TypeFor[passwordFields]())))

// refusePlainPassword comes before the check of a client's fields, whose errors may repeat a value.
func refusePlainPassword(spec document.Value) error {
	list := spec.Field("passwords")
	isText := func(v document.Value) bool { return v.Kind() != document.Object }
	if slices.Contains(spec.Keys(), "password") || (!list.IsNull() && list.Kind() != document.List) ||
		slices.ContainsFunc(list.Items(), isText) {
		return spec.Errorf("a manifest holds no password, and spec.passwords only a list of hashes; put the password " +
			"into a file, and name that in spec.passwordFile")
	}
	if slices.Contains(spec.Keys(), "passwordFile") && spec.Field("passwordFile").Text() == "" {
		return spec.Errorf("spec.passwordFile has no value; name a file, or leave it out to keep the password")
	}
	return nil
}

// readPasswords moves each client's passwordFile from its spec to its Password. A relative path begins at dir.
func readPasswords(all []*adminclient.Manifest, dir string) error {
	for _, m := range all {
		if m.Kind != control.KindClient {
			continue
		}
		if err := readPassword(m, dir); err != nil {
			return fmt.Errorf("%s: %w", wording.Resource(m.Kind, m.Name), err)
		}
	}
	return nil
}

func readPassword(m *adminclient.Manifest, dir string) error {
	var spec passwordFields
	var fields map[string]json.RawMessage
	err := errors.Join(json.Unmarshal(m.Spec, &spec), json.Unmarshal(m.Spec, &fields))
	if err != nil {
		return err
	}
	switch {
	case spec.PasswordFile == nil && spec.PasswordOverlap:
		return errors.New("spec.passwordOverlap needs spec.passwordFile")
	case spec.PasswordFile != nil && fields["passwords"] != nil:
		return errors.New("spec.passwordFile replaces spec.passwords; leave one of them out")
	case spec.PasswordFile != nil:
		path := *spec.PasswordFile
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		if path == "-" {
			return errors.New("spec.passwordFile names a file; `weida client password set` reads standard input")
		}
		text, err := passwords.Read(path)
		if err != nil {
			return fmt.Errorf("spec.passwordFile: %w", err)
		}
		m.Password = &adminclient.Password{Text: text, Overlap: spec.PasswordOverlap}
	}
	delete(fields, "passwordFile")
	delete(fields, "passwordOverlap")
	m.Spec, err = json.Marshal(fields)
	return err
}
