//go:build full

package packaging_test

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// testCompose runs the service's command, environment and health check on a host of its own.
func testCompose(t *testing.T, dist string) {
	var file struct {
		Services map[string]struct {
			Command     []string
			Environment map[string]string
			Healthcheck struct{ Test []string }
		}
	}
	must(t, yaml.Unmarshal([]byte(readFile(t, "compose.yaml")), &file))
	service := file.Services["weida"]
	w, nodes := newNetwork(t)
	h, dir := nodes[0], t.TempDir()
	h.run(t, "dpkg-deb --extract "+dist+"/weida_*.deb "+dir)
	command := "env"
	for name, value := range service.Environment {
		if name != "WEIDA_DEV_PASSWORD" {
			command += " " + name + "=" + strings.Replace(value, "/var/lib/weida", dir, 1)
		}
	}
	weida := " " + dir + "/usr/bin/weida "
	if out, err := h.try(t, command+weida+strings.Join(service.Command, " ")); err == nil {
		t.Fatalf("it starts without a password: %s", out)
	}
	command += " WEIDA_DEV_PASSWORD=secret" + weida
	start(t, h.command(t.Context(), append(strings.Fields(command), service.Command...)...))
	eventually(t, func() error {
		_, err := h.try(t, command+strings.Join(service.Healthcheck.Test[2:], " "))
		return err
	})
	w.run(t, "bash -c ': </dev/tcp/"+nodeAddresses[0]+"/5672'")
	h.expect(t, "ss -Hltun | awk '$5 !~ /^127/ { sub(/.*:/, \"\", $5); print $5 }'", "5672")
}
