//go:build system

package pagetest

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/testca"
	"weida/internal/host/webclient"
)

// keycloak is a real Keycloak on loopback, from `.ci/install keycloak`.
type keycloak struct {
	t       *testing.T
	url, ca string
	web     *http.Client
	process *testbed.Process
}

func startKeycloak(t *testing.T) *keycloak {
	home := os.Getenv("WEIDA_KEYCLOAK")
	if home == "" {
		t.Skip(`Keycloak is not installed; run eval "$(.ci/install keycloak)"`)
	}
	company, dir, port := testca.New(t), t.TempDir(), freePort(t)
	pair := company.Server(x509.RSA)
	check(t, os.WriteFile(filepath.Join(dir, "cert.pem"), []byte(pair.Cert+company.Intermediate.Cert), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "key.pem"), []byte(pair.Key), 0o600))
	web, err := webclient.New(company.Root.Cert)
	check(t, err)
	web.Timeout = 5 * time.Minute
	k := &keycloak{t: t, url: fmt.Sprint("https://127.0.0.1:", port), ca: company.Root.Cert, web: web}
	k.process = &testbed.Process{
		Args: []string{
			filepath.Join(home, "bin/kc.sh"), "start", "--optimized", "--cache=local", "--http-host=127.0.0.1",
			fmt.Sprint("--https-port=", port), "--hostname=" + k.url,
			"--https-certificate-file=" + dir + "/cert.pem", "--https-certificate-key-file=" + dir + "/key.pem",
		},
		Env: []string{
			"KC_BOOTSTRAP_ADMIN_USERNAME=admin", "KC_BOOTSTRAP_ADMIN_PASSWORD=secret",
			"JAVA_OPTS_APPEND=-Xmx1g -XX:TieredStopAtLevel=1", "DBUS_SYSTEM_BUS_ADDRESS=unix:path=" + dir + "/no-bus",
		},
		WorkDir: dir, Log: filepath.Join(dir, "log"),
	}
	check(t, k.process.Launch())
	t.Cleanup(k.stop)
	for end := time.Now().Add(10 * time.Minute); !k.isUp(); time.Sleep(time.Second) {
		if !k.process.Alive() || time.Now().After(end) {
			t.Fatalf("Keycloak has not started:\n%s", k.process.Output(4000))
		}
	}
	return k
}

func (k *keycloak) isUp() bool {
	response, err := k.web.Get(k.realm("master"))
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

// stop sends SIGTERM, which the start script passes on. SIGKILL would end only the script.
func (k *keycloak) stop() {
	if !k.process.Alive() {
		return
	}
	err := k.process.StopBy(syscall.SIGTERM) // the exit status is never 0
	if k.isUp() {
		k.t.Fatalf("Keycloak still answers: %v", err)
	}
}

func (k *keycloak) realm(name string) string { return k.url + "/realms/" + name }

func (k *keycloak) tokenEndpoint(realm string) string {
	return k.realm(realm) + "/protocol/openid-connect/token"
}

func (k *keycloak) send(method, address, body string, header http.Header) []byte {
	k.t.Helper()
	request, err := http.NewRequestWithContext(k.t.Context(), method, address, strings.NewReader(body))
	check(k.t, err)
	request.Header = header
	response, err := k.web.Do(request)
	check(k.t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode/100 != 2 {
		k.t.Fatalf("%s %s: %s, %v\n%s\n%s", method, address, response.Status, err, answer, k.process.Output(2000))
	}
	return answer
}

func (k *keycloak) grant(realm string, form url.Values) string {
	k.t.Helper()
	var answer struct {
		Token string `json:"access_token"`
	}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	check(k.t, json.Unmarshal(k.send("POST", k.tokenEndpoint(realm), form.Encode(), header), &answer))
	return answer.Token
}

// token returns one of a program.
func (k *keycloak) token(realm, client string) string {
	k.t.Helper()
	return k.grant(realm, url.Values{
		"grant_type": {"client_credentials"}, "client_id": {client}, "client_secret": {"secret"},
	})
}

// admin calls the admin API, below /admin/realms.
func (k *keycloak) admin(method, path, body string) []byte {
	k.t.Helper()
	token := k.grant("master", url.Values{
		"grant_type": {"password"}, "client_id": {"admin-cli"}, "username": {"admin"}, "password": {"secret"},
	})
	header := http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
	return k.send(method, k.url+"/admin/realms"+path, body, header)
}

func (k *keycloak) addRealm(name, console string) {
	const audience = `{"name": "weida", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
		"config": {"included.custom.audience": "weida", "access.token.claim": "true"}}`
	text, err := os.ReadFile("testdata/keycloak/realm.json.in")
	check(k.t, err)
	k.admin("POST", "", strings.NewReplacer("REALM", name, "CONSOLE", console, "AUDIENCE", audience).Replace(string(text)))
}

// rotate makes a realm sign with a new key. It returns a function that withdraws the former one.
func (k *keycloak) rotate(realm string) (withdraw func()) {
	var former []struct{ ID string }
	path := "/" + realm + "/components"
	check(k.t, json.Unmarshal(k.admin("GET", path+"?name=rsa-generated", ""), &former))
	k.admin("POST", path, `{"name": "next", "providerId": "rsa-generated",
		"providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["200"]}}`)
	return func() { k.admin("DELETE", path+"/"+former[0].ID, "") }
}
