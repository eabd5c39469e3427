package main

import (
	"os/exec"
	"runtime/debug"
	"testing"
)

func TestRecordedVersion(t *testing.T) {
	const commit = "0123456789abcdef0123456789abcdef01234567"
	for _, c := range []struct{ module, commit, want string }{
		{"", "", nextRelease + "-dev"},
		{"(devel)", "", nextRelease + "-dev"},
		{"v0.0.0-20260101000000-0123456789ab", commit, nextRelease + "-dev+g0123456"},
		{"v1.2.3", commit, "1.2.3"},
		{"v1.2.3+dirty", commit, "1.2.3+dirty"},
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
