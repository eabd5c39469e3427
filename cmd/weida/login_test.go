package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/tier"
)

// A login serves the commands of the admin API. The others say that they need a key, and the manual lists them.
func TestCommandsOfALogin(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s, provider := newSite(t), issuer.Start(t)
	s.serveThree()
	s.awaitNewestVersion()
	spec, err := json.Marshal(provider.Spec(issuer.Rule("groups", "platform team", "ops")))
	s.check(err)
	manifest := s.write("issuer.yaml", fmt.Sprintf("kind: Issuer\nmetadata: {name: company}\nspec: %s\n", spec))
	s.run(0, "names client ops, which does not exist", "apply -f "+manifest)
	s.run(0, "", "client add ops --role admin --no-key")
	provider.SetPerson(issuer.Claims{"sub": "ann", "groups": "platform team"}, time.Hour)
	const asAnn = " --context ann"
	console := fmt.Sprint("https://127.0.0.1:", s.ports[0]+1000)
	s.until("logged in as client ops", 1, "login --ca c/admin/ca.pem "+console+asAnn)
	s.run(exit.Usage, "choose an issuer with --issuer: company", "login --issuer other --ca c/admin/ca.pem "+console+asAnn)

	s.run(0, `groups="platform team" → client/ops`, "describe issuer company"+asAnn)
	s.run(0, "issuer/company unchanged", "apply -f "+s.write("export.yaml", s.stdout("export"+asAnn))+asAnn)
	for _, command := range []string{
		"create queue orders --replicas 3 --history-bytes 1Mi --wait", "status --wait healthy", "get all",
		"describe queue orders", "pause orders", "resume orders", "quorum describe control",
		"client add web --no-key", "client token add web", "get connections", "login --print-token",
	} {
		s.run(0, "", command+asAnn)
	}
	s.run(0, "NAME     URL", "get issuers"+asAnn)
	page, err := os.ReadFile("../../docs/operations/sso.md")
	s.check(err)
	for name, args := range map[string]string{
		"pub": "orders x", "sub": "orders", "peek": "orders", "read": "orders", "replay": "orders --from first --to orders",
		"purge": "orders --yes", "unsubscribe": "orders x", "backup": "--out b", "get readers": "orders",
		"client add": "shop", "client rotate": "web", "client https": "web", "key show": "",
	} {
		s.run(exit.Usage, "needs a context with a key", name+" "+args+asAnn)
		if !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("the manual does not say that %s needs a key", name)
		}
	}
	s.run(0, "logged out", "logout"+asAnn)
	s.run(exit.Refused, "the login has ended", "get queues"+asAnn)
}
