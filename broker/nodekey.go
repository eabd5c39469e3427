package broker

import (
	"bytes"
	"errors"

	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
)

// The files of a node's key pair. No peer can restore a key, and with a new key the node would be a different node, so
// it keeps a spare. The spare holds the key file, a zero byte, the certificate file, and the digest of all that.
const (
	keyFile      = "node.key"
	certFile     = "node.crt"
	spareKeyFile = "node.spare"
)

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
