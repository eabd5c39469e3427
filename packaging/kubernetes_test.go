package packaging_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// podSpec has the fields of the StatefulSet's pod that decide how the node runs.
type podSpec struct {
	SecurityContext struct {
		RunAsUser  string `yaml:"runAsUser"`
		RunAsGroup string `yaml:"runAsGroup"`
		FSGroup    string `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Containers []container
	Volumes    []struct {
		Projected struct {
			DefaultMode uint32 `yaml:"defaultMode"`
			Sources     []struct {
				Secret struct {
					Name  string
					Items []struct{ Key, Path string }
				}
			}
		}
	}
}

type container struct {
	Args  []string
	Env   []struct{ Name, Value string }
	Ports []struct {
		Name string
		Port int `yaml:"containerPort"`
	}
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

type probe struct {
	Get struct{ Path, Port string } `yaml:"httpGet"`
}

// url returns what the kubelet requests for a probe.
func (c container) url(p probe, address string) string {
	for _, port := range c.Ports {
		if port.Name == p.Get.Port {
			return fmt.Sprintf("http://%s:%d%s", address, port.Port, p.Get.Path)
		}
	}
	return "no port " + p.Get.Port
}

func readPodSpec(t *testing.T) podSpec {
	t.Helper()
	documents := strings.Split(readFile(t, "kubernetes/weida.yaml"), "\n---\n")
	var set struct {
		Spec struct{ Template struct{ Spec podSpec } }
	}
	must(t, yaml.Unmarshal([]byte(documents[len(documents)-1]), &set))
	return set.Spec.Template.Spec
}

// podMemory is the memory limit of each pod, in bytes.
const podMemory = 1_000_000_000

// initCommand matches the command of the deployment page that writes the folders for the Secrets.
var initCommand = regexp.MustCompile(`(?m)^weida init (.*\\\n)*.*$`)

// testStatefulSet runs the nodes with the user, volumes, arguments and probes of the StatefulSet, without Kubernetes.
func testStatefulSet(t *testing.T, dist string) {
	w, nodes := newNetwork(t)
	w.run(t, "dpkg-deb --extract "+dist+"/weida_*.deb . && mv usr/bin/weida /usr/bin")
	w.run(t, initCommand.FindString(readFile(t, "../docs/reference/deployment.md")))
	w.env = append(w.env, "WEIDA_CONTEXT=cluster/admin/context.yaml")
	spec, pods := readPodSpec(t), t.TempDir()
	writeFile(t, filepath.Join(pods, "hosts"), "", 0o644)
	writeFile(t, filepath.Join(pods, "resolv.conf"), "", 0o644)

	// A pod's name enters DNS only after the pod has started.
	var names string
	var stops []func()
	for i, h := range nodes {
		dir := filepath.Join(pods, "weida-"+strconv.Itoa(i))
		preparePod(t, spec, dir, filepath.Join(w.dir, "cluster"))
		w.run(t, "cp /usr/bin/weida "+dir)
		stops = append(stops, startPod(t, spec, dir, h))
		awaitProbes(t, w, spec.Containers[0], nodeAddresses[i])
		names += fmt.Sprintf("%s weida-%d.weida.default.svc\n", nodeAddresses[i], i)
	}
	writeFile(t, filepath.Join(pods, "hosts"), names, 0o644)
	w.run(t, "mount --bind "+filepath.Join(pods, "hosts")+" /etc/hosts")
	w.run(t, "weida status --wait healthy --timeout 2m && weida create queue orders --replicas 3 --wait")
	w.run(t, "weida pub orders hello --want replicated:3:flushed --within 1m")

	metrics, err := w.get("http://" + nodeAddresses[0] + ":7444/metrics")
	if want := fmt.Sprintln("\ngo_gc_gomemlimit_bytes", 0.8*podMemory); err != nil || !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %q: %v", want, err)
	}

	// The second start finds every file with mode 0660.
	stops[0]()
	startPod(t, spec, filepath.Join(pods, "weida-0"), nodes[0])
	awaitProbes(t, w, spec.Containers[0], nodeAddresses[0])
	w.expect(t, "stat -c %a "+filepath.Join(pods, "weida-0/data/node.key"), "660")
	w.run(t, "weida status --wait healthy --timeout 2m")
	w.expect(t, "weida sub orders --count 1", "hello")
}

// preparePod fills the directory that testdata/pod expects. Each folder in cluster is the Secret of its name.
func preparePod(t *testing.T, spec podSpec, dir, cluster string) {
	t.Helper()
	volume := spec.Volumes[0].Projected
	for _, source := range volume.Sources {
		for _, item := range source.Secret.Items {
			if name, ok := strings.CutPrefix(item.Path, filepath.Base(dir)+"/"); ok {
				text := readFile(t, filepath.Join(cluster, source.Secret.Name, item.Key))
				writeFile(t, filepath.Join(dir, "etc/weida", name), text, os.FileMode(volume.DefaultMode))
			}
		}
	}
	must(t, os.MkdirAll(filepath.Join(dir, "data/lost+found"), 0o700))
	writeFile(t, filepath.Join(dir, "memory.max"), strconv.Itoa(podMemory), 0o644)
}

func startPod(t *testing.T, spec podSpec, dir string, h *host) (stop func()) {
	t.Helper()
	s, c := spec.SecurityContext, spec.Containers[0]
	args := []string{"unshare", "--mount", testdata(t, "pod"), dir, s.RunAsUser, s.RunAsGroup, s.FSGroup}
	cmd := h.command(t.Context(), append(args, c.Args...)...)
	for _, e := range c.Env {
		cmd.Env = append(cmd.Env, e.Name+"="+e.Value)
	}
	return start(t, cmd)
}

func awaitProbes(t *testing.T, w *host, c container, address string) {
	t.Helper()
	for _, p := range []probe{c.Startup, c.Liveness, c.Readiness} {
		eventually(t, func() error {
			_, err := w.get(c.url(p, address))
			return err
		})
	}
}
