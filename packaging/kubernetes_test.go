//go:build full

package packaging_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"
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
		Name   string
		Secret struct {
			Name        string `yaml:"secretName"`
			DefaultMode uint32 `yaml:"defaultMode"`
		}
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
	Args   []string
	Env    []struct{ Name, Value string }
	Mounts []struct {
		Name    string
		Path    string `yaml:"mountPath"`
		SubPath string `yaml:"subPathExpr"`
	} `yaml:"volumeMounts"`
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

// workload is a StatefulSet or a Deployment.
type workload struct {
	UpdateStrategy struct{ Type string } `yaml:"updateStrategy"`
	Template       struct{ Spec podSpec }
}

// readWorkload reads the last document of a file.
func readWorkload(t *testing.T, file string) workload {
	t.Helper()
	documents := strings.Split(readFile(t, file), "\n---\n")
	var resource struct{ Spec workload }
	must(t, yaml.Unmarshal([]byte(documents[len(documents)-1]), &resource))
	return resource.Spec
}

// The controller's own rolling update can take a second node down.
func TestKubernetesDeletesNoPod(t *testing.T) {
	if got := readWorkload(t, "kubernetes/weida.yaml").UpdateStrategy.Type; got != "OnDelete" {
		t.Errorf("the update strategy is %q", got)
	}
}

// podMemory is the memory limit of each pod, in bytes.
const podMemory = 1_000_000_000

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// documentedBlock returns the shell block of the deployment page that has the given text.
func documentedBlock(t *testing.T, text string) string {
	t.Helper()
	for _, m := range shellBlock.FindAllStringSubmatch(readFile(t, deploymentPage), -1) {
		if strings.Contains(m[1], text) {
			return m[1]
		}
	}
	t.Fatalf("the deployment page has no shell block with %q", text)
	return ""
}

// statefulSet runs the pods weida-0, weida-1 and weida-2 in place of the kubelet, each on its host.
type statefulSet struct {
	t         *testing.T
	spec      podSpec
	dir       string // has the directory of each pod, the Secrets, and the file hosts in place of DNS
	hosts     []*host
	addresses []string
	pods      [3]*exec.Cmd
}

func (s *statefulSet) podDir(i int) string { return filepath.Join(s.dir, "weida-"+strconv.Itoa(i)) }

func (s *statefulSet) start(i int) {
	s.pods[i] = podCommand(s.t, s.spec, s.podDir(i), s.hosts[i], s.spec.Containers[0].Args...)
	start(s.t, s.pods[i])
}

func (s *statefulSet) publishNames() {
	var names string
	for i, address := range s.addresses {
		names += fmt.Sprintf("%s weida-%d.weida.default.svc\n", address, i)
	}
	writeFile(s.t, filepath.Join(s.dir, "hosts"), names, 0o644)
}

// replace stops a pod that testdata/bin/kubectl has deleted, and starts its successor at another address.
func (s *statefulSet) replace(i int) {
	must(s.t, s.pods[i].Process.Signal(syscall.SIGTERM))
	must(s.t, s.pods[i].Wait())
	must(s.t, os.Remove(filepath.Join(s.podDir(i), "deleted")))
	s.addresses[i] = fmt.Sprintf("10.0.0.%d", 11+i)
	s.hosts[i].run(s.t, "ip address flush dev eth0 && ip address add "+s.addresses[i]+"/24 dev eth0")
	s.start(i)
	s.publishNames()
}

// update runs the deployment page's commands that replace the pods, and returns those that were deleted.
func (s *statefulSet) update(w *host) (deleted []int) {
	commands, ended := documentedBlock(s.t, "kubectl delete pod"), make(chan error, 1)
	go func() {
		_, err := w.try(s.t, commands)
		ended <- err
	}()
	for {
		select {
		case err := <-ended:
			must(s.t, err)
			return deleted
		case <-time.After(50 * time.Millisecond):
		}
		for i := range s.pods {
			if _, err := os.Stat(filepath.Join(s.podDir(i), "deleted")); err == nil {
				deleted = append(deleted, i)
				s.replace(i)
			}
		}
	}
}

