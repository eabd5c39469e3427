//go:build full

package helm_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/kube"
	"weida/fuzz/testbed/tier"
)

// TestMoveToChart follows the manual from the static files to the chart, under Celery. It then rehearses a restore in
// another namespace, from a backup on standard output.
func TestMoveToChart(t *testing.T) {
	tier.Long(t, tier.Root)
	t.Parallel()
	archive := buildImage(t)
	c := kube.Start(t)
	c.LoadImage(t, archive, testImage)
	s := installStatic(t, c, archive, testImage, "--https-name", "weida.default.svc")
	token, caFile := s.addClient(t, "shop")
	a := startApps(t, c, "amqps://shop:"+token+"@weida.default.svc:5671/shop", caFile)
	a.progress(t)

	r := &release{Cluster: c, namespace: "default"}
	r.kubectl(t, "create secret generic shop --from-literal=password="+shopPassword)
	r.kubectl(t, "create secret generic weida-credentials --from-literal=other-broker=secret")
	values := readFile(t, "testdata/values.yaml") + manualBlock(t, "nodeService:") + "tls: {names: [weida.default.svc]}\n"
	must(t, os.WriteFile(filepath.Join(s.dir, "values.yaml"), []byte(values), 0o600))
	must(t, os.Symlink(filepath.Dir(archive), filepath.Join(s.dir, "dist")))
	pods := map[string]string{}
	for _, node := range []string{"weida-0", "weida-1", "weida-2"} {
		pods[node] = r.kubectl(t, "get pod "+node+" -o jsonpath={.metadata.uid}")
	}
	t.Run("move", func(t *testing.T) {
		r.watchMajority(t, filepath.Join(s.dir, "bin/weida"))
		s.run(t, manualBlock(t, "--take-ownership"))
	})
	r.wantReplaced(t, pods, "weida-0", "weida-1", "weida-2")
	r.awaitSettled(t)
	a.progress(t)
	a.check(t)
	wantText(t, c.Run(t, "", "curl", "-sS", "--noproxy", "*", "--cacert", caFile, "--oauth2-bearer", token,
		"https://weida-clients.default.svc:8443/v1/whoami"), `"name":"shop"`)

	r.weida(t, "pub orders before-the-backup")
	backup := r.weida(t, "backup --out -")
	copied := newRelease(t, c, "rehearsal", chartBeside(t, archive))
	secrets := r.kubectl(t, "get secret -l app.kubernetes.io/part-of=weida -o yaml")
	c.Run(t, strings.ReplaceAll(secrets, "namespace: default", "namespace: rehearsal"), "kubectl", "create", "-f", "-")
	copied.upgrade(t, "--set", "restore=manual,networkPolicy.enabled=true,monitoring.dashboard=true")
	c.Run(t, backup, "kubectl", "-n", "rehearsal", "exec", "-i", "weida-admin-0", "--", "weida", "restore", "-")
	wantText(t, copied.weida(t, "sub orders --count 1"), "before-the-backup")
	wantText(t, r.weida(t, "sub orders --count 1"), "before-the-backup")
	a.progress(t)
	a.check(t)
}

// manualBlock returns the block of the chart's page that has the given text.
func manualBlock(t *testing.T, text string) string {
	t.Helper()
	page := readFile(t, "../../docs/operations/kubernetes.md")
	for _, match := range regexp.MustCompile("(?s)```[a-z ]+\n(.*?)```").FindAllStringSubmatch(page, -1) {
		if strings.Contains(match[1], text) {
			return match[1]
		}
	}
	t.Fatalf("the page has no block with %q", text)
	return ""
}
