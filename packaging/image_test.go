//go:build full

package packaging_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// The release from which the containers are upgraded.
const previousCommit, previousRelease = "e160c9fe", "0.8.0"

// TestImage runs the image of packaging/build with podman.
func TestImage(t *testing.T) {
	tier.Long(t, tier.Root)
	needTools(t, "podman", "runc", "docker-compose", "git", "ip", "nsenter")
	dist := build(t, "--host-image")
	t.Run("cluster", func(t *testing.T) { testContainers(t, dist) })
	t.Run("Containerfile", func(t *testing.T) { testContainerfile(t, dist) })
	t.Run("Compose", func(t *testing.T) { testComposeEngine(t, dist) })
	t.Run("reproducible", func(t *testing.T) {
		first, second := readFile(t, dist+"/SHA256SUMS"), readFile(t, build(t, "--host-image")+"/SHA256SUMS")
		if first != second {
			t.Errorf("two builds differ:\n%s%s", first, second)
		}
	})
}

var (
	hierarchyMount = regexp.MustCompile(`(?m)^\S+ (\S+) (cgroup2?) (\S+)`)
	hierarchyGroup = regexp.MustCompile(`(?m)^\d+:([^:,]*)[^:]*:(.*)$`)
)

// startEngine gives a host a podman of its own. Its containers stay below the test's control groups, and end with it.
func startEngine(t *testing.T, h *host) {
	t.Helper()
	h.run(t, testdata(t, "engine")+" "+t.TempDir())
	for _, mount := range hierarchyMount.FindAllStringSubmatch(readFile(t, "/proc/self/mounts"), -1) {
		for _, own := range hierarchyGroup.FindAllStringSubmatch(readFile(t, "/proc/self/cgroup"), -1) {
			if mount[2] == "cgroup2" && own[1] == "" || slices.Contains(strings.Split(mount[3], ","), own[1]) {
				group := filepath.Join(mount[1], own[2], "weida-test-"+rand.Text())
				must(t, os.Mkdir(group, 0o755))
				t.Cleanup(func() { eventually(t, func() error { return removeGroup(group) }) })
				if own[1] == "cpuset" {
					h.run(t, "cd "+group+" && cat ../cpuset.cpus >cpuset.cpus && cat ../cpuset.mems >cpuset.mems")
				}
				// runc reads the first mount of a hierarchy, so the group takes the place of the whole.
				h.run(t, fmt.Sprintf("d=$(mktemp -d -p /run) && mount --bind %s $d && umount %s && mount --move $d %[2]s",
					group, mount[1]))
			}
		}
	}
	t.Cleanup(func() {
		script := "podman rm --all --force --time 0"
		if t.Failed() {
			script = "podman ps --all --quiet | xargs -r -n 1 podman logs --tail 30; " + script
		}
		out, err := h.command(context.WithoutCancel(t.Context()), "sh", "-c", script).CombinedOutput()
		if t.Failed() || err != nil {
			t.Errorf("the containers: %v\n%s", err, out)
		}
	})
}

// buildPrevious returns a directory with the image of the previous release.
func buildPrevious(t *testing.T) string {
	t.Helper()
	source, dist := t.TempDir(), t.TempDir()
	const script = `git -C .. archive "$1" | tar -x -C "$2" &&
		"$2/packaging/build" --host-image --version "$3" --out "$4"`
	out, err := exec.Command("sh", "-c", script, "sh", previousCommit, source, previousRelease, dist).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dist
}

var imageName = regexp.MustCompile(`localhost/weida:(\S+)`)

