//go:build system

package rabbitapi

import (
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestNagiosPluginsPass(t *testing.T) {
	tier.Long(t)
	s := startWeida(t)
	s.populate(t)
	api, err := url.Parse(s.loopback)
	must(t, err)
	for check, want := range map[string]string{
		"aliveness":               "OK - vhost: /",
		"connections":             "connections=1;",
		"objects":                 "queue=4;; channel=0;", // the plugin prints each count less one
		"overview":                "messages=11;",
		"partition --node n2":     "OK - No Partitions",
		"queue --queue orders":    "messages_unacknowledged=2;",
		"server --node localhost": "Sockets OK",
		"watermark --node n3":     "OK",
	} {
		args := append(strings.Fields("check_rabbitmq_"+check),
			"--hostname", api.Hostname(), "--port", api.Port(), "--username", user, "--password", s.password, "--noproxy")
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Env, cmd.SysProcAttr = []string{"PATH=" + os.Getenv("PATH")}, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: want %q, got %v\n%s", check, want, err, out)
		}
	}
}
