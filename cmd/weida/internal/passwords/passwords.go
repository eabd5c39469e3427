// Package passwords reads the password that an operator has chosen for a client, and sends its hash to the cluster.
package passwords

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/password"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/text/input"
)

// fileMax bounds a file with a password, in bytes.
const fileMax = 4 * password.LengthMax

// Read returns the password in a file, or on standard input for "-". It leaves out the end of the line, and empty
// lines. It warns on standard error of a space at either end, which is easy to overlook.
func Read(path string) (string, error) {
	var b []byte
	var err error
	switch {
	case path == "":
		return "", errors.New("the name of the password's file is empty")
	case path != "-":
		b, err = input.ReadFile(path, fileMax)
	case terminal.Is(os.Stdin):
		return "", errors.New("standard input is a terminal, which would show the password; pipe it in, or name a file")
	default:
		path = "standard input"
		b, err = input.Read(os.Stdin, path, fileMax)
	}
	if err != nil {
		return "", err
	}
	text := strings.Trim(strings.TrimPrefix(string(b), "\ufeff"), "\r\n")
	if err := password.Check(text); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	if strings.TrimSpace(text) != text {
		fmt.Fprintf(os.Stderr, "warning: %s: the password begins or ends with a space, so a login needs that space too\n",
			wording.Printable(path))
	}
	return text, nil
}

// Choose returns a client's passwords after a choice, the chosen one first. A password that the client has keeps its
// hash, so its connections stay.
func Choose(now []control.Password, choice adminclient.Password) ([]control.Password, error) {
	var chosen control.Password
	matches := func(p control.Password) bool { return password.Matches(p.Hash, choice.Text) }
	if i := slices.IndexFunc(now, matches); i >= 0 {
		chosen = now[i]
	} else {
		hash, err := password.Hash(choice.Text)
		if err != nil {
			return nil, err
		}
		chosen.Hash = hash
	}
	if i := slices.IndexFunc(now, func(p control.Password) bool { return p != chosen }); i >= 0 && choice.Overlap {
		return []control.Password{chosen, now[i]}, nil
	}
	return []control.Password{chosen}, nil
}
