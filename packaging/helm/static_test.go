//go:build full

package helm_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/kube"
	"weida/fuzz/testbed/tier"
)

// The image of buildImage has these names in a cluster. Changing from one to the other is an upgrade.
const testImage, nextImage = "localhost/weida:test", "localhost/weida:next"

// TestStaticFiles follows the deployment page with the files in packaging/kubernetes, under Celery.
func TestStaticFiles(t *testing.T) {
	tier.Long(t, tier.Root)
	t.Parallel()
	archive := buildImage(t)
	c := kube.Start(t)
	c.LoadImage(t, archive, testImage, nextImage)
	c.Kubectl(t, "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
	s := installStatic(t, c, archive, testImage, "--https-name", "weida.default.svc")
	token, caFile := s.addClient(t, "shop")
	a := startApps(t, c, "amqps://shop:"+token+"@weida.default.svc:5671/shop", caFile)
	a.progress(t)

	// A backlog outlasts the replacement of every pod.
	a.worker.pause(t)
	s.run(t, "sed -i 's|"+testImage+"|"+nextImage+"|' packaging/kubernetes/* && kubectl apply -f packaging/kubernetes")
	s.run(t, "kubectl rollout status deploy/weida-admin --timeout 5m")
	s.checkImages(t, testImage, testImage, testImage)
	s.run(t, documentedBlock(t, "kubectl delete pod $n"))
	s.checkImages(t, nextImage, nextImage, nextImage)
	a.producer.pause(t)
	a.worker.resume(t)
	a.check(t)
	a.producer.resume(t)
	a.progress(t)

	// This time, the worker loses its node too.
	s.run(t, documentedBlock(t, "kubectl delete pod $n"))
	a.progress(t)

	s.replaceVolume(t)
	a.progress(t)
	s.addNode(t)
	s.checkImages(t, nextImage, nextImage, nextImage, nextImage)
	s.run(t, `openssl s_client -connect weida-3.weida:5671 -CAfile "$1" -verify_hostname weida.default.svc \
		-verify_return_error`, caFile)
	a.progress(t)
	a.check(t)
}

// buildImage returns the path of an OCI archive of this source.
func buildImage(t *testing.T) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "../build", "--host-image", "--out", t.TempDir()).CombinedOutput()
	archive := regexp.MustCompile(`(?m)^/.*\.oci\.tar$`).Find(out)
	if err != nil || archive == nil {
		t.Fatalf("packaging/build: %v\n%s", err, out)
	}
	return string(archive)
}

// staticInstall is a weida cluster of the files in packaging/kubernetes, in the namespace default.
type staticInstall struct {
	kube *kube.Cluster
	dir  string // the operator's directory, with the folders cluster and packaging/kubernetes, and bin/weida
}

// installStatic runs the commands of the deployment page, and waits until the cluster is healthy. The command line
// comes from the archive. The pods run the image, which the caller has loaded. `weida init` also gets initFlags.
func installStatic(t *testing.T, c *kube.Cluster, archive, image string, initFlags ...string) *staticInstall {
	t.Helper()
	s := &staticInstall{kube: c, dir: t.TempDir()}
	extractProgram(t, archive, s.dir)

	files := filepath.Join(s.dir, "packaging/kubernetes")
	must(t, os.CopyFS(files, os.DirFS("../kubernetes")))
	replaceInFile(t, files+"/admin.yaml", `localhost/weida:\S+`, image)
	replaceInFile(t, files+"/weida.yaml", `localhost/weida:\S+`, image)
	replaceInFile(t, files+"/weida.yaml", `(?m)^      affinity:\n(        .*\n)+`, "")
	replaceInFile(t, files+"/weida.yaml", `requests: \{cpu: .*`, "requests: {cpu: 100m, memory: 256Mi}")

	commands := documentedBlock(t, "kubectl apply -f packaging/kubernetes")
	s.run(t, strings.Replace(commands, "weida init", `weida init "$@"`, 1), initFlags...)
	s.run(t, "kubectl rollout status deploy/weida-admin --timeout 5m")
	s.awaitHealthy(t)
	return s
}

// run runs a script in the operator's directory, and returns its output. The first failed command fails the test.
func (s *staticInstall) run(t *testing.T, script string, args ...string) string {
	t.Helper()
	script = `cd "$0"; PATH=$PWD/bin:$PATH` + "\n" + script
	return s.kube.Run(t, "", "bash", append([]string{"-ec", script, s.dir}, args...)...)
}

func (s *staticInstall) awaitHealthy(t *testing.T) {
	t.Helper()
	s.run(t, `kubectl exec deploy/weida-admin -- weida status --wait healthy --timeout 5m
		kubectl wait --for condition=Ready pod -l app.kubernetes.io/name=weida --timeout 5m`)
}

