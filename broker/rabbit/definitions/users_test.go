package definitions

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/control/password"
)

// rabbitHash is RabbitMQ's hash of the password test12.
const rabbitHash = `"password_hash":"kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"`

// mayAll gives the user u every permission in the virtual host shop.
const mayAll = `"permissions":[{"user":"u","vhost":"shop","configure":".*","write":".*","read":".*"}]`

// onlyClient converts the sections of a file that has one user.
func onlyClient(t *testing.T, sections string, o Options) (control.ClientSpec, *Result) {
	t.Helper()
	r := convert(t, "{"+sections+"}", o)
	if len(r.Clients) != 1 {
		t.Fatalf("the clients are %+v, so an apply leaves the earlier one as it is", r.Clients)
	}
	return r.Clients[0].Spec, r
}

// An apply replaces a client's role and permissions. It keeps the passwords unless the manifest has a list of them.
func TestEndedAccessIsWrittenOut(t *testing.T) {
	user := func(fields string) string { return `"users":[{"name":"u",` + rabbitHash + fields + "}]," }
	for name, sections := range map[string]string{
		"no permission":     user("") + `"permissions":[]`,
		"empty permissions": user("") + strings.ReplaceAll(mayAll, ".*", "^$"),
		"no connections":    user(`,"limits":{"max-connections":0}`) + mayAll,
		"no channels":       user(`,"limits":{"max-channels":0}`) + mayAll,
		"limits as pairs":   user(`,"limits":[["max-connections",0]]`) + mayAll,
		"an administrator":  user(`,"tags":"administrator","limits":{"max-connections":0}`) + mayAll,
		"a later entry":     user(`},{"name":"u",`+rabbitHash+`,"limits":{"max-connections":0}`) + mayAll,
		"a closed host":     user("") + mayAll + `,"vhosts":[{"name":"shop","limits":{"max-connections":0}}]`,
		"a host closed by a parameter": user("") + mayAll + `,"parameters":[{"vhost":"shop","component":"vhost-limits",
			"name":"limits","value":{"max-connections":0}}]`,
	} {
		t.Run(name, func(t *testing.T) {
			spec, r := onlyClient(t, sections, Options{Passwords: true, Development: true})
			if !spec.Equal(control.ClientSpec{Passwords: []control.Password{}}) {
				t.Errorf("the client has %+v", spec)
			}
			if text := yamlOf(t, r); !strings.Contains(text, "passwords: []") {
				t.Errorf("the manifest keeps the password:\n%s", text)
			}
			wantNotes(t, r, "client/u: it gets no permission")
		})
	}
}

func TestClearedPasswordIsRevoked(t *testing.T) {
	for _, c := range []struct {
		name, fields       string
		passwords, revoked bool
	}{
		{"u", `,"password_hash":""`, true, true},
		{"u", `,"password_hash":""`, false, true},
		{"guest", `,"password_hash":""`, true, true},
		{"u", "", true, true},
		{"u", "", false, false},
		{"u", "," + rabbitHash, false, false},
	} {
		sections := fmt.Sprintf(`"users":[{"name":"u"%s}],%s`, c.fields, mayAll)
		spec, r := onlyClient(t, strings.ReplaceAll(sections, `"u"`, `"`+c.name+`"`), Options{Passwords: c.passwords})
		if strings.Contains(yamlOf(t, r), "passwords: []") != c.revoked || len(spec.Consume) == 0 {
			t.Errorf("%+v: the client has %+v", c, spec)
		}
	}
}

func TestLimitsOfAVirtualHostNarrowOnlyThatHost(t *testing.T) {
	grant := func(host string) string {
		return fmt.Sprintf(`{"user":"u","vhost":%q,"configure":".*","write":".*","read":".*"}`, host)
	}
	spec, _ := onlyClient(t, `"vhosts":[{"name":"closed","limits":{"max-connections":0}},
		{"name":"fixed","limits":{"max-queues":0}},{"name":"open","limits":{"max-connections":-1}}],
		"queues":[{"vhost":"fixed","name":"jobs"}],
		"permissions":[`+grant("closed")+","+grant("fixed")+","+grant("open")+"]", Options{})
	if got, want := fmt.Sprint(spec.Consume, spec.Admin), "[fixed/* open/*] [fixed/jobs open/*]"; got != want {
		t.Errorf("consume and admin are %s, want %s", got, want)
	}
}

