//go:build full

// Package packaging_test checks the packages and the deployment files by using them.
//
// As root, WEIDA_TIER=long go test -tags full ./packaging needs Debian's packages prometheus, systemd-container,
// iproute2 and ca-certificates. It installs nothing outside its own namespaces.
// eval "$(.ci/install system containers)" adds podman, runc, Compose, Testcontainers and Celery.
//
//   - .deb, built with --host-deb, in the long tier. Tested: The commands of Installation on three containers with
//     systemd; bench, verify, SIGHUP, connectors, upgrade, purge, restart, and recovery from one disk. Scripts replace
//     ssh and scp. Not tested: the start at boot; the larger socket buffers.
//   - archives. Tested: Their programs compile. Not tested: No test builds the archives.
//   - .deb, in the long tier. Tested: The commands that bring back a lost cluster, under a Go producer and workers in
//     Celery, Python and JavaScript. An old node returns.
//   - image, in the long tier. Tested: The manual's commands with podman and runc on three hosts: an upgrade from the
//     last release and a kill, under a producer. Two builds give the same bytes. Not tested: arm64; Docker's engine; a
//     registry; rootless podman.
//   - image for development, in the long tier. Tested: Testcontainers for Python and Node, Compose with pika, and
//     Chromium, on podman's socket. Not tested: Docker's engine; Testcontainers for Java and .NET.
//   - container file, in the long tier. Tested: Podman builds both targets, and the results have the images' files and
//     settings. The installed Go takes the place of the image golang. Not tested: the image golang.
//   - Compose file. Tested: Its command, environment and health check without a container. In the long tier, Docker's
//     Compose runs it on podman. Not tested: a build by Compose.
//   - Kubernetes files. Tested: The manual's commands, with a script in place of kubectl. Pods run with their users,
//     Secrets, arguments and probes. DNS names appear late, and a new pod has a new address. The long tier compares
//     their user, arguments and ports with the image, and runs it with the settings of admin.yaml.
//   - Kubernetes files, on a real Kubernetes. Tested: The manual's commands at the restricted pod security level, under
//     Celery: the set-up, a forwarded port, the replacement of each pod, a lost volume, and a fourth node. Not tested:
//     several machines; zones.
//   - Helm chart. Tested: Its templates and schema, and the steps of its jobs against a stand-in for the API server. In
//     the long tier, on a real Kubernetes under Celery: upgrades, rollbacks, evictions, growth, a lost volume, a
//     renewed certificate, a restore, and the move from the static files. Not tested: several machines; zones; Helm 3;
//     Argo CD; cert-manager and the Prometheus operator themselves.
//   - memory limit. Tested: files in the layout of cgroup versions 1 and 2. Not tested: a limit that the kernel
//     enforces.
//   - alert rules, dashboard. Tested: promtool checks and fires each rule, and checks a real scrape, which has every
//     metric. Each panel's query returns data.
package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// needTools skips the test unless the programs are installed.
func needTools(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			t.Skip(err)
		}
	}
}

