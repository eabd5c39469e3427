package broker

import (
	"bytes"
	"errors"
	"log/slog"

	"weida/broker/endpoint"
	"weida/fsync"
	"weida/segment"
)

// The files of a node's key pair. No peer can give a key back, and with a new one the node would be another: so there
// is a spare, which holds the bytes of the key's file, a zero, those of the certificate's, and the digest of all that.
const (
	keyFile      = "node.key"
	certFile     = "node.crt"
	spareKeyFile = "node.spare"
)

// nodeKey reads the key pair in a data directory, or makes it. One that is lost or does not fit together is put back
// from the spare; another one that is sound is an operator's choice, and the spare follows it.
func nodeKey(files fsync.FS, dir string, log *slog.Logger) (*endpoint.Identity, error) {
	spare, err := readSmall(files, dir, spareKeyFile)
	if err != nil {
		return nil, err
	}
	n := len(spare) - len(segment.Digest{})
	switch {
	case spare == nil:
	case n > 0 && segment.DigestOf(spare[:n]) == segment.Digest(spare[n:]):
		err = restoreKey(files, dir, spare[:n], log)
	default:
		err = keepDamaged(files, dir, spareKeyFile, spare, log, "it is written anew from "+keyFile)
	}
	if err != nil {
		return nil, err
	}
	id, err := endpoint.LoadOrCreateIdentity(files, dir, "node")
	if err != nil {
		return nil, err
	}
	key, cert, err := readKeyPair(files, dir)
	if err != nil {
		return nil, err
	}
	now := append(append(key, 0), cert...)
	digest := segment.DigestOf(now)
	if now = append(now, digest[:]...); bytes.Equal(now, spare) {
		return id, nil
	}
	return id, fsync.WriteFileAtomic(files, dir, spareKeyFile, now)
}

func readKeyPair(files fsync.FS, dir string) (key, cert []byte, err error) {
	key, keyErr := readSmall(files, dir, keyFile)
	cert, err = readSmall(files, dir, certFile)
	return key, cert, errors.Join(keyErr, err)
}

// restoreKey puts back what is not as in the spare, unless both files were replaced and there is a key among them.
func restoreKey(files fsync.FS, dir string, spare []byte, log *slog.Logger) error {
	key, cert, err := readKeyPair(files, dir)
	if err != nil {
		return err
	}
	oldKey, oldCert, _ := bytes.Cut(spare, []byte{0})
	replaced := len(cert) > 0 && !bytes.Equal(cert, oldCert) && !bytes.Equal(key, oldKey)
	if _, err := endpoint.ParseKey(key); err == nil && replaced {
		return nil
	}
	put := func(name string, is, was []byte) error {
		if bytes.Equal(is, was) {
			return nil
		}
		if err := keepDamaged(files, dir, name, is, log, "it is put back from "+spareKeyFile); err != nil {
			return err
		}
		return fsync.WriteFileAtomic(files, dir, name, was)
	}
	return errors.Join(put(keyFile, key, oldKey), put(certFile, cert, oldCert))
}