func TestLimitThatIsNoNumberIsRefused(t *testing.T) {
	_, err := Convert([]byte(`{"users":[{"name":"u","limits":{"max-connections":"none"}}]}`), Options{})
	if err == nil || !strings.Contains(err.Error(), "has to be a whole number") {
		t.Errorf("got %v", err)
	}
}

func TestPruneEndsOnlyWhatAnImportHasGiven(t *testing.T) {
	existing := func(name, fingerprint string, kind password.Kind) control.Client {
		spec := control.ClientSpec{Fingerprint: fingerprint, Consume: []string{"*"}}
		if kind != "" {
			spec.Passwords = []control.Password{{Hash: string(kind) + "$1$salt$digest"}}
		}
		return control.Client{Metadata: control.Metadata{Name: name}, Spec: spec}
	}
	r := convert(t, `{"users":[{"name":"u"}],`+mayAll+"}", Options{Prune: true, Existing: []control.Client{
		existing("u", control.ImportFingerprint("u"), ""),
		existing("keyless", control.ImportFingerprint("keyless"), ""),
		existing("sha256", "", password.RabbitSHA256),
		existing("sha512", "", password.RabbitSHA512),
		existing("pbkdf2", "", password.RabbitPBKDF2),
		existing("own", "", password.Chosen),
	}})
	access := make(map[string]bool)
	for _, client := range r.Clients {
		access[client.Name] = hasAccess(client.Spec)
	}
	want := map[string]bool{"u": true, "keyless": false, "sha256": false, "sha512": false, "pbkdf2": false}
	if !maps.Equal(access, want) {
		t.Errorf("the clients of the manifest have the access %v, want %v", access, want)
	}
	wantNotes(t, r, "client/own: it is not in the file, and keeps its access")
}

func TestPruneLeavesADeletedUserNoLogin(t *testing.T) {
	const others = `{"users":[{"name":"other"}]}`
	for _, c := range []struct {
		name, sections string
		o              Options
	}{
		{"u", `"users":[{"name":"u","password":"test12"}],` + mayAll, Options{Passwords: true}},
		{"guest", `"users":[{"name":"u",` + rabbitHash + "}]," + mayAll, Options{Passwords: true}},
		{"locked", `"users":[{"name":"u"}]`, Options{}},
	} {
		spec, _ := onlyClient(t, strings.ReplaceAll(c.sections, `"u"`, `"`+c.name+`"`), c.o)
		spec.Tokens = []control.Token{{Hash: "added later"}}
		existing := []control.Client{{Metadata: control.Metadata{Name: c.name}, Spec: spec}}
		r := convert(t, others, Options{Prune: true, Existing: existing})
		if len(r.Clients) != 2 {
			t.Fatalf("%s keeps its access: %q", c.name, r.Notes)
		}
		left, text := r.Clients[1].Spec, yamlOf(t, r)
		if hasAccess(left) || left.Fingerprint != control.ImportFingerprint(c.name) ||
			!strings.Contains(text, "tokens: []") || !strings.Contains(text, "passwords: []") {
			t.Errorf("%s keeps a login:\n%s", c.name, text)
		}
		wantNotes(t, r, "--prune: it is only for users; a binding that the file lacks goes on routing")
	}
}

func TestPlainPasswordKeepsItsHashUntilItChanges(t *testing.T) {
	hashOf := func(plain string, existing ...control.Client) string {
		sections := fmt.Sprintf(`"users":[{"name":"u","password":%q}],%s`, plain, mayAll)
		spec, _ := onlyClient(t, sections, Options{Passwords: true, Prune: true, Existing: existing})
		return spec.Passwords[0].Hash
	}
	first := hashOf("one")
	if again := hashOf("one"); again != first {
		t.Errorf("a second conversion gives the hash %s after %s", again, first)
	}
	client := control.Client{Metadata: control.Metadata{Name: "u"}}
	client.Spec.Passwords = []control.Password{{Hash: first}}
	if again := hashOf("one", client); again != first {
		t.Errorf("the same password gets the hash %s after %s", again, first)
	}
	if changed := hashOf("two", client); !password.Matches(changed, "two") {
		t.Errorf("a new password gets the hash %s", changed)
	}
}
