//go:build full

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

// TestDevImage puts the image for development where RabbitMQ's image stood.
func TestDevImage(t *testing.T) {
	tier.Long(t, tier.Root)
	needTools(t, "podman", "runc", "docker-compose", "ip", "nsenter", "chromium", "curl")
	if os.Getenv("WEIDA_CONTAINERS_PYTHON") == "" {
		t.Skip(`it needs Testcontainers; run eval "$(.ci/install containers)"`)
	}
	dist := build(t, "--host-image")
	for name, test := range map[string]func(*testing.T, *engine){
		"Testcontainers": testTestcontainers, "Compose": testDevCompose, "console": testDevConsole,
		"mounts": testDevMounts, "manual": testDevManual,
	} {
		t.Run(name, func(t *testing.T) { test(t, newEngine(t, dist)) })
	}
}

// engine is a host with podman's socket and the image for development.
type engine struct {
	*host
	image string
}

func newEngine(t *testing.T, dist string) *engine {
	t.Helper()
	w := newHost(t)
	w.run(t, testdata(t, "workstation")+" "+t.TempDir())
	startEngine(t, w)
	e := &engine{w, imageName.FindString(w.run(t, "podman load -i "+dist+"/*.dev.tar"))}
	start(t, w.command(t.Context(), "podman", "system", "service", "--time", "0", "unix:///run/engine.sock"))
	w.run(t, "until [ -S /run/engine.sock ]; do sleep 0.1; done")
	// Podman leaves the health checks to systemd, which this host lacks.
	start(t, w.command(t.Context(), "sh", "-c",
		"while sleep 1; do podman ps --quiet | xargs -r -n 1 podman healthcheck run; done"))
	compose, err := exec.LookPath("docker-compose")
	must(t, err)
	w.env = append(w.env, "DOCKER_HOST=unix:///run/engine.sock", "HOME="+w.dir, "IMAGE="+e.image,
		"PYTHON="+os.Getenv("WEIDA_CONTAINERS_PYTHON"), "NODE="+os.Getenv("WEIDA_CONTAINERS_NODE"),
		"COMPOSE="+compose, "FILES="+testdata(t, "containers"))
	return e
}

// says runs a script whose output has to contain each of the texts.
func (e *engine) says(t *testing.T, script string, texts ...string) {
	t.Helper()
	out := e.run(t, "exec 2>&1\n"+script)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Fatalf("%s printed no %q:\n%s", script, text, out)
		}
	}
}

// pika is the start of a command that uses a broker's URL.
const pika = "$PYTHON $FILES/client.py amqp://"

func testTestcontainers(t *testing.T, e *engine) {
	// The reaper is an image of a registry. The tests may themselves run in a container, which is not the engine's.
	e.env = append(e.env, "TESTCONTAINERS_RYUK_DISABLED=true", "TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1",
		"TESTCONTAINERS_CONNECTION_MODE=docker_host")
	e.expect(t, "$PYTHON $FILES/module.py $IMAGE", "hello\nhello")
	e.expect(t, "$NODE $FILES/module.js $IMAGE", "hello\nhello")
}

func testDevCompose(t *testing.T, e *engine) {
	e.env = append(e.env, "COMPOSE_PROJECT_NAME=shop", "PASSWORD=first")
	e.run(t, "cp $FILES/compose.yaml $FILES/definitions.json . && $COMPOSE up --wait")

	e.run(t, "podman exec shop-plain-1 weida create queue jobs --wait")
	e.run(t, pika+"guest:guest@127.0.0.1 publish '' jobs hello")
	e.expect(t, pika+"guest:guest@127.0.0.1 consume jobs", "hello")
	e.says(t, "podman exec shop-plain-1 weida status", "ealthy")
	e.expect(t, "stat -c %u /proc/$(podman inspect --format '{{.State.Pid}}' shop-plain-1)/status", "999")

	e.says(t, "podman logs shop-configured-1", "the variable RABBITMQ_ERLANG_COOKIE is ignored")
	e.run(t, pika+"shop:shop-secret@127.0.0.1:5673/shop publish events order.paid kept")
	status := func(login string) string {
		return "curl -s -o /dev/null -w '%{http_code}' -H 'Host: rabbit:8080' -u " + login + " 127.0.0.1:8080/api/overview"
	}
	e.expect(t, status("admin:first"), "200")
	e.expect(t, status("guest:guest"), "401")

	// The volume keeps the message, and the new password counts.
	e.run(t, "$COMPOSE stop --timeout 60") // without a time, podman 4.3's socket kills at once
	e.expect(t, "podman wait shop-plain-1 shop-configured-1", "0\n0")
	e.says(t, "podman logs shop-restricted-1", "node stopped")
	e.run(t, "$COMPOSE down && PASSWORD=second $COMPOSE up --wait configured")
	e.expect(t, status("admin:first"), "401")
	e.expect(t, pika+"admin:second@127.0.0.1:5673/shop consume orders", "kept")
}

