package wording

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"weida/broker/wire"
)

// TestCopyReady checks that dev's hints begin with the command that started dev.
func TestCopyReady(t *testing.T) {
	// A test binary lies where `go run` puts its own.
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(exe, string(filepath.Separator)+"go-build") {
		t.Skip("this binary was not built by `go test`, which is what is tested: ", exe)
	}
	if got := Self(); got != "go run ./cmd/weida" {
		t.Errorf("self() = %q", got)
	}
}

func TestQuoted(t *testing.T) {
	for _, path := range []string{"weida-dev/n1", "with space/n1", "it's/n1", "$HOME;x"} {
		out, err := exec.Command("sh", "-c", "printf %s "+ShellQuote(path)).Output()
		if err != nil || string(out) != path {
			t.Errorf("a shell reads %s as %q, %v", ShellQuote(path), out, err)
		}
	}
}

// TestDistinct: an error that comes twice is said once.
func TestDistinct(t *testing.T) {
	a, b := errors.New("a"), errors.New("b")
	if got := Distinct(a, nil, errors.Join(b, a)); got.Error() != "a\nb" || !errors.Is(got, b) {
		t.Errorf("%v", got)
	}
	if got := Distinct(nil, nil); got != nil {
		t.Errorf("%v", got)
	}
}

// The error of a read-only command does not say that a message was not stored.
func TestReadsStoreNothing(t *testing.T) {
	refused := &wire.Error{Code: wire.NotReady}
	err := AsRead(refused)
	if strings.Contains(err.Error(), "stored") || !strings.Contains(err.Error(), "Nothing was changed.") ||
		!errors.Is(err, error(refused)) || AsRead(nil) != nil {
		t.Error(err)
	}
}

func TestCopyVisible(t *testing.T) {
	var got strings.Builder
	out := bufio.NewWriter(&got)
	err := CopyVisible(out, iotest.OneByteReader(strings.NewReader("ü\t\x1b]0;x\a\r\u009b\x9b\u202e\n")))
	if err = errors.Join(err, out.Flush()); err != nil || got.String() != "ü\t"+`\x1b]0;x\a\r\u009b\x9b\u202e`+"\n" {
		t.Errorf("got %q, %v", got.String(), err)
	}
}
