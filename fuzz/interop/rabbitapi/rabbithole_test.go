//go:build system

package rabbitapi

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/password"
	"weida/fuzz/testbed/tier"
)

// rabbitHoleFocus matches rabbit-hole's tests of the routes that create, read and delete resources.
const rabbitHoleFocus = `HTTP API client ((GET|PUT|POST|DELETE) (/api)?/(exchanges|queues|bindings|users|vhosts|` +
	`permissions|topic-permissions|policies|polices|operator-policies|definitions)|(vhost|user)-limits|definition export)`

// rabbitHoleFailures has the tests that cannot pass, with the reason.
var rabbitHoleFailures = map[string]string{
	"GET /queues with arguments returns decoded response":           noSamples,
	"GET /queues/{vhost} with arguments returns decoded response":   noSamples,
	"GET /vhosts returns decoded response":                          noClusterState,
	"GET /vhosts/{name} when vhost exists returns decoded response": noClusterState,

	"vhost-limits sets the limits":                         "weida cannot limit the connections of a virtual host",
	"user-limits sets the limits":                          "weida cannot limit the channels of a user",
	"definition export returns exported global parameters": "weida has no global parameters",

	"GET /topic-permissions returns decoded response":                                   noKeyLimits,
	"GET /users/{name}/topic-permissions returns decoded response":                      noKeyLimits,
	"PUT /topic-permissions/{vhost}/{user} updates topic permissions":                   noKeyLimits,
	"DELETE /topic-permissions/{vhost}/{user} clears topic permissions":                 noKeyLimits,
	"DELETE /topic-permissions/{vhost}/{user}/{exchange} deletes one topic permissions": noKeyLimits,
}

const (
	noSamples      = "weida keeps no samples of a queue's length"
	noClusterState = "a virtual host of weida runs on no node, so it has no cluster_state"
	noKeyLimits    = "weida cannot limit the routing keys of a user"
)

// rabbitHoleSource returns a temporary copy of the module, whose tests have the addresses of a server.
func rabbitHoleSource(t *testing.T, s server) string {
	cached, err := exec.CommandContext(t.Context(), "go", "-C", "testdata/tools", "list", "-m", "-f", "{{.Dir}}",
		"github.com/michaelklishin/rabbit-hole/v3").Output()
	must(t, err)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(strings.TrimSpace(string(cached)))))
	tests, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	must(t, err)
	addresses := strings.NewReplacer("http://127.0.0.1:15672", s.loopback, "localhost:5672", s.amqp)
	for _, file := range tests {
		text, err := os.ReadFile(file)
		must(t, err)
		must(t, os.WriteFile(file, []byte(addresses.Replace(string(text))), 0o600))
	}
	return dir
}

func TestRabbitHolesOwnTests(t *testing.T) {
	tier.Long(t)
	s := startWeida(t)
	hash, err := password.Hash("guest")
	must(t, err)
	guest := control.ClientSpec{Role: control.AdminRole, Passwords: []control.Password{{Hash: hash}}}
	_, err = s.cluster.Nodes[0].API.Apply(t.Context(), adminclient.NewManifest(control.KindClient, "guest", guest),
		adminclient.ChangeOptions{})
	must(t, err)
	const all = ` {"configure":".*","write":".*","read":".*"}`
	for _, line := range []string{ // what the module's script sets up with rabbitmqctl
		"PUT vhosts/rabbit%2Fhole", "PUT permissions/%2F/guest" + all, "PUT permissions/rabbit%2Fhole/guest" + all,
		`PUT users/policymaker {"tags":"policymaker","password":"policymaker"}`, "PUT permissions/%2F/policymaker" + all,
	} {
		if status, body := s.exchange(t, line); body != nil {
			t.Fatalf("%s: %d %v", line, status, body)
		}
	}
	dir := rabbitHoleSource(t, s)
	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-trimpath", "-count=1", ".", "-ginkgo.seed=1",
		"-ginkgo.focus="+rabbitHoleFocus, "-ginkgo.json-report=report.json")
	cmd.Dir = dir
	out, _ := cmd.CombinedOutput() // the report has the failures
	text, err := os.ReadFile(filepath.Join(dir, "report.json"))
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var report []struct {
		SpecReports []struct {
			ContainerHierarchyTexts []string
			LeafNodeText, State     string
			Failure                 struct {
				Message  string
				Location struct{ LineNumber int }
			}
		}
	}
	must(t, json.Unmarshal(text, &report))
	passed := 0
	for _, spec := range report[0].SpecReports {
		if spec.State == "skipped" || spec.State == "pending" || spec.LeafNodeText == "" {
			continue
		}
		name := strings.Join(append(spec.ContainerHierarchyTexts[1:], spec.LeafNodeText), " ")
		switch reason := rabbitHoleFailures[name]; {
		case spec.State == "passed" && reason != "":
			t.Errorf("%q passes; remove it from the failures", name)
		case spec.State == "passed":
			passed++
		case reason == "":
			t.Errorf("%q fails in line %d: %.400s", name, spec.Failure.Location.LineNumber,
				regexp.MustCompile(`\s+`).ReplaceAllString(spec.Failure.Message, " "))
		}
	}
	if passed == 0 {
		t.Fatalf("no test has passed:\n%s", out)
	}
	t.Logf("%d tests pass", passed)
}
