//go:build full

package packaging_test

import (
	"crypto/x509"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// connectorWithPassword reads a credential on a node, and then finds no broker in that node's own network namespace.
const connectorWithPassword = `{"kind": "Connector", "metadata": {"name": "remote"}, "spec": {"protocol": "rabbitmq",
  "direction": "source", "address": "amqp://127.0.0.1", "queue": "orders", "evidence": "stored:flushed",
  "loss": "duplicates",
  "policy": {"node": %q, "queue": "q", "user": "u", "passwordFile": "credentials/broker-password"}}}`

// checkCredentialIsRead expects that a node can read the file credentials/broker-password.
func checkCredentialIsRead(t *testing.T, w *host, node string) {
	t.Helper()
	w.run(t, fmt.Sprintf("echo '"+connectorWithPassword+"' | weida apply -f -", node))
	var said string
	eventually(t, func() (err error) {
		said, err = w.try(t, "weida describe connector remote | grep -E 'RemoteUnreachable|CredentialsUnreadable'")
		return err
	})
	if strings.Contains(said, "CredentialsUnreadable") {
		t.Errorf("the connector cannot read its password: %s", said)
	}
	w.run(t, "weida delete connector remote --wait")
}

// checkConnectors follows the deployment page's section on connectors, on the first host with the package.
func checkConnectors(t *testing.T, w *host) {
	t.Helper()
	const host = "ssh root@10.0.0.1 "

	// The service cannot create this directory in /etc/weida, which must not keep the node from starting.
	w.run(t, host+`'cd /etc/weida && cp node.yaml /root && echo "connectors: {dir: files}" >>node.yaml &&
		systemctl restart weida && cp /root/node.yaml .'`)

	w.run(t, host+"'umask 077 && echo secret >broker-password'")
	for _, command := range documentedCommands(t, deploymentPage, "Connectors") {
		w.run(t, host+"sh <<'END'\n"+command+"\nEND")
	}
	w.run(t, "weida status --wait healthy --timeout 2m")
	checkCredentialIsRead(t, w, "n1")

	w.run(t, `weida create queue notes --wait && weida pub notes hello && echo '{"kind": "Connector",
  "metadata": {"name": "archive"}, "spec": {"protocol": "file", "direction": "sink", "address": "out.txt",
  "queue": "notes", "evidence": "flushed", "loss": "duplicates", "policy": {"node": "n1"}}}' | weida apply -f - --wait`)
	eventually(t, func() error {
		_, err := w.try(t, host+"grep -x hello /var/lib/weida-connectors/out.txt")
		return err
	})
	w.run(t, "weida delete connector archive --wait && weida delete queue notes --drain-deadline 0s --wait --yes")
}

var imageCommand = regexp.MustCompile(`(?m)^RUN (CGO_ENABLED(.*\\\n)*.*)$`)

// TestImageHasCertificates runs the command of the container file that fills the image, without its go build. A
// connector verifies other brokers with the file that Go's crypto/x509 reads first.
func TestImageHasCertificates(t *testing.T) {
	tier.System(t, tier.Root)
	needTools(t, "update-ca-certificates")
	root, command := t.TempDir(), imageCommand.FindStringSubmatch(readFile(t, "Containerfile"))
	if command == nil {
		t.Fatal("the container file has no command that builds the image")
	}
	script := strings.NewReplacer(" /image", " "+root+"/image", " /volume", " "+root+"/volume").Replace(command[1])
	if out, err := exec.Command("sh", "-ec", "go() { :; }\n"+script).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	bundle := readFile(t, filepath.Join(root, "image/etc/ssl/certs/ca-certificates.crt"))
	if !x509.NewCertPool().AppendCertsFromPEM([]byte(bundle)) {
		t.Error("the image's bundle has no certificate")
	}
}
