//go:build system

package pagetest

import (
	"crypto/tls"
	"errors"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/webclient"
)

// workerLifetime is that of the tokens of the client worker in testdata/keycloak/realm.json.in.
const workerLifetime = 12 * time.Second

// ssoScene is a node that trusts the realm main of a Keycloak, and a browser.
type ssoScene struct {
	ssoNode
	keycloak *keycloak
	p        *tab
}

func TestKeycloak(t *testing.T) {
	tier.Long(t)
	k, c := startKeycloak(t), installOne(t)
	k.addRealm("main", c.console)
	k.addRealm("other", c.console)
	c.applyIssuer(&control.IssuerSpec{
		URL: k.realm("main"), Audience: "weida", CA: k.ca, Login: control.IssuerLogin{ClientID: "weida-login"},
		Rules: []control.IssuerRule{
			issuer.Rule("groups", "platform", "ops"), issuer.Rule("email", "bob@example.com", "ops"),
			issuer.Rule("azp", "worker", "shop"), issuer.Rule("azp", "lasting", "shop"), issuer.Rule("azp", "stranger", "shop"),
		},
	})
	s := ssoScene{c, k, c.openTab(k.ca)}
	expiring := k.token("main", "worker")
	s.consoleLogin()
	s.commandLogin()
	s.refusals(expiring) // each login has waited for half a token's life, which together is longer
	s.renewalInJava()
	s.outage()
}

func (s ssoScene) enterPassword(user string) {
	s.p.arrives("#kc-login")
	s.p.fill("#username", user)
	s.p.fill("#password", "secret")
	s.p.follow("#kc-login")
}

func (s ssoScene) consoleLogin() {
	p := s.p
	p.load(s.console)
	p.follow(ssoButton)
	s.enterPassword("ann")
	p.arrives("#queues", "orders")
	p.shows("#user", "ops")
	p.run(`window.first = sessionStorage["weida-token"]`)
	p.await(`![first, undefined].includes(sessionStorage["weida-token"])`)
	p.sends(http.StatusOK, "GET", "v1/clients", "")
	p.follow("#logout")
	p.arrives(ssoButton, "company")
	p.assert(`sessionStorage.length === 0`)
	p.follow(ssoButton)
	s.enterPassword("bob") // the provider asks again, so its session has ended too
	p.arrives("#login-error", "no access")
	s.audited(p, `of issuer company matches no rule`) // bob's address is not verified
	s.keycloak.admin("POST", "/main/logout-all", "")
	s.t.Log("the console has logged in, renewed its token, and logged out")
}

func (s ssoScene) commandLogin() {
	login := &testbed.Process{
		Args:    []string{s.bin, "login", s.console, "--ca", "c/admin/ca.pem", "--context", "ann"},
		WorkDir: s.dir, Log: filepath.Join(s.t.TempDir(), "log"),
	}
	check(s.t, login.Launch())
	s.t.Cleanup(func() { _ = login.Kill() }) // it has usually exited
	var address string
	s.p.until("the command prints an address", func() bool {
		address = regexp.MustCompile(`https://\S+ `).FindString(login.Output(math.MaxInt))
		return address != ""
	})
	s.p.load(strings.TrimSpace(address))
	s.enterPassword("ann")
	s.p.follow(`[name="accept"]`)
	s.p.until("the command exits", func() bool { return !login.Alive() })
	if out := login.Output(2000); login.ExitStatus() != 0 || !strings.Contains(out, "logged in as client ops") {
		s.t.Fatal(out)
	}
	first := s.run("--context", "ann", "login", "--print-token")
	s.p.until("the token is renewed", func() bool {
		time.Sleep(time.Second)
		return s.run("--context", "ann", "login", "--print-token") != first
	})
	s.run("--context", "ann", "create", "queue", "by-ann", "--replicas", "1")
	s.audited(s.p, `who="client ops \(subject \\"[-0-9a-f]{36}\\"\)" .* name=by-ann .*result=done`)
	s.run("--context", "ann", "logout")
	out, err := exec.Command(s.bin, "--context", filepath.Join(s.dir, "ann"), "get", "queues").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "the login has ended") {
		s.t.Errorf("after the logout: %v, %s", err, out)
	}
	s.t.Log("weida login has logged in, renewed its token, and logged out")
}