// testContainers follows the deployment page on three hosts. It starts the previous release. While a producer
// runs, it upgrades the nodes and kills one.
func testContainers(t *testing.T, dist string) {
	w, nodes := newNetwork(t)
	previous := buildPrevious(t)
	run, upgrade := documentedBlock(t, "podman load"), documentedBlock(t, "podman rm")
	image := imageName.FindStringSubmatch(run)
	startEngine(t, w)
	// The command line comes from the image too.
	w.run(t, "podman load -i "+dist+"/*.oci.tar && podman cp $(podman create "+image[0]+"):/usr/bin/weida /usr/bin")
	w.run(t, "weida init --out cluster n1=10.0.0.1:7443 n2=10.0.0.2:7443 n3=10.0.0.3:7443")
	w.env = append(w.env, "WEIDA_CONTEXT=cluster/admin/context.yaml")
	onNode := func(i int, commands string) string { return strings.ReplaceAll(commands, "n1", fmt.Sprint("n", i+1)) }
	for i, h := range nodes {
		h.run(t, testdata(t, "workstation")+" "+t.TempDir())
		startEngine(t, h)
		h.run(t, onNode(i, "cp -a "+w.dir+"/cluster/n1 "+previous+"/*.oci.tar ."))
		h.run(t, onNode(i, strings.ReplaceAll(run, image[1], previousRelease)))
	}
	const builds = "weida get nodes | awk 'NR > 1 { print $NF }' | xargs"
	const healthy = "weida status --wait healthy --timeout 2m"
	w.run(t, healthy+" && weida create queue orders --replicas 3 --wait && "+healthy)
	w.expect(t, builds, strings.Join([]string{previousRelease, previousRelease, previousRelease}, " "))

	// Each number has a key, and is sent until it is confirmed.
	producer := w.command(t.Context(), "sh", "-c", `n=1; until [ -e stop ]; do
		if weida pub orders $n --idempotency-key $n; then echo $n >>confirmed; n=$((n + 1)); sleep 0.1; fi; done`)
	writeFile(t, filepath.Join(w.dir, "confirmed"), "", 0o600)
	start(t, producer)
	awaitProgress := func() {
		w.run(t, "n=$(($(wc -l <confirmed) + 5)); until grep -qx $n confirmed; do sleep 0.1; done")
	}
	awaitProgress()
	for i, h := range nodes {
		w.run(t, onNode(i, "weida check can-stop n1"))
		h.run(t, "rm *.oci.tar && cp "+dist+"/*.oci.tar . && podman load -i *.oci.tar")
		h.run(t, onNode(i, upgrade+run[strings.Index(run, "podman run"):]))
		w.run(t, "weida status --wait in-sync --timeout 2m")
		awaitProgress()
	}
	version := strings.TrimPrefix(w.run(t, "weida --version"), "weida version ")
	w.expect(t, builds, strings.Join([]string{version, version, version}, " "))
	w.run(t, `until weida status -o json | tr -d ' \n' | grep -E '"current":([0-9]+),"target":\1,'; do sleep 0.1; done`)

	leader := w.run(t, `weida get queue orders -o json | sed -n 's/.*"leader": *"n\([123]\)".*/\1/p' | head -n 1`)
	h := nodes[leader[0]-'1']
	h.expect(t, "stat -c %u /proc/$(podman inspect --format '{{.State.Pid}}' weida)/status", "65532")
	h.run(t, "podman kill weida")
	h.expect(t, "podman wait weida", "137")
	awaitProgress()
	h.run(t, "podman start weida")
	w.run(t, healthy+" && touch stop")
	must(t, producer.Wait())
	confirmed := w.run(t, "cat confirmed")
	w.expect(t, "weida peek orders --count 0 | head -n $(wc -l <confirmed)", confirmed)
	t.Logf("%d messages were confirmed", len(strings.Fields(confirmed)))

	checkKubernetesFiles(t, w, image[0])
	h.run(t, "podman stop weida")
	h.expect(t, "podman wait weida", "0")
}

// checkKubernetesFiles compares the StatefulSet with the image, and runs the image as admin.yaml does. Podman cannot
// play these files: it knows no StatefulSet, and version 4.3 crashes on the Secret.
func checkKubernetesFiles(t *testing.T, w *host, image string) {
	t.Helper()
	pod := readWorkload(t, "kubernetes/weida.yaml").Template.Spec
	user := pod.SecurityContext.RunAsUser + ":" + pod.SecurityContext.RunAsGroup
	w.expect(t, "podman inspect --format '{{.Config.User}} {{.Config.Cmd}} {{len .Config.ExposedPorts}}' "+image,
		fmt.Sprint(user, " ", pod.Containers[0].Args, " ", len(pod.Containers[0].Ports)))
	for _, port := range pod.Containers[0].Ports {
		w.run(t, fmt.Sprintf("podman inspect --format '{{.Config.ExposedPorts}}' %s | grep %d/", image, port.Port))
	}
	admin := readWorkload(t, "kubernetes/admin.yaml").Template.Spec.Containers[0]
	w.run(t, fmt.Sprintf(`cp -R cluster/admin secret && chown -R %s secret
		podman run -d --name admin --network host --read-only --cap-drop all --security-opt no-new-privileges \
			-v "$PWD/secret:%s:ro" -e %s=%s %s %s
		podman exec admin weida status`,
		user, admin.Mounts[0].Path, admin.Env[0].Name, admin.Env[0].Value, image, strings.Join(admin.Args, " ")))
}