// build runs packaging/build, and returns the directory with its files.
func build(t *testing.T, args ...string) string {
	t.Helper()
	dist := t.TempDir()
	if out, err := exec.Command("./build", append(args, "--out", dist)...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dist
}

func TestBuildRefusesBadArguments(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	out := filepath.Join(t.TempDir(), "dist")
	for args, want := range map[string]string{
		"--deb":                   "unknown argument --deb",
		"--host-deb --host-image": "exclude each other",
		"--version":               "--version needs a value",
		"--version latest":        "the version latest is not of the form 1.2.3",
	} {
		said, err := exec.Command("./build", append([]string{"--out", out}, strings.Fields(args)...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(said), want) {
			t.Errorf("%s: %v, %q; want an error that says %q", args, err, said, want)
		}
	}
	if _, err := os.Stat(out); err == nil {
		t.Error("a refused build created its output directory")
	}
}

func TestPackage(t *testing.T) {
	tier.Long(t, tier.Root)
	needTools(t, "dpkg", "ip", "nsenter", "setpriv", "systemd-nspawn", "prometheus", "promtool")
	if os.Geteuid() != 0 {
		t.Skip("namespaces need root")
	}
	dist := build(t, "--host-deb")
	t.Run("systemd", func(t *testing.T) {
		t.Parallel()
		testInstalledCluster(t, dist)
	})
	t.Run("StatefulSet", func(t *testing.T) {
		t.Parallel()
		testStatefulSet(t, dist)
	})
	t.Run("Compose", func(t *testing.T) {
		t.Parallel()
		testCompose(t, dist)
	})
}

// testInstalledCluster follows the operations page on three hosts and a workstation.
func testInstalledCluster(t *testing.T, dist string) {
	w, nodes := newNetwork(t)
	bootAll(t, w, nodes)
	w.run(t, "cp "+dist+"/* . && sha256sum --check SHA256SUMS")

	commands := documentedCommands(t, operationsPage, "Install", "Start a cluster")
	if len(commands) > 5 || strings.Contains(strings.Join(commands, "\n"), "sha256:") {
		t.Errorf("want at most five commands and no fingerprint, got\n%s", strings.Join(commands, "\n"))
	}
	for _, command := range commands {
		w.run(t, command)
	}
	w.env = append(w.env, "WEIDA_CONTEXT=cluster/admin/context.yaml")
	w.expect(t, "ssh root@10.0.0.1 'systemd-analyze verify weida.service 2>&1'", "")
	w.expect(t, "ssh root@10.0.0.1 stat -c %U:%G:%a /etc/weida/node.key /var/lib/weida/LOCK",
		"root:weida:640\nweida:weida:600")
	checkDoctor(t, w)
	version := strings.ReplaceAll(w.run(t, "dpkg-query --show --showformat '${Version}' weida"), "~", "-")
	w.expect(t, "weida --version", "weida version "+version)

	p := startPrometheus(t, w)
	w.run(t, "weida create queue orders --replicas 3 --wait")
	w.run(t, "seq 100 | weida pub orders --lines - --want replicated:3:flushed --within 1m")
	if _, err := w.try(t, "weida pub missing hello"); err == nil { // gives weida_refusals_total a series
		t.Error("a queue that does not exist took a message")
	}
	w.run(t, "weida status --wait healthy && weida check can-stop n1")
	p.check(t, version)

	checkProve(t, w)
	checkProcessSurvives(t, w)
	checkConnectors(t, w)
	checkPurgeKeepsData(t, w)
	checkRecovery(t, w)
	// The cluster may still be balancing its leaders, and a change of the leader ends a temporary subscription.
	const read = "weida sub orders --count 100 --settle none >received"
	w.expect(t, "{ "+read+" || "+read+"; } && sort -n received", w.run(t, "seq 100"))
}

// checkDoctor checks that the doctor, run as the service's user, accepts the owners and modes that the package sets.
func checkDoctor(t *testing.T, w *host) {
	t.Helper()
	// Other checks may fail on a busy machine.
	report := w.run(t, "ssh root@10.0.0.1 setpriv --reuid weida --regid weida --clear-groups "+
		"env STATE_DIRECTORY=/var/lib/weida weida doctor --config /etc/weida/node.yaml || test $? = 10")
	for _, check := range []string{"owner", "permissions", "key"} {
		if !regexp.MustCompile(`(?m)^ok +` + check + `  `).MatchString(report) {
			t.Errorf("the doctor's check %q is not ok:\n%s", check, report)
		}
	}
}

// checkProcessSurvives checks that neither SIGHUP nor an upgrade of the package stops a node.
func checkProcessSurvives(t *testing.T, w *host) {
	t.Helper()
	const state = "ssh root@10.0.0.1 systemctl show --property ActiveState,MainPID weida"
	before := w.run(t, state)
	w.run(t, "ssh root@10.0.0.1 'systemctl kill --signal HUP weida && dpkg -i weida_*.deb'")
	eventually(t, func() error {
		_, err := w.try(t, "ssh root@10.0.0.1 journalctl -u weida | grep 'SIGHUP is ignored'")
		return err
	})
	w.expect(t, state, before)
}

// checkPurgeKeepsData stops all nodes, purges and installs the package on one, and starts them one after the other.
func checkPurgeKeepsData(t *testing.T, w *host) {
	t.Helper()
	const files = "ssh root@10.0.0.1 'find /etc/weida /var/lib/weida -type f -exec sha256sum {} +' | sort"
	w.run(t, "ssh root@10.0.0.1 'dpkg --remove weida && ! systemctl is-active weida'")
	before := w.run(t, files)
	w.run(t, "ssh root@10.0.0.1 'dpkg --purge weida && test ! -e /usr/bin/weida'")
	w.expect(t, files, before)
	for _, address := range nodeAddresses[1:] {
		w.run(t, "ssh root@"+address+" 'systemctl stop weida && ! systemctl is-failed weida'")
	}
	w.run(t, "ssh root@10.0.0.1 'dpkg -i weida_*.deb'")
	for _, address := range nodeAddresses {
		w.run(t, "ssh root@"+address+" systemctl start weida")
	}
	w.run(t, "weida status --wait healthy")
}

// checkRecovery destroys two disks and recovers the cluster as root. The service has to start on what root wrote.
func checkRecovery(t *testing.T, w *host) {
	t.Helper()
	w.run(t, "for n in 2 3; do ssh root@10.0.0.$n 'systemctl stop weida && rm -r /var/lib/weida'; done")
	w.run(t, "ssh root@10.0.0.2 '! systemctl start weida && systemctl show weida | grep -x ExecMainStatus=13'")
	w.run(t, "ssh root@10.0.0.1 systemctl stop weida")
	w.run(t, "ssh root@10.0.0.1 weida quorum recover --config /etc/weida/node.yaml --yes")
	w.run(t, "ssh root@10.0.0.1 systemctl start weida")
	w.run(t, "for n in 2 3; do weida node add n$n=10.0.0.$n:7443 --out recovered; done")
	w.run(t, "for n in 2 3; do scp recovered/n$n/* root@10.0.0.$n:/etc/weida/; "+
		"ssh root@10.0.0.$n systemctl start weida; done")
	w.run(t, "weida status --wait healthy --timeout 2m")
}

const (
	operationsPage = "../docs/operations/install.md"
	deploymentPage = "../docs/reference/deployment.md"
)

// pageCommand matches a line of an indented block, or a fenced shell block of one line.
var pageCommand = regexp.MustCompile("(?m)^(?:    |```sh\n)(.+)$")

// documentedCommands returns the commands in sections of a page.
func documentedCommands(t *testing.T, file string, titles ...string) (commands []string) {
	t.Helper()
	page := readFile(t, file)
	for _, title := range titles {
		_, section, _ := strings.Cut(page, "\n## "+title+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		found := pageCommand.FindAllStringSubmatch(section, -1)
		if len(found) == 0 {
			t.Fatalf("%s has no commands in a section %q", file, title)
		}
		for _, m := range found {
			commands = append(commands, m[1])
		}
	}
	return commands
}
