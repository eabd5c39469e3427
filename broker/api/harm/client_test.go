package harm

import (
	"encoding/base64"
	"fmt"
	"testing"

	"weida/broker/control"
	"weida/broker/control/password"
)

func TestImportedPasswordThatMayBeARevokedOne(t *testing.T) {
	must := func(hash string, err error) control.Password {
		if err != nil {
			t.Fatal(err)
		}
		return control.Password{Hash: hash}
	}
	wrap := func(salt byte) control.Password {
		rabbitHash := base64.StdEncoding.EncodeToString(append([]byte{salt}, make([]byte, 35)...))
		return must(password.Wrap(password.RabbitSHA256, "u", rabbitHash))
	}
	spec := func(p control.Password) string {
		return fmt.Sprintf(`{"passwords":[{"hash":%q,"replaces":%q}]}`, p.Hash, p.Replaces)
	}
	typed, sent := spec(must(password.Hash("one"))), spec(must(password.HashAs(password.RabbitSHA256, "one")))
	plain, otherPlain := spec(must(password.WrapPlain("u", "one"))), spec(must(password.WrapPlain("u", "two")))
	first, second, third := spec(wrap(1)), wrap(2), spec(wrap(3))
	imported := spec(second)
	second.Replaces = fmt.Sprintf("%032d", 0)
	const deleted, cleared, maybe = "", `{"passwords":[]}`, "may be one that was revoked"
	for name, x := range map[string]struct {
		history []string
		next    string
		want    []string
	}{
		"plain after the API":         {[]string{sent, deleted}, plain, []string{maybe}},
		"plain after a rotation":      {[]string{typed, sent}, plain, []string{maybe}},
		"plain after a hash":          {[]string{first, cleared}, plain, []string{maybe}},
		"a hash after a typed one":    {[]string{typed, cleared}, first, []string{maybe}},
		"a hash for a deleted client": {[]string{first, deleted}, third, []string{maybe}},
		"a hash after the API's":      {[]string{first, spec(second)}, third, []string{maybe}},
		"the same plain one":          {[]string{plain, deleted}, plain, []string{"a password was revoked"}},
		"another plain one":           {[]string{plain, deleted}, otherPlain, nil},
		"rotations in RabbitMQ":       {[]string{first, imported}, third, nil},
		"a repeated import":           {[]string{typed, plain}, plain, nil},
		"nothing was revoked":         {[]string{typed}, plain, nil},
		"a typed one":                 {[]string{first, deleted}, typed, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			for _, spec := range x.history {
				c.apply(control.KindClient, "u", spec)
			}
			wantHarms(t, c.judge(c.mutation(control.KindClient, "u", x.next)), x.want...)
		})
	}
}