// testContainerfile builds the container file, and compares the image with that of packaging/build. No registry is
// reached, so an empty image with this machine's programs takes the place of golang.
func testContainerfile(t *testing.T, dist string) {
	w, _ := newNetwork(t)
	startEngine(t, w)
	root, err := filepath.Abs("..")
	must(t, err)
	must(t, exec.Command("go", "mod", "download").Run()) // the build has no network
	out, err := exec.Command("go", "env", "GOROOT", "GOMODCACHE", "GOCACHE").Output()
	must(t, err)
	dirs := strings.Fields(string(out))
	base := regexp.MustCompile(`FROM (\S+) AS build`).FindStringSubmatch(readFile(t, "Containerfile"))[1]
	w.run(t, fmt.Sprintf(`mkdir -p base/tmp && cp -P /bin /lib /lib64 base && tar -C base -cf base.tar . &&
		podman import --change 'ENV PATH=%s/bin:/usr/bin' --change 'ENV GOMODCACHE=%s' --change 'ENV GOCACHE=%s' \
			--change 'ENV GOPROXY=off' base.tar %s`, dirs[0], dirs[1], dirs[2], base))
	build := fmt.Sprintf(`podman build --pull=never --isolation chroot -v /usr:/usr:ro -v /etc/ssl:/etc/ssl:ro \
		-v %[1]s:%[1]s:ro -v %[2]s:%[2]s -v %[3]s:%[3]s -f %[4]s/packaging/Containerfile`, dirs[0], dirs[1], dirs[2], root)
	w.run(t, build+" -t built "+root)
	w.run(t, build+" --target dev --format docker -t built-dev "+root)
	// The format of `docker load` has the same image.
	loaded := w.run(t, "podman pull --quiet docker-archive:$(echo "+dist+"/*.oci.tar)")
	loadedDev := w.run(t, "podman pull --quiet docker-archive:$(echo "+dist+"/*.dev.tar)")
	describe := func(image string) string {
		return w.run(t, `podman inspect --format '{{with .Config}}{{.User}} {{.Env}} {{.Volumes}} {{.ExposedPorts}} `+
			`{{.Entrypoint}} {{.Cmd}}{{end}} {{json .HealthCheck}}' `+image+`
			cd $(podman image mount `+image+`) && find . -mindepth 1 -printf '%p %M %U:%G\n' | sort
			sha256sum etc/ssl/certs/*; podman run --rm --network none --entrypoint weida `+image+` --version | cut -d + -f 1`)
	}
	for ofFile, ofScript := range map[string]string{"built": loaded, "built-dev": loadedDev} {
		if built, want := describe(ofFile), describe(ofScript); built != want {
			t.Errorf("the container file gives\n%s\nand packaging/build\n%s", built, want)
		}
	}
}

// testComposeEngine runs the deployment page's command with Docker's Compose, on podman's socket.
func testComposeEngine(t *testing.T, dist string) {
	w, _ := newNetwork(t)
	startEngine(t, w)
	compose, err := exec.LookPath("docker-compose")
	must(t, err)
	w.run(t, "podman load -i "+dist+"/*.oci.tar && mkdir packaging")
	writeFile(t, filepath.Join(w.dir, "packaging/compose.yaml"), readFile(t, "compose.yaml"), 0o600)
	start(t, w.command(t.Context(), "podman", "system", "service", "--time", "0", "unix:///run/engine.sock"))
	w.run(t, "until [ -S /run/engine.sock ]; do sleep 0.1; done")
	// Podman leaves the health checks to systemd, which this host lacks.
	start(t, w.command(t.Context(), "sh", "-c", "while sleep 1; do podman healthcheck run packaging-weida-1; done"))
	w.env = append(w.env, "DOCKER_HOST=unix:///run/engine.sock", "HOME="+w.dir)
	command := documentedCommands(t, deploymentPage, "Compose")[0]
	w.run(t, strings.Replace(command, "docker compose", compose, 1))
	// The listener answers the header of the protocol with connection.start.
	w.run(t, `bash -c 'exec 3<>/dev/tcp/127.0.0.1/5672 && printf "AMQP\0\0\11\1" >&3 && head -c 200 <&3' | grep -a weida`)
}
