//go:build full

package helm_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"weida/fuzz/testbed/tier"
)

func render(t *testing.T, flags ...string) (string, error) {
	t.Helper()
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip("helm is not installed; .ci/install helm does that")
	}
	args := append([]string{"template", "weida", "weida", "--namespace", "mq", "--kube-version", "1.30.0"}, flags...)
	out, err := exec.CommandContext(t.Context(), "helm", args...).CombinedOutput()
	return string(out), err
}

func TestChartHasTheVersionOfTheSource(t *testing.T) {
	release := regexp.MustCompile(`const release = "(.*)"`).FindStringSubmatch(readFile(t, "../../cmd/weida/version.go"))
	wantText(t, readFile(t, "weida/Chart.yaml"), fmt.Sprintf("\nversion: %s\nappVersion: %[1]s\n", release[1]))
}

func TestTemplatesRefuseValues(t *testing.T) {
	tier.System(t)
	for set, reason := range map[string]string{
		"replicas=2":                  "two nodes cannot survive",
		"extraVolumeMounts[0].name=a": "has no volume",
		"manifests[0].kind=Queue,manifests[0].metadata.name=q,manifests[0].spec.replicas=5": "more replicas than",

		"replicas=0":                          "/replicas",
		"replicaCount=5":                      "replicaCount",
		"redo=often":                          "/redo",
		"storage.size=20":                     "/storage/size",
		"resources.limits.memory=2GB":         "/resources/limits/memory",
		"tools.resources.limit.memory=1Gi":    "/tools/resources",
		"podLabels.team=a b":                  "/podLabels/team",
		"removeNodes={weida-2}":               "only the last nodes can leave",
		"removeNodes={n4}":                    "not the name of a node",
		"restore=latest":                      "set backup.claim",
		"backup.keep=0":                       "/backup/keep",
		"config.data=/tmp":                    "the chart sets this key",
		"config.amqp.listen=:1":               "the chart sets this key",
		"nodeService.name=weida":              "must differ",
		"tls.names={a},tls.secretName=own":    "has no effect",
		"fullnameOverride=a.b":                "cannot begin",
		"manifests[0].kind=Queue":             "spec",
		"tls.names={https://mq.example.com/}": "/tls/names",
	} {
		if out, err := render(t, "--set", set); err == nil || !strings.Contains(out, reason) {
			t.Errorf("--set %s gives %v, want %q:\n%.500s", set, err, reason, out)
		}
	}
}

// Tools that compare a rendering with the cluster need it to be the same each time.
func TestRenderingIsRepeatable(t *testing.T) {
	tier.System(t)
	flags := []string{"-f", "testdata/values.yaml", "-f", "testdata/all.yaml"}
	first, err := render(t, flags...)
	if err != nil {
		t.Fatalf("%v\n%s", err, first)
	}
	if second, _ := render(t, flags...); second != first {
		t.Error("two renderings differ")
	}
	if strings.Contains(first, "kind: Secret") {
		t.Error("a template has a Secret")
	}
	for _, want := range []string{
		`up{job="mq/weida"} == 0`, "{{ $labels.instance }} does not answer", `replacement: "mq/weida"`, "grafana_dashboard",
		"kind: NetworkPolicy", "kind: CronJob", "port: 5672", `\"passwordFile\":\"shop/password\"`, "release: prometheus",
	} {
		wantText(t, first, want)
	}
}

func TestBackupAlert(t *testing.T) {
	tier.System(t)
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed; .ci/install system does that")
	}
	flags := []string{"--show-only", "templates/monitoring.yaml", "--set", "monitoring.rules=true"}
	if out, err := render(t, flags...); err != nil || strings.Contains(out, "WeidaBackupFailed") {
		t.Errorf("a release without backups gives %v, want no alert for them:\n%s", err, out)
	}
	out, err := render(t, append(flags, "--set", "backup.claim=backups")...)
	must(t, err)
	_, out, _ = strings.Cut(out, "---\n") // Helm logs before it
	var resource struct{ Spec yaml.Node }
	must(t, yaml.Unmarshal([]byte(out), &resource))
	rules, err := yaml.Marshal(&resource.Spec)
	must(t, err)
	tests := writeFile(t, "alerts_test.yaml", readFile(t, "testdata/alerts_test.yaml"))
	must(t, os.WriteFile(filepath.Join(filepath.Dir(tests), "rules.yaml"), rules, 0o600))
	runHere(t, "promtool", "test", "rules", tests)
}

