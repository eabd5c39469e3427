package sso

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"weida/fsync"
	"weida/internal/text/input"
)

const (
	// credentialsDir is the part of the connector directory that has the files with secrets.
	credentialsDir = "credentials"
	secretMax      = 4 << 10
)

// readSecret reads a file that a spec names. The file is read for each use, so a new secret needs no restart. Links may
// lead to it, as in a Secret of Kubernetes, but not out of credentialsDir.
func readSecret(connectorDir, name string) (string, error) {
	if connectorDir == "" {
		return "", errors.New("the node file sets no connectors.dir")
	}
	below := strings.TrimPrefix(path.Clean(name), credentialsDir+"/")
	file, err := input.FollowInside(filepath.Join(connectorDir, credentialsDir), below)
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	if mode, err := fsync.Mode(file); err != nil || !mode.IsRegular() {
		return "", fmt.Errorf("%s is not a regular file", name)
	}
	content, err := input.ReadFile(file, secretMax)
	if err != nil {
		return "", err
	}
	secret := strings.TrimSpace(string(content))
	if secret == "" {
		return "", fmt.Errorf("%s is empty", name)
	}
	return secret, nil
}
