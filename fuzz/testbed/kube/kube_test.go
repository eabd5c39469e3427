//go:build system

package kube

import (
	"bufio"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

func TestCluster(t *testing.T) {
	tier.Long(t, tier.Root)
	var groups []string
	before := machine(t)
	t.Cleanup(func() { checkMachine(t, before, groups) }) // runs after the cluster has ended
	c := Start(t)
	groups = ownCgroups(t, c)
	c.Kubectl(t, "apply", "-f", "testdata/web.yaml")
	c.Kubectl(t, "rollout", "status", "statefulset/web", "--timeout", "3m")

	const curl = "curl -sS --max-time 5 "
	const inPod, account = "kubectl exec web-0 -- ", "/var/run/secrets/kubernetes.io/serviceaccount"
	for _, step := range []struct{ script, want string }{
		{curl + "web/word", "first"},
		{curl + "web-0.pods.default.svc:8000/word", "first"},
		{inPod + curl + "web.default.svc.cluster.local/word", "first"},
		{"kubectl logs web-0", "GET /word"},
		{"timeout 5 kubectl port-forward web-0 8001:8000 | { read -r _ && " + curl + "127.0.0.1:8001/word; }", "first"},
		{`kubectl patch secret web -p '{"stringData": {"word": "second"}}' && ` + curl + "web/word", "second"},
		{inPod + "sh -c 'echo kept >/data/file && stat -c %u:%g /data/file'", "1000:2000"},
		{"cat " + c.ClaimDir(t, "default", "data-web-0") + "/file", "kept"},
		{inPod + "cat /sys/fs/cgroup/memory/memory.limit_in_bytes", "268435456"},
		{
			inPod + "sh -c '" + curl + "--cacert " + account + `/ca.crt --oauth2-bearer "$(cat ` + account + `/token)" ` +
				"https://kubernetes.default.svc/api/v1/secrets'",
			`User \"system:serviceaccount:default:default\" cannot list`,
		},
		{
			"kubectl label namespace kube-public pod-security.kubernetes.io/enforce=restricted && " +
				"kubectl run root -n kube-public --image localhost/pause:1",
			"violates PodSecurity",
		},
		{"helm list", "REVISION"},
		{"kubectl delete statefulset/web pvc/data-web-0 && kubectl apply -f testdata/web.yaml", "web created"},
		{inPod + "sh -c 'echo files: $(ls -A /data | wc -l)'", "files: 0"},
	} {
		awaitOutput(t, c, step.script, step.want)
	}

	routes := strings.Fields(c.Run(t, "", "sh", "-c", "ip -4 route | cut -d ' ' -f 1,3"))
	if want := []string{"10.96.0.0/16", "pods", "10.244.0.0/16", "pods"}; !slices.Equal(routes, want) {
		t.Errorf("the routes are %v, want %v", routes, want)
	}
}

// A cgroup can be removed only if it has no process, so the comparison of the cgroups also covers the processes.
func TestNothingSurvivesAKill(t *testing.T) {
	tier.Long(t, tier.Root)
	before := machine(t)
	program, c := filepath.Join(t.TempDir(), "up"), &Cluster{dir: t.TempDir()}
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./up").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	up := exec.CommandContext(t.Context(), program, c.dir)
	up.Stderr = t.Output()
	stdout, err := up.StdoutPipe()
	must(t, err)
	must(t, up.Start())
	_, err = bufio.NewReader(stdout).ReadString('\n')
	must(t, err)
	c.Kubectl(t, "run", "pause", "--image", "localhost/pause:1")
	c.Kubectl(t, "wait", "--for", "condition=Ready", "pod/pause", "--timeout", "3m")
	sleep := c.Command("sleep", "1h")
	must(t, sleep.Start())
	awaitOutput(t, c, "cat /proc/[0-9]*/cmdline", "sleep\x001h")

	groups := ownCgroups(t, c)
	must(t, up.Process.Kill())
	_, _ = up.Wait(), sleep.Wait() // both were killed
	for end := time.Now().Add(time.Minute); slices.ContainsFunc(groups, exists) && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	checkMachine(t, before, groups)
}

// awaitOutput repeats a script until its output has the wanted text.
func awaitOutput(t *testing.T, c *Cluster, script, want string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		out, err := c.Command("sh", "-c", script).CombinedOutput()
		if strings.Contains(string(out), want) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s does not print %q: %v\n%s", script, want, err, out)
		}
	}
}

// ownCgroups returns the directories of a cluster's cgroups.
func ownCgroups(t *testing.T, c *Cluster) []string {
	list, err := os.ReadFile(filepath.Join(c.dir, "cgroups"))
	must(t, err)
	groups := regexp.MustCompile(`/sys/\S+`).FindAllString(string(list), -1)
	if len(groups) == 0 {
		t.Fatal("the cluster has no cgroup")
	}
	return groups
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// checkMachine expects that the machine is as before a cluster, and that the cluster's cgroups are gone.
func checkMachine(t *testing.T, before map[string]string, groups []string) {
	t.Helper()
	if after := machine(t); !maps.Equal(before, after) {
		t.Errorf("the machine has changed\nbefore: %q\nafter:  %q", before, after)
	}
	if slices.ContainsFunc(groups, exists) {
		t.Errorf("some of the cgroups %v remain", groups)
	}
}

// machine returns what Kubernetes changes on an ordinary node.
func machine(t *testing.T) map[string]string {
	state := map[string]string{"cgroups": strings.Join(cgroups(t), " ")}
	for _, pattern := range []string{
		"/proc/sys/vm/overcommit_memory", "/proc/sys/vm/panic_on_oom", "/proc/sys/kernel/panic*",
		"/proc/sys/kernel/keys/*", "/proc/sys/kernel/hostname", "/proc/sys/net/netfilter/nf_conntrack_max",
		"/proc/sys/net/ipv4/ip_forward", "/sys/module/nf_conntrack/parameters/hashsize", "/etc/resolv.conf",
		"/etc/kubernetes", "/var/lib/kubelet", "/var/log/pods", "/run/containerd", "/opt/containerd",
	} {
		paths, err := filepath.Glob(pattern)
		must(t, err)
		for _, path := range paths {
			text, _ := os.ReadFile(path) // for a directory, only its existence counts
			state[path] = string(text)
		}
	}
	return state
}

// cgroups returns the cgroups at the roots of the hierarchies and below this process's cgroups. It leaves out
// those that tests create for themselves, because other tests may be running.
func cgroups(t *testing.T) (dirs []string) {
	own, err := os.ReadFile("/proc/self/cgroup")
	must(t, err)
	for line := range strings.FieldsSeq(string(own)) {
		fields := strings.SplitN(line, ":", 3)
		root := filepath.Join("/sys/fs/cgroup", strings.TrimPrefix(fields[1], "name="))
		for _, parent := range []string{root, filepath.Join(root, fields[2])} {
			entries, _ := os.ReadDir(parent) // the hierarchy may not be mounted
			for _, entry := range entries {
				if entry.IsDir() && !strings.HasPrefix(entry.Name(), "weida-") {
					dirs = append(dirs, filepath.Join(parent, entry.Name()))
				}
			}
		}
	}
	return dirs
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
