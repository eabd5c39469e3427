//go:build system

package rabbitapi

import (
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed/tier"
)

func (s server) logIn(name, password string) error {
	conn, err := amqp091.Dial("amqp://" + url.UserPassword(name, password).String() + "@" + s.amqp + "/")
	if err != nil {
		return err
	}
	return conn.Close()
}

func (s server) whoami(t *testing.T, name, password string) (status int) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.api+"/api/whoami", nil)
	must(t, err)
	req.SetBasicAuth(name, password)
	response, err := s.http.Do(req)
	must(t, err)
	must(t, response.Body.Close())
	return response.StatusCode
}

// TestImportedUsersKeepTheirPasswords lets RabbitMQ hash the passwords, with both of its kinds of hash.
func TestImportedUsersKeepTheirPasswords(t *testing.T) {
	tier.Long(t)
	weida, rabbit := startWeida(t), startRabbitMQ(t)
	control := func(args ...string) []byte {
		out, err := rabbit.node.Control(args...)
		must(t, err)
		return out
	}
	const chosen = " pä:ss/wörd @1"
	add := func(name, password string) {
		control("add_user", name, password)
		control("set_permissions", name, ".*", ".*", ".*")
	}
	add("guest", "guest")
	add("cleared", "former")
	control("clear_password", "cleared")
	control("eval", "application:set_env(rabbit, password_hashing_module, rabbit_password_hashing_sha512).")
	add("shop", chosen)
	dir := t.TempDir()
	definitions, manifests := filepath.Join(dir, "definitions.json"), filepath.Join(dir, "manifests.yaml")
	control("export_definitions", definitions)
	exported, err := os.ReadFile(definitions)
	must(t, err)
	if text := string(exported); !strings.Contains(text, "hashing_sha256") || !strings.Contains(text, "hashing_sha512") {
		t.Fatalf("the export lacks a kind of hash: %s", text)
	}

	for _, want := range []string{"client/shop created", "client/shop unchanged"} {
		imported, err := weida.cluster.Command(t.Context(), "import", "rabbitmq", definitions, "--passwords").Output()
		must(t, err)
		must(t, os.WriteFile(manifests, imported, 0o600))
		out, err := weida.cluster.Command(t.Context(), "apply", "-f", manifests).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("apply: %v, want %q: %s", err, want, out)
		}
	}
	for name, password := range map[string]string{user: rabbit.password, "shop": chosen} {
		must(t, rabbit.logIn(name, password))
		must(t, weida.logIn(name, password))
		if status := weida.whoami(t, name, password); status != http.StatusOK {
			t.Errorf("the management API answers %s with %d", name, status)
		}
	}
	for _, login := range [][2]string{{"shop", "wrong"}, {"guest", "guest"}, {"cleared", "former"}, {"cleared", ""}} {
		err := weida.logIn(login[0], login[1])
		if e, ok := errors.AsType[*amqp091.Error](err); !ok || e.Code != amqp091.AccessRefused {
			t.Errorf("the login %q ends with %v", login, err)
		}
	}
}
