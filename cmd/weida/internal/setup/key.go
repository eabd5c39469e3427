package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"weida/broker/api/wording"
	"weida/broker/endpoint"
	"weida/fsync"
)

// CreateKey makes the key pair dir/name. It never overwrites a key.
func CreateKey(dir, name string) (*endpoint.Identity, error) {
	path := filepath.Join(dir, name+".key")
	switch _, err := fsync.Mode(path); {
	case err == nil:
		return nil, fmt.Errorf("the key %s already exists; it was not changed; `%s key show %s` shows "+
			"it, or choose another name", path, wording.Self(), filepath.Join(dir, name))
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("%w; no key was made", err)
	}
	return endpoint.LoadOrCreateIdentity(fsync.OS(), dir, name)
}

// LoadKey loads a key, and fails instead of creating it.
func LoadKey(dir, name string) (*endpoint.Identity, error) {
	if _, err := fsync.Mode(filepath.Join(dir, name+".key")); err != nil {
		return nil, fmt.Errorf("%w; `%s key new %s` creates one", err, wording.Self(), filepath.Join(dir, name))
	}
	return endpoint.LoadOrCreateIdentity(fsync.OS(), dir, name)
}

// makeKeyFolder returns the fingerprint of the key pair dir/name, and creates folder and pair if they are missing.
func makeKeyFolder(dir, name string) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), dir, name)
	if err != nil {
		return "", err
	}
	return id.Fingerprint().String(), nil
}
