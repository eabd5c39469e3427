//go:build full

package packaging_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

const recoveryPage = "../docs/operations/recovery.md"

// TestLostClusterComesBack kills all nodes and deletes their disks under running applications, and then follows the
// recovery page. No application is restarted or gets a new file.
func TestLostClusterComesBack(t *testing.T) {
	tier.Long(t, tier.Root)
	needTools(t, "dpkg", "ip", "nsenter", "systemd-nspawn", "curl", "node", "python3")
	celery := os.Getenv("WEIDA_AMQP_PYTHON")
	if celery == "" {
		t.Skip("Celery is not installed; .ci/install containers sets WEIDA_AMQP_PYTHON")
	}
	w, nodes := newNetwork(t)
	bootAll(t, w, nodes)
	w.run(t, "cp "+build(t, "--host-deb")+"/* .")
	for _, command := range documentedCommands(t, operationsPage, "Install", "Start a cluster") {
		w.run(t, strings.Replace(command, "weida init", "weida init --amqp", 1))
	}
	w.env = append(w.env, "WEIDA_CONTEXT=cluster/admin/context.yaml")
	w.run(t, `for q in numbers python node; do weida create queue $q --replicas 3 --wait; done
		weida create exchange events --type fanout && weida bind events numbers
		weida client add shop --publish '*' --consume '*' --admin '*' \
			--publish-exchange '*' --consume-exchange '*' --admin-exchange '*'`)
	apps := startApplications(t, w, celery)
	apps.send("before")
	apps.awaitLine("producer", "10")
	w.run(t, "weida backup --out cluster.backup")

	// No node answers after the first kill. Celery would otherwise begin its start on the last one, and it logs no
	// refusal of the connections that it opens then.
	w.run(t, "for n in 1 2 3; do ssh root@10.0.0.$n systemctl kill --signal STOP weida; done")
	for _, address := range nodeAddresses {
		w.run(t, "ssh root@"+address+" 'systemctl kill --signal KILL weida; systemctl stop weida'")
	}
	w.run(t, "ssh root@10.0.0.3 'mkdir old && cp -a /etc/weida/* old && cp -a /var/lib/weida old/data'")
	w.run(t, "for n in 1 2 3; do ssh root@10.0.0.$n rm -r /var/lib/weida; done")
	confirmedByOld := len(apps.lines("producer"))

	commands := documentedCommands(t, recoveryPage, "Bring back a lost cluster")
	restore := len(commands) - 1
	for _, command := range commands[:restore] {
		w.run(t, command)
	}
	w.expect(t, apps.curl("early"), "503")
	apps.awaitText("celery", "being restored")
	if got := len(apps.lines("producer")); got != confirmedByOld {
		t.Errorf("%d messages were confirmed before the restore", got-confirmedByOld)
	}
	t.Log(w.run(t, commands[restore]))

	apps.send("after")
	apps.awaitLine("producer", strconv.Itoa(confirmedByOld+20))
	w.expect(t, apps.curl("late"), "200")

	// A node of the old cluster returns at its address.
	w.run(t, "ssh root@10.0.0.3 'systemctl stop weida; weida serve --config old/node.yaml || test $? = 13'")
	w.run(t, "ssh root@10.0.0.3 systemctl start weida && weida status --wait healthy")
	apps.send("later")

	confirmed := apps.lines("producer")
	stored := strings.Fields(w.run(t, "weida peek numbers --count 0"))
	for _, n := range slices.Concat(confirmed[:10], confirmed[confirmedByOld:]) {
		if !slices.Contains(stored, n) {
			t.Errorf("the message %s was confirmed before the backup or after the restore, and is missing", n)
		}
	}
	t.Logf("the old cluster confirmed %d messages, and the new one %d", confirmedByOld, len(confirmed)-confirmedByOld)
}

// applications are programs on the workstation that use the folder "shop". Each writes to a file of its name.
type applications struct {
	t      *testing.T
	w      *host
	celery string // begins a command of Celery's Python
}

func startApplications(t *testing.T, w *host, celeryPython string) *applications {
	t.Helper()
	root, err := filepath.Abs("..")
	must(t, err)
	out, err := exec.Command("go", "build", "-o", w.dir, "./testdata/applications/producer").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	python, err := exec.LookPath("python3")
	must(t, err)
	node, err := exec.LookPath("node")
	must(t, err)
	var urls []string
	for _, address := range nodeAddresses {
		urls = append(urls, "amqp://shop:"+w.run(t, "cat shop/token")+"@"+address+":5671/")
	}
	a := &applications{t, w, "env AMQP_URLS='" + strings.Join(urls, ";") + "' " + celeryPython}
	w.run(t, fmt.Sprintf(`cp %s . && mkdir node_modules && ln -s %s/clients/js node_modules/weida
		sed s/demo/python/ %[2]s/examples/python/worker.py >worker.py
		sed s/demo/node/ %[2]s/examples/node/worker.mjs >worker.mjs`, testdata(t, "applications/tasks.py"), root))
	for name, command := range map[string]string{
		"producer": "env WEIDA_CONTEXT=shop/context.yaml ./producer 2>producer.errors",
		"celery":   a.celery + " -m celery -A tasks worker --pool solo 2>&1",
		"python":   "env PYTHONPATH=" + root + "/clients/python/src " + python + " -B worker.py shop 2>&1",
		"node":     node + " worker.mjs shop 2>&1",
	} {
		writeFile(t, filepath.Join(w.dir, name+".out"), "", 0o600)
		cmd := w.command(t.Context(), "sh", "-c", "exec >>"+name+".out && exec "+command)
		start(t, cmd)
		t.Cleanup(func() {
			if lines := a.lines(name); t.Failed() || name != "producer" {
				t.Logf("%s:\n%s", name, strings.Join(lines, "\n"))
			}
		})
	}
	return a
}

func (a *applications) lines(name string) []string {
	lines := strings.Split(readFile(a.t, filepath.Join(a.w.dir, name+".out")), "\n")
	return lines[:len(lines)-1]
}

func (a *applications) await(name, text string, matches func(line, text string) bool) {
	a.t.Helper()
	eventually(a.t, func() error {
		if !slices.ContainsFunc(a.lines(name), func(line string) bool { return matches(line, text) }) {
			return fmt.Errorf("%s has not printed %q", name, text)
		}
		return nil
	})
}

func (a *applications) awaitLine(name, line string) {
	a.t.Helper()
	a.await(name, line, func(got, want string) bool { return got == want })
}

func (a *applications) awaitText(name, text string) {
	a.t.Helper()
	a.await(name, text, strings.Contains)
}

// send gives each worker a message, and waits until it has got that.
func (a *applications) send(text string) {
	a.t.Helper()
	a.w.run(a.t, a.celery+" tasks.py "+text)
	a.w.run(a.t, "for q in python node; do weida pub $q "+text+" --context shop/context.yaml; done")
	for _, worker := range []string{"celery", "python", "node"} {
		a.awaitLine(worker, "received: "+text)
	}
}

// curl returns a command that publishes over HTTP, and prints the status.
func (a *applications) curl(text string) string {
	return `curl -s -o /dev/null -w '%{http_code}' --cacert shop/ca.pem -H "Authorization: Bearer $(cat shop/token)"` +
		" -d " + text + " https://10.0.0.2:8443/v1/queues/python/messages"
}
