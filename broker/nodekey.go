package broker

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/fsync"
	"weida/internal/text/input"
)

// The files of a node's key pair. No peer can restore a key, and with a new key the node would be a different node, so
// it keeps a spare. The spare holds the key file, a zero byte, the certificate file, and the digest of all that.
const (
	keyFile      = "node.key"
	certFile     = "node.crt"
	spareKeyFile = "node.spare"
)

const keyFileMax = 16 << 10

// nodeKey reads or creates the key pair in a data directory. A lost or mismatched pair is restored from the spare. A
// different sound pair is the operator's choice, and replaces the spare.
func nodeKey(dir datadir.Dir) (*endpoint.Identity, error) {
	spare, err := dir.Read(spareKeyFile)
	if err != nil {
		return nil, err
	}
	if pair, ok := datadir.Unseal(spare); ok {
		err = restoreKey(dir, pair)
	} else if spare != nil {
		err = dir.KeepDamaged(spareKeyFile, spare, "it is written again from "+keyFile)
	}
	if err != nil {
		return nil, err
	}
	id, err := endpoint.LoadOrCreateIdentity(dir.FS, dir.Path, "node")
	if err != nil {
		return nil, err
	}
	key, cert, err := readKeyPair(dir)
	if err != nil {
		return nil, err
	}
	current := datadir.Seal(append(append(key, 0), cert...))
	if bytes.Equal(current, spare) {
		return id, nil
	}
	return id, dir.Write(spareKeyFile, current)
}

// givenNodeKey is nodeKey for a node whose key may come from a file outside the data directory. The copy in the
// directory says whose data it is, so a node never takes over the votes and replicas of the node that it replaces.
func givenNodeKey(dir datadir.Dir, path string) (*endpoint.Identity, error) {
	if path == "" {
		return nodeKey(dir)
	}
	if _, err := fsync.Mode(path); err != nil {
		return nil, fmt.Errorf("the node's key cannot be used: %w; copy the whole folder of the node file", err)
	}
	name := strings.TrimSuffix(filepath.Base(path), ".key")
	given, err := endpoint.LoadOrCreateIdentity(dir.FS, filepath.Dir(path), name)
	if err != nil {
		return nil, err
	}
	if err := copyFirstKey(dir, path); err != nil {
		return nil, err
	}
	id, err := nodeKey(dir)
	if err == nil && id.Fingerprint() != given.Fingerprint() {
		return nil, fmt.Errorf("%s holds the data of the node with the key %v, but %s is the key %v; the data was not "+
			"used; a node that replaces another starts on an empty directory, so move the old one away",
			dir.Path, id.Fingerprint(), path, given.Fingerprint())
	}
	return id, err
}

// copyFirstKey copies a private key into a data directory that has neither a key nor a spare.
func copyFirstKey(dir datadir.Dir, path string) error {
	for _, name := range []string{keyFile, spareKeyFile} {
		if b, err := dir.Read(name); err != nil || b != nil {
			return err
		}
	}
	key, err := input.ReadFile(path, keyFileMax)
	if err != nil {
		return err
	}
	return dir.Write(keyFile, key)
}

func readKeyPair(dir datadir.Dir) (key, cert []byte, err error) {
	key, keyErr := dir.Read(keyFile)
	cert, err = dir.Read(certFile)
	return key, cert, errors.Join(keyErr, err)
}

// restoreKey restores the files that differ from the spare, unless both were replaced and the new key is valid.
func restoreKey(dir datadir.Dir, spare []byte) error {
	key, cert, err := readKeyPair(dir)
	if err != nil {
		return err
	}
	oldKey, oldCert, _ := bytes.Cut(spare, []byte{0})
	replaced := len(cert) > 0 && !bytes.Equal(cert, oldCert) && !bytes.Equal(key, oldKey)
	if _, err := endpoint.ParseKey(key); err == nil && replaced {
		return nil
	}
	restore := func(name string, have, want []byte) error {
		if bytes.Equal(have, want) {
			return nil
		}
		if err := dir.KeepDamaged(name, have, "it is restored from "+spareKeyFile); err != nil {
			return err
		}
		return dir.Write(name, want)
	}
	return errors.Join(restore(keyFile, key, oldKey), restore(certFile, cert, oldCert))
}
