package main

import (
	"os/exec"
	"runtime/debug"
	"strings"
	"testing"
)

func TestRecordedVersion(t *testing.T) {
	const commit = "0123456789abcdef0123456789abcdef01234567"
	for _, c := range []struct{ module, commit, want string }{
		{"", "", release},
		{"(devel)", "", release},
		{"v0.0.0-20260101000000-0123456789ab", commit, release + "+g0123456"},
		{"v1.2.3", commit, release + "+g0123456"},
	} {
		info := &debug.BuildInfo{
			Main: debug.Module{Version: c.module}, Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: c.commit}},
		}
		if version, got := recordedVersion(info); version != c.want || got != c.commit {
			t.Errorf("%q: version %q and commit %q, want %q and %q", c.module, version, got, c.want, c.commit)
		}
	}
}

func TestVersionFlag(t *testing.T) {
	out, err := exec.Command("weida", "--version").CombinedOutput()
	if want := "weida version " + buildVersion().Version + "\n"; err != nil || string(out) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}

func TestFilesNameThisRelease(t *testing.T) {
	for _, place := range [][2]string{
		{"docs/operations/upgrade.md", "| " + release + " | this source |"},
		{"docs/reference/deployment.md", "localhost/weida:" + release + "\n"},
		{"docs/reference/clients.md", "weida-" + release + ".tgz"},
		{"docs/reference/clients.md", "weida-" + release + "-py3"},
		{"packaging/compose.yaml", "image: localhost/weida:" + release + "\n"},
		{"packaging/kubernetes/admin.yaml", "image: localhost/weida:" + release + " "},
		{"packaging/kubernetes/weida.yaml", "image: localhost/weida:" + release + " "},
		{"clients/python/pyproject.toml", `version = "` + release + `"`},
		{"clients/js/package.json", `"version": "` + release + `"`},
		{"package.json", `"version": "` + release + `"`},
	} {
		file, want := place[0], place[1]
		if !strings.Contains(readPage(t, file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}