func (s ssoScene) renewalInJava() {
	source, err := filepath.Abs("testdata/keycloak/RenewingClient.java")
	check(s.t, err)
	authorities := s.write("both.pem", string(s.read("c/admin/ca.pem"))+s.keycloak.ca)
	java := &testbed.Process{
		Args: []string{
			"env", "java", "-cp", os.Getenv("WEIDA_OAUTH_JARS") + "/*", source,
			strings.TrimPrefix(s.address("  listen"), "127.0.0.1:"), s.keycloak.tokenEndpoint("main"), authorities, "end",
		},
		WorkDir: s.dir, ReadyText: "connected", Log: filepath.Join(s.t.TempDir(), "log"),
	}
	check(s.t, java.Start())
	s.t.Cleanup(func() { _ = java.Kill() }) // it has usually exited
	old := s.keycloak.token("main", "lasting")
	time.Sleep(2 * workerLifetime)
	withdraw := s.keycloak.rotate("main")
	time.Sleep(2 * workerLifetime)
	s.wantOnEveryPort("a token of the former key", old, true)
	withdraw()
	time.Sleep(6 * workerLifetime) // longer than a node takes to refresh the keys
	s.wantOnEveryPort("a token of the withdrawn key", old, false)
	s.write("end", "")
	s.p.until("the program exits", func() bool { return !java.Alive() })
	if java.ExitStatus() != 0 {
		s.t.Fatalf("%s\n%s", java.Output(4000), s.nodes[0].Output(2000))
	}
	s.t.Logf("the Java client has kept one connection for ten lifetimes and a rotation; %s", java.Stdout())
}

func (s ssoScene) refusals(expired string) {
	good := s.keycloak.token("main", "lasting")
	s.wantOnEveryPort("a valid token", good, true)
	for why, token := range map[string]string{
		"expired at": expired, "not signed": issuer.Unsigned(good), "signature is wrong": issuer.Altered(good),
		"is for the audience": s.keycloak.token("main", "stranger"), "no Issuer has": s.keycloak.token("other", "lasting"),
	} {
		s.wantOnEveryPort(why, token, false)
		s.audited(s.p, `request="AMQP login" .*`+why)
	}
	if strings.Contains(s.nodes[0].Output(math.MaxInt), "eyJ") {
		s.t.Error("the node's log has a token")
	}
	s.t.Log("every port refuses tokens that are expired, unsigned, altered, or of another audience or issuer")
}

func (s ssoScene) outage() {
	token := s.keycloak.token("main", "lasting")
	s.keycloak.stop()
	check(s.t, s.nodes[0].Stop())
	s.serve()
	s.wantOnEveryPort("a token during an outage", token, true)
	s.t.Log("known keys work after a restart of the node without Keycloak")
}

// wantOnEveryPort checks that each way to show a token accepts it, or that each refuses it as a wrong login.
func (s ssoScene) wantOnEveryPort(what, token string, accepted bool) {
	s.t.Helper()
	secure, err := webclient.Trusting(s.run("client", "ca"))
	check(s.t, err)
	basic := "://any:" + token + "@"
	for _, address := range []string{
		s.console + "/v1/whoami", "https://" + s.address("api") + "/v1/whoami",
		"https" + basic + s.address("https") + "/v1/whoami", "https" + basic + s.address("api") + "/v1/whoami",
		"https" + basic + s.address("https") + "/api/whoami", "http" + basic + s.address("admin") + "/api/whoami",
		"amqp" + basic + s.address("  listen"), "amqps" + basic + s.address("  listen"),
	} {
		if got := s.tryLogin(address, token, secure.Clone()); got != accepted {
			s.t.Errorf("%s at %s: accepted is %v", what, strings.ReplaceAll(address, token, "TOKEN"), got)
		}
	}
}

func (s ssoScene) tryLogin(address, token string, secure *tls.Config) (accepted bool) {
	if strings.HasPrefix(address, "amqp") {
		conn, err := amqp091.DialTLS(address, secure)
		if refusal, ok := errors.AsType[*amqp091.Error](err); ok && refusal.Code == amqp091.AccessRefused {
			return false
		}
		check(s.t, err)
		return conn.Close() == nil
	}
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, address, http.NoBody)
	check(s.t, err)
	if request.URL.User == nil {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
	response, err := web.Do(request)
	check(s.t, err)
	check(s.t, response.Body.Close())
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusUnauthorized {
		s.t.Errorf("%s answers %s", request.URL.Redacted(), response.Status)
	}
	return response.StatusCode == http.StatusOK
}
