//go:build full

package helm_test

import (
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/kube"
)

const shopPassword = "a-password-from-a-secret"

// release is the release weida in one namespace. Each upgrade has testdata/values.yaml and the values in set.
type release struct {
	*kube.Cluster
	namespace string
	chart     string
	set       map[string]string
}

// newRelease creates a restricted namespace with the Secret shop. chart is the archive of packaging/build.
func newRelease(t *testing.T, c *kube.Cluster, namespace, chart string) *release {
	t.Helper()
	r := &release{Cluster: c, namespace: namespace, chart: chart, set: make(map[string]string)}
	r.Kubectl(t, "create", "namespace", namespace)
	r.Kubectl(t, "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	r.kubectl(t, "create secret generic shop --from-literal=password="+shopPassword)
	return r
}

// chartBeside returns the chart that packaging/build has written beside an image.
func chartBeside(t *testing.T, image string) string {
	t.Helper()
	charts, _ := filepath.Glob(filepath.Join(filepath.Dir(image), "weida-*.tgz"))
	if len(charts) != 1 {
		t.Fatalf("packaging/build has written the charts %q", charts)
	}
	return charts[0]
}

// kubectl runs a command whose arguments are separated by spaces.
func (r *release) kubectl(t *testing.T, args string) string {
	t.Helper()
	return r.Kubectl(t, append([]string{"-n", r.namespace}, strings.Fields(args)...)...)
}

// weida runs a command in the admin pod.
func (r *release) weida(t *testing.T, args string) string {
	t.Helper()
	return r.kubectl(t, "exec weida-admin-0 -- weida "+args)
}

func (r *release) tryUpgrade(flags ...string) error {
	args := []string{"-n", r.namespace, "upgrade", "--install", "weida", r.chart, "-f", "testdata/values.yaml"}
	for key, value := range r.set {
		args = append(args, "--set", key+"="+value)
	}
	_, err := r.Try("", "helm", slices.Concat(args, []string{"--timeout", "10m"}, flags)...)
	return err
}

func (r *release) upgrade(t *testing.T, flags ...string) {
	t.Helper()
	must(t, r.tryUpgrade(flags...))
	r.weida(t, "status")
}

func (r *release) tryRollback(revision string) error {
	_, err := r.Try("", "helm", "-n", r.namespace, "rollback", "weida", revision, "--wait")
	return err
}

// refusesVolume reports whether a pod says that its volume is empty.
func (r *release) refusesVolume(pod string) bool {
	log, _ := r.Try("", "kubectl", "-n", r.namespace, "logs", pod, "-c", "init-node") // it may not have started
	return strings.Contains(log, "weida kubernetes replace "+pod)
}

// refused checks that an upgrade fails with a reason, and changes no pod, claim, Secret or StatefulSet.
func (r *release) refused(t *testing.T, reason string, flags ...string) {
	t.Helper()
	state := func() string {
		return fmt.Sprint(r.nodePods(t), r.kept(t),
			r.kubectl(t, "get statefulsets -o jsonpath={.items[*].metadata.generation}"))
	}
	before := state()
	err := r.tryUpgrade(flags...)
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Fatalf("an upgrade with %q gives %v, want %q", flags, err, reason)
	}
	if after := state(); after != before {
		t.Fatalf("the refused upgrade with %q has changed\n%s\nto\n%s", flags, before, after)
	}
}

// kept returns the identities of the claims and the versions of the Secrets, which outlast the release.
func (r *release) kept(t *testing.T) string {
	t.Helper()
	return r.kubectl(t, "get pvc -o jsonpath={.items[*].metadata.uid}") +
		r.kubectl(t, "get secrets -l app.kubernetes.io/part-of=weida -o jsonpath={.items[*].metadata.resourceVersion}")
}

// nodePods returns the uids of the nodes' pods by name.
func (r *release) nodePods(t *testing.T) map[string]string {
	t.Helper()
	uids := make(map[string]string)
	list := r.kubectl(t, "get pods -l app.kubernetes.io/component=node --no-headers -o "+
		"custom-columns=name:metadata.name,uid:metadata.uid")
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		uids[fields[0]] = fields[1]
	}
	return uids
}

// wantReplaced checks which of the earlier pods are gone.
func (r *release) wantReplaced(t *testing.T, before map[string]string, want ...string) {
	t.Helper()
	now := r.nodePods(t)
	got := slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(name string) bool { return now[name] == before[name] })
	if !slices.Equal(got, want) {
		t.Fatalf("the pods %v were replaced, want %v", got, want)
	}
}

func (r *release) secretFile(t *testing.T, secret, key string) string {
	t.Helper()
	encoded := r.kubectl(t, "get secret "+secret+" -o jsonpath={.data."+strings.ReplaceAll(key, ".", `\.`)+"}")
	text, err := base64.StdEncoding.DecodeString(encoded)
	must(t, err)
	return string(text)
}

func (r *release) evict(pod string) error {
	eviction := fmt.Sprintf(`{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":%q}}`, pod)
	_, err := r.Try(eviction, "kubectl", "create", "-f", "-", "--raw",
		"/api/v1/namespaces/"+r.namespace+"/pods/"+pod+"/eviction")
	return err
}

// awaitBudget waits until the disruption budget allows so many evictions.
func (r *release) awaitBudget(t *testing.T, allowed string) {
	t.Helper()
	r.kubectl(t, "wait pdb/weida --timeout 5m --for jsonpath={.status.disruptionsAllowed}="+allowed)
}

// awaitSettled waits until all pods are ready after a disruption, and the cluster is healthy.
func (r *release) awaitSettled(t *testing.T) {
	t.Helper()
	eventually(t, "a healthy cluster with ready pods", func() bool {
		ready := r.kubectl(t, "get pods -l app.kubernetes.io/component=node -o "+
			"jsonpath={.items[*].status.containerStatuses[0].ready}{.items[*].metadata.deletionTimestamp}")
		replicas := r.kubectl(t, "get statefulset weida -o jsonpath={.spec.replicas}")
		_, err := r.Try("", "kubectl", "-n", r.namespace, "exec", "weida-admin-0", "--", "weida", "status")
		return err == nil && strings.Trim(ready, "true ") == "" && fmt.Sprint(len(strings.Fields(ready))) == replicas
	})
	r.awaitBudget(t, "1")
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	const patience = 5 * time.Minute
	for end := time.Now().Add(patience); !holds(); time.Sleep(500 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no %s within %v", what, patience)
		}
	}
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Fatalf("%q is missing in:\n%s", want, got)
	}
}

// runHere runs a program outside the cluster.
func runHere(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// extractProgram copies the program of an image to dir/bin, and returns its path.
func extractProgram(t *testing.T, archive, dir string) string {
	t.Helper()
	runHere(t, "bash", "-ec", `layer=$(tar -xOf "$0" manifest.json | grep -oP '"Layers":\["\K[^"]+')
		tar -xOf "$0" "$layer" | tar -C "$1" -xz --strip-components 1 usr/bin/weida`, archive, dir)
	return filepath.Join(dir, "bin/weida")
}