// testStatefulSet follows the deployment page, and runs the pods with the users, volumes, arguments and probes of their
// manifests, without Kubernetes.
func testStatefulSet(t *testing.T, dist string) {
	w, nodes := newNetwork(t)
	s := &statefulSet{
		t: t, spec: readWorkload(t, "kubernetes/weida.yaml").Template.Spec, dir: t.TempDir(), hosts: nodes,
		addresses: slices.Clone(nodeAddresses),
	}
	w.env = []string{"PATH=" + testdata(t, "bin") + ":/usr/sbin:/usr/bin:/sbin:/bin", "PODS=" + s.dir}
	w.run(t, "dpkg-deb --extract "+dist+"/weida_*.deb . && mv usr/bin/weida /usr/bin")
	w.run(t, documentedBlock(t, "weida init"))
	w.run(t, "mkdir credentials && echo secret >credentials/broker-password")
	w.run(t, documentedBlock(t, "weida-credentials"))
	writeFile(t, filepath.Join(s.dir, "hosts"), "", 0o644)
	writeFile(t, filepath.Join(s.dir, "resolv.conf"), "", 0o644)
	admin := startAdminPod(t, w, s.dir)

	// A pod's name enters DNS only after the pod has started.
	for i := range nodes {
		preparePod(t, w, s.spec, s.podDir(i))
		s.start(i)
		awaitProbes(t, w, s.spec.Containers[0], s.addresses[i])
	}
	s.publishNames()
	w.run(t, "kubectl exec deploy/weida-admin -- weida status --wait healthy --timeout 2m")

	// A forwarded port has another address than the node, and the nodes' names do not resolve beside it.
	w.env = append(w.env, "WEIDA_CONTEXT=cluster/admin/context.yaml")
	w.run(t, "sed 's|^admin: .*|admin: https://"+s.addresses[0]+":7443|' $WEIDA_CONTEXT >cluster/admin/forwarded.yaml && "+
		"weida node add weida-3=weida-3.weida.default.svc:7443 --out cluster --dry-run "+
		"--context cluster/admin/forwarded.yaml")

	w.run(t, "mount --bind "+filepath.Join(s.dir, "hosts")+" /etc/hosts")
	w.run(t, "weida create queue orders --replicas 3 --wait")
	w.run(t, "weida pub orders hello --want replicated:3:flushed --within 1m")
	checkCredentialIsRead(t, w, "weida-1")
	w.run(t, "bash -c ': </dev/tcp/"+s.addresses[0]+"/5671'")
	metrics, err := w.get("http://" + s.addresses[0] + ":7444/metrics")
	if want := fmt.Sprintln("\ngo_gc_gomemlimit_bytes", 0.8*podMemory); err != nil || !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %q: %v", want, err)
	}

	// The update deletes no pod while another is down. The second start finds every file with mode 0660.
	must(t, s.pods[2].Process.Kill())
	_ = s.pods[2].Wait() // it was killed
	if deleted := s.update(w); len(deleted) > 0 {
		t.Fatalf("the update deleted the pods %v while another was down", deleted)
	}
	s.start(2)
	w.run(t, "weida status --wait healthy --timeout 2m")
	w.expect(t, "stat -c %a "+filepath.Join(s.podDir(2), "data/node.key"), "660")
	if deleted := s.update(w); !slices.Equal(deleted, []int{0, 1, 2}) {
		t.Fatalf("the update deleted the pods %v", deleted)
	}
	w.expect(t, "weida sub orders --count 1", "hello")
	// The admin's pod has outlasted the time in which no node answered.
	w.expect(t, fmt.Sprintf("grep -c 'State:.*zombie' /proc/%d/status || :", admin.Process.Pid), "0")
}

// startAdminPod starts the pod weida-admin on the workstation, and lets testdata/bin/kubectl run commands like it.
func startAdminPod(t *testing.T, w *host, pods string) *exec.Cmd {
	t.Helper()
	spec, dir := readWorkload(t, "kubernetes/admin.yaml").Template.Spec, filepath.Join(pods, "weida-admin")
	preparePod(t, w, spec, dir)
	once := podCommand(t, spec, dir, w)
	w.env = append(w.env, "ADMIN_POD=env "+strings.Join(append(once.Env, once.Args...), " "))
	pod := podCommand(t, spec, dir, w, spec.Containers[0].Args...)
	start(t, pod)
	return pod
}

// preparePod fills the directory that testdata/pod expects. The Secrets are beside it.
func preparePod(t *testing.T, w *host, spec podSpec, dir string) {
	t.Helper()
	secrets := filepath.Join(filepath.Dir(dir), "secrets")
	for _, mount := range spec.Containers[0].Mounts {
		for _, volume := range spec.Volumes {
			if volume.Name != mount.Name {
				continue
			}
			if secret := volume.Secret; secret.Name != "" {
				mountSecret(t, filepath.Join(secrets, secret.Name), filepath.Join(dir, mount.Path), secret.DefaultMode)
			}
			for _, source := range volume.Projected.Sources {
				for _, item := range source.Secret.Items {
					if item.Path == strings.ReplaceAll(mount.SubPath, "$(POD_NAME)", filepath.Base(dir)) {
						text := readFile(t, filepath.Join(secrets, source.Secret.Name, item.Key))
						writeFile(t, filepath.Join(dir, mount.Path), text, os.FileMode(volume.Projected.DefaultMode))
					}
				}
			}
		}
	}
	must(t, os.MkdirAll(filepath.Join(dir, "data/lost+found"), 0o700))
	writeFile(t, filepath.Join(dir, "memory.max"), strconv.Itoa(podMemory), 0o644)
	w.run(t, "cp /usr/bin/weida "+dir)
}

// mountSecret copies a Secret's files as the kubelet does: each is a link through the link ..data.
func mountSecret(t *testing.T, secret, dir string, mode uint32) {
	t.Helper()
	files, err := os.ReadDir(secret)
	must(t, err)
	for _, f := range files {
		writeFile(t, filepath.Join(dir, "..1", f.Name()), readFile(t, filepath.Join(secret, f.Name())), os.FileMode(mode))
		must(t, os.Symlink("..data/"+f.Name(), filepath.Join(dir, f.Name())))
	}
	must(t, os.Symlink("..1", filepath.Join(dir, "..data")))
}

// podCommand returns a command that runs weida as in a pod, in the network of a host.
func podCommand(t *testing.T, spec podSpec, dir string, h *host, args ...string) *exec.Cmd {
	s := spec.SecurityContext
	cmd := exec.CommandContext(t.Context(), "nsenter", append([]string{
		fmt.Sprintf("--net=/proc/%d/ns/net", h.pid), fmt.Sprintf("--mount=/proc/%d/ns/mnt", os.Getpid()),
		"unshare", "--mount", testdata(t, "pod"), dir, s.RunAsUser, s.RunAsGroup, s.FSGroup,
	}, args...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	for _, e := range spec.Containers[0].Env {
		cmd.Env = append(cmd.Env, e.Name+"="+e.Value)
	}
	return cmd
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