func testDevMounts(t *testing.T, e *engine) {
	// A folder that an engine has created for a mount belongs to root.
	writeFile(t, filepath.Join(e.dir, "queues.yaml"), "kind: Queue\nmetadata: {name: jobs}\nspec: {replicas: 3}\n", 0o644)
	e.run(t, `mkdir -m 0755 data
		podman run -d --name c -v ./data:/var/lib/rabbitmq -v ./queues.yaml:/etc/weida/queues.yaml:ro $IMAGE
		podman exec c rabbitmqctl await_startup && podman exec c weida pub jobs kept --want stored:flushed
		podman kill c && podman wait c && podman start c && podman exec c rabbitmqctl await_startup`)
	e.expect(t, "podman exec c weida sub jobs --count 1", "kept")
	e.says(t, "! podman exec c rabbitmqctl list_queues", "weida get queues")
	e.says(t, "podman stop c; ! podman run --user 1234 -v ./data:/var/lib/rabbitmq $IMAGE", "the user 1234 cannot use")
	// Many Compose files mount only RabbitMQ's data folder.
	e.says(t, `mkdir data/mnesia/rabbit@old && podman run -d --name d -v ./data/mnesia:/var/lib/rabbitmq/mnesia $IMAGE
		podman exec d rabbitmqctl await_startup && podman exec d weida get queue jobs && podman logs d`,
		"the volume has RabbitMQ's data")

	writeFile(t, filepath.Join(e.dir, "bad.json"), "{\n\"queues\": [{\"name\": 7}]}", 0o644)
	e.says(t, "! podman run -v ./bad.json:/etc/rabbitmq/definitions.json $IMAGE", "definitions.json: [2:21] queues[0]")
	e.says(t, "! podman run $IMAGE rabbitmq-diagnostics -q ping", "the node has not started")
}

// testDevManual runs the Compose file of the manual.
func testDevManual(t *testing.T, e *engine) {
	_, rest, _ := strings.Cut(readFile(t, "../docs/reference/deployment.md"), "```yaml\n")
	file, _, _ := strings.Cut(rest, "```")
	writeFile(t, filepath.Join(e.dir, "compose.yaml"), file, 0o644)
	e.run(t, "$COMPOSE --project-name manual up --wait")
	const curl = "curl -fsS -u guest:guest http://127.0.0.1:15672"
	e.run(t, "$COMPOSE --project-name manual exec -T rabbitmq weida create queue jobs --wait")
	e.run(t, curl+"/v1/queues/jobs/messages -d hello")
	e.says(t, curl+"/api/queues", `"name":"jobs"`)
	e.expect(t, pika+"guest:guest@127.0.0.1 consume jobs", "hello")
}

// Spring Boot takes a Compose service for RabbitMQ by the name of its image, or else by this label.
func TestSpringBootFindsTheDevelopmentImage(t *testing.T) {
	const label = "org.springframework.boot.service-connection"
	for file, want := range map[string]string{
		"Containerfile": `(?s) AS dev\n.*\nLABEL ` + label + `=rabbitmq\n.*\nFROM scratch\n`,
		"build":         `(?s)\nmake_dev_image\(\).*"` + label + `":"rabbitmq"`,
	} {
		if text := readFile(t, file); !regexp.MustCompile(want).MatchString(text) || strings.Count(text, label) != 1 {
			t.Errorf("%s must give the label %s to the image for development, and to no other", file, label)
		}
	}
}
