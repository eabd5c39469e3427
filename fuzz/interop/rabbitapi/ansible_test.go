//go:build system

package rabbitapi

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestAnsibleManagesATeam(t *testing.T) {
	tier.Long(t)
	s, bin := startWeida(t), installed(t, "WEIDA_ANSIBLE")
	api, err := url.Parse(s.loopback)
	must(t, err)
	play := func(variables string, changed int) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "ansible-playbook"), "-i", "localhost,", "-c", "local",
			"-e", fmt.Sprintf("api_host=%s api_port=%s api_user=%s api_password=%s ansible_python_interpreter=%s/python3",
				api.Hostname(), api.Port(), user, s.password, bin), "-e", variables, "testdata/ansible/team.yml")
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + t.TempDir(), "ANSIBLE_PIPELINING=1"}
		out, err := cmd.CombinedOutput()
		if want := fmt.Sprintf("changed=%d ", changed); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v, want %s\n%s", variables, err, want, out)
		}
	}
	const first, second = "user_tags=management names=^orders length=10", "user_tags=monitoring names=.* length=20"
	play("state=present "+first, 6)
	play("state=present "+first, 0)
	conn := s.dial(t, "shop", "first-secret", "shop")
	play("state=present "+second, 2)
	play("state=present "+second, 0)
	declare(t, conn, "audit")
	play("state=absent "+second, 5)
	for _, path := range []string{"vhosts/shop", "users/shop", "queues/shop/audit"} {
		if status, _ := s.ask(t, http.MethodGet, path); status != http.StatusNotFound {
			t.Errorf("%s answers %d after the deletion", path, status)
		}
	}
}
