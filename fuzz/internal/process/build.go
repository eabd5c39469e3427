package process

import (
	"debug/elf"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Build builds weida in dir and returns its path. It fails if the binary contains code that disables a safety rule.
func Build(dir string) (string, error) {
	bin := filepath.Join(dir, "weida")
	out, err := exec.Command("go", "build", "-o", bin, "weida/cmd/weida").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build weida: %w\n%s", err, out)
	}
	list, err := Switches(bin)
	if len(list) > 0 {
		err = fmt.Errorf("bug: process: the production binary can disable safety rules: %v", list)
	}
	return bin, err
}

// BuildSwitched builds a weida that disables the safety rules listed in OffVariable: wal.RULE or raftstore.RULE,
// separated by spaces. The rigs use it to prove that they detect faults. It is the command's test binary, which keeps
// the switches out of production builds.
func BuildSwitched(dir string) (string, error) {
	bin := filepath.Join(dir, "weida") // under this name the test binary runs main
	out, err := exec.Command("go", "test", "-c", "-o", bin, "weida/cmd/weida").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build weida with rules to switch off: %w\n%s", err, out)
	}
	return bin, nil
}

// OffVariable is the variable that a binary of BuildSwitched reads.
const OffVariable = "WEIDA_SWITCH_OFF"

// Switches lists the functions in a binary that disable safety rules.
func Switches(bin string) (list []string, err error) {
	f, err := elf.Open(bin)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	all, err := f.Symbols()
	for _, s := range all {
		if name := strings.ToLower(s.Name); strings.HasPrefix(s.Name, "weida/") && strings.HasSuffix(name, ".switchoff") {
			list = append(list, s.Name)
		}
	}
	return list, err
}