// runForwarded runs a script whose command line reaches weida-0 through a forwarded port.
func (s *staticInstall) runForwarded(t *testing.T, script string) {
	t.Helper()
	s.run(t, `exec 3< <(exec kubectl port-forward weida-0 7443 2>&1)
		trap "kill $!" EXIT
		read -r _ <&3
		export WEIDA_CONTEXT=cluster/admin/forwarded.yaml
		sed 's|^admin: .*|admin: https://127.0.0.1:7443|' cluster/admin/context.yaml >$WEIDA_CONTEXT
		`+script)
}

// addClient adds a client that may do everything in the virtual host of its name.
func (s *staticInstall) addClient(t *testing.T, name string) (token, caFile string) {
	t.Helper()
	s.runForwarded(t, "weida client add "+name+" --{publish,consume,admin}{,-exchange}='"+name+"/*'")
	return strings.TrimSpace(readFile(t, filepath.Join(s.dir, name, "token"))), filepath.Join(s.dir, name, "ca.pem")
}

// replaceVolume deletes the volume of weida-2 and replaces the node. The other pods must keep their files.
func (s *staticInstall) replaceVolume(t *testing.T) {
	t.Helper()
	s.run(t, "kubectl delete pvc data-weida-2 --wait=false && kubectl delete pod weida-2")
	s.runForwarded(t, "weida node replace weida-2 --out replacement")
	s.run(t, `echo 'connectors: {dir: /var/lib/weida-connectors}' >>replacement/weida-2/node.yaml
		kubectl create secret generic weida-2 --from-file=replacement/weida-2 --dry-run=client -o yaml |
			kubectl replace -f -
		kubectl delete pod weida-2`)
	s.awaitHealthy(t)
	// The kubelet has updated the volume of weida-0 when that has the new key.
	uid := s.kube.Kubectl(t, "get", "pod", "weida-0", "-o", "jsonpath={.metadata.uid}")
	s.run(t, `timeout 120 sh -c 'until cmp -s "$0" replacement/weida-2/node.key; do sleep 1; done' "$1"
		kubectl exec weida-0 -- weida key show /etc/weida/node.key`,
		"/var/lib/kubelet/pods/"+uid+"/volumes/kubernetes.io~projected/config/weida-2/node.key")
}

// addNode adds weida-3.
func (s *staticInstall) addNode(t *testing.T) {
	t.Helper()
	s.runForwarded(t, "weida node add weida-3=weida-3.weida.default.svc:7443 --out cluster "+
		"--https-name weida.default.svc")
	file := filepath.Join(s.dir, "packaging/kubernetes/weida.yaml")
	replaceInFile(t, file, "replicas: 3", "replicas: 4")
	replaceInFile(t, file, `(?m)^( +)- secret: \{name: weida-2,.*\n`, "${0}${1}- secret: {name: weida-3, items: ["+
		"{key: node.yaml, path: weida-3/node.yaml}, {key: node.key, path: weida-3/node.key}, "+
		"{key: node.crt, path: weida-3/node.crt}, {key: issuer.pem, path: weida-3/issuer.pem}]}\n")
	s.run(t, `echo 'connectors: {dir: /var/lib/weida-connectors}' >>cluster/weida-3/node.yaml
		kubectl create secret generic weida-3 --from-file=cluster/weida-3
		kubectl apply -f packaging/kubernetes
		kubectl wait --for create pod/weida-3`)
	s.awaitHealthy(t)
	s.run(t, "kubectl exec deploy/weida-admin -- weida get node weida-3")
}

// checkImages compares the images of the nodes' pods.
func (s *staticInstall) checkImages(t *testing.T, want ...string) {
	t.Helper()
	got := s.kube.Kubectl(t, "get", "pods", "-l", "app.kubernetes.io/name=weida",
		"-o", "jsonpath={.items[*].spec.containers[0].image}")
	if got != strings.Join(want, " ") {
		t.Fatalf("the pods have the images %s, want %v", got, want)
	}
}

// documentedBlock returns the shell block of the deployment page that has the given text.
func documentedBlock(t *testing.T, text string) string {
	t.Helper()
	page := readFile(t, "../../docs/reference/deployment.md")
	for _, match := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(page, -1) {
		if strings.Contains(match[1], text) {
			return match[1]
		}
	}
	t.Fatalf("the deployment page has no shell block with %q", text)
	return ""
}

// replaceInFile replaces each match of a pattern, and fails the test if there is none.
func replaceInFile(t *testing.T, path, pattern, replacement string) {
	t.Helper()
	text, expression := readFile(t, path), regexp.MustCompile(pattern)
	if !expression.MatchString(text) {
		t.Fatalf("%s has no match of %s", path, pattern)
	}
	must(t, os.WriteFile(path, []byte(expression.ReplaceAllString(text, replacement)), 0o600))
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
