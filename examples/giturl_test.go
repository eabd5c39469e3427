//go:build system

package examples_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// publishedRepository commits the working tree to a new repository. It returns a shell in an empty directory, in which
// git finds that repository at the manual's URL and can reach no other.
func publishedRepository(t *testing.T) shell {
	t.Helper()
	t.Parallel()
	root, err := filepath.Abs("..")
	must(t, err)
	server := t.TempDir()
	config, repository := filepath.Join(server, "gitconfig"), filepath.Join(server, "weida.git")
	must(t, os.WriteFile(config, []byte(`[user]
	name = test
	email = test@example.com
[safe]
	directory = *
[protocol]
	allow = never
[protocol "file"]
	allow = always
[url "file://`+server+`/"]
	insteadOf = https://git.example.com/team/
`), 0o600))
	s := shell{t: t, dir: root, env: []string{"GIT_CONFIG_GLOBAL=" + config, "GIT_CONFIG_NOSYSTEM=1", "GOPROXY=off"}}
	s.run("git", "init", "--bare", "--initial-branch=main", repository)
	s.run("git", "--git-dir", repository, "--work-tree", root, "add", "--all")
	s.run("git", "--git-dir", repository, "--work-tree", root, "commit", "--message", "all: add the working tree")
	s.dir = t.TempDir()
	return s
}

// blockWith returns the shell block of the client's reference page that contains text.
func blockWith(t *testing.T, text string) string {
	t.Helper()
	page := read(t, "../docs/reference/clients.md")
	for _, m := range regexp.MustCompile("(?ms)^```sh\n(.*?)^```").FindAllStringSubmatch(page, -1) {
		if strings.Contains(m[1], text) {
			return m[1]
		}
	}
	t.Fatalf("the page has no block with %q", text)
	return ""
}

func TestModuleFromGitURL(t *testing.T) {
	tier.Long(t)
	s := publishedRepository(t)
	// The module gets a cache of its own, which is filled from this machine's.
	cache := strings.TrimSpace(s.run("go", "env", "GOMODCACHE"))
	flags := strings.TrimSpace(s.run("go", "env", "GOFLAGS"))
	s.env = append(s.env, "GOMODCACHE="+t.TempDir(), "GOFLAGS="+flags+" -modcacherw", "GOSUMDB=off",
		"GOPROXY=file://"+cache+"/cache/download")
	for name := range programs {
		must(t, os.CopyFS(filepath.Join(s.dir, name), os.DirFS(name)))
	}
	s.run("go", "mod", "init", "example.com/shop")
	s.run("sh", "-ec", blockWith(t, "GOPRIVATE"))
	if mod := read(t, filepath.Join(s.dir, "go.mod")); !strings.Contains(mod, "git.example.com/team/weida.git v0.0.0-") {
		t.Errorf("go.mod does not name a commit:\n%s", mod)
	}
	bin := t.TempDir()
	s.run("go", "build", "-o", bin, "./...")
	runPrograms(t, bin)
}

func TestInstallFromGitURL(t *testing.T) {
	tier.Long(t)
	s := publishedRepository(t)
	bin := t.TempDir()
	s.env = append(s.env, "GOBIN="+bin)
	s.run("sh", "-ec", blockWith(t, "git clone"))
	must(t, os.RemoveAll(filepath.Join(s.dir, "weida")))

	weida := filepath.Join(bin, "weida")
	s.start("Ctrl-C stops", weida, "dev")
	if out := s.run(weida, "pub", "demo", "installed"); !strings.Contains(out, "demo/0  replicated") {
		t.Errorf("pub printed %q", out)
	}
	if out := s.run(weida, "sub", "demo", "--count", "1"); !strings.Contains(out, "installed\n") {
		t.Errorf("sub printed %q", out)
	}
}