// A change of these values must not restart the nodes.
func TestPodsOfNodesIgnoreOtherValues(t *testing.T) {
	tier.System(t)
	template := func(flags ...string) string {
		out, err := render(t, append(flags, "--show-only", "templates/nodes.yaml")...)
		must(t, err)
		_, rest, _ := strings.Cut(out, "  template:\n")
		wantText(t, rest, "init-node")
		return rest
	}
	changed := template("--set", "replicas=5,removeNodes={weida-5},backup.claim=b,restore=latest,monitoring.rules=true",
		"--set-json", `manifests=[{"kind":"Queue","metadata":{"name":"q"},"spec":{}}]`)
	if changed != template() {
		t.Error("the template of the nodes' pods has changed")
	}
}

// An image of an earlier release refuses the key, so it is absent by default.
func TestRedoReachesTheNodeFiles(t *testing.T) {
	tier.System(t)
	for set, want := range map[string]bool{"redo=true": true, "redo=false": false, "config.redo=true": true} {
		out, err := render(t, "--set", set, "--show-only", "templates/nodes.yaml")
		must(t, err)
		if strings.Contains(out, `redo\":`) != want || strings.Contains(out, `redo\":true`) != want {
			t.Errorf("--set %s gives:\n%s", set, out)
		}
	}
}

func TestSubchartHasNamesOfItsOwn(t *testing.T) {
	tier.System(t)
	if _, err := render(t); err != nil {
		t.Fatal(err)
	}
	parent := filepath.Dir(writeFile(t, "Chart.yaml", `{apiVersion: v2, name: shop, version: 1.0.0,
  dependencies: [{name: weida, version: "*"}, {name: weida, version: "*", alias: events},
    {name: weida, version: "*", alias: myBroker_2}]}`))
	runHere(t, "mkdir", filepath.Join(parent, "charts"))
	runHere(t, "cp", "-RL", "weida", filepath.Join(parent, "charts"))
	names := func(flags ...string) string {
		args := append([]string{"template", "shop", parent, "--kube-version", "1.30.0"}, flags...)
		out, err := exec.CommandContext(t.Context(), "helm", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	const service = "kind: Service\nmetadata:\n  name: "
	out := names()
	wantText(t, out, service+`"shop-weida"`)
	wantText(t, out, service+`"shop-events"`)
	wantText(t, out, service+`"shop-mybroker-2"`)
	wantText(t, out, `\"formerName\":\"shop\"`)
	if strings.Contains(out, "\n  name: \"shop\"") {
		t.Error("an object has the name of the parent's release")
	}
	wantText(t, names("--set", "weida.fullnameOverride=shop"), service+`"shop"`)
}

// OpenShift refuses a pod that names a user or a group outside the range of its namespace.
func TestOpenShiftAssignsTheUser(t *testing.T) {
	tier.System(t)
	const openShift = "--api-versions security.openshift.io/v1"
	for flags, want := range map[string]string{
		"--set openShift=auto":               `{"fsGroup":65532,"runAsGroup":65532,"runAsNonRoot":true,"runAsUser":65532,`,
		openShift + " --set openShift=false": `{"fsGroup":65532,`,
		openShift:                            `{"runAsNonRoot":true,"seccompProfile"`,
		"--set openShift=true":               `{"runAsNonRoot":true,"seccompProfile"`,

		openShift + " --set podSecurityContext.runAsUser=1000": `{"runAsNonRoot":true,"runAsUser":1000,`,
	} {
		out, err := render(t, strings.Fields(flags+" --set backup.claim=backups")...)
		pods := strings.Count(out, "enableServiceLinks")
		if got := strings.Count(out, "securityContext: "+want); err != nil || pods == 0 || got != pods {
			t.Errorf("with %s, %d of %d pods have %s: %v", flags, got, pods, want, err)
		}
	}
}

func TestJobsLearnWhatMayComeLater(t *testing.T) {
	tier.System(t)
	out, err := render(t, "-f", "testdata/values.yaml", "--set", "waitForMounts=true")
	must(t, err)
	wantText(t, out, `\"name\":\"shop\",\"password\":true`)
	wantText(t, out, `\"waitForMounts\":true`)
}
