package broker

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/fsync"
)

// replacedDir keeps, inside a data directory, the files of the nodes that were replaced there. The store ignores it.
const replacedDir = "replaced"

// setReplacedAside empties a data directory that belongs to the node with the key replaced. The directory may be a
// mount point, so its content moves to replaced/KEY inside it. Nothing is deleted.
//
// The files go to a directory with a temporary name first. If that exists, an earlier start was interrupted.
func setReplacedAside(dir datadir.Dir, replaced string) error {
	key, err := endpoint.ParseFingerprint(replaced)
	if err != nil {
		return fmt.Errorf("the key of the replaced node: %w", err)
	}
	const digits = 16
	final := filepath.Join(dir.Path, replacedDir, strings.TrimPrefix(key.String(), "sha256:")[:digits])
	moving := final + ".moving"
	if _, err := dir.FS.List(moving); errors.Is(err, fs.ErrNotExist) {
		if owned, err := ownedBy(dir, key); err != nil || !owned {
			return err
		}
	} else if err != nil {
		return err
	}
	if _, err := dir.FS.List(final); err == nil {
		return fmt.Errorf("%s holds the data of the replaced node, and so does %s; nothing was changed; move one of them "+
			"away", dir.Path, final)
	}
	if err := moveContent(dir, moving, final); err != nil {
		return fmt.Errorf("move the replaced node's data to %s: %w; nothing was deleted; stop that node if it still "+
			"runs, and start this one again", final, err)
	}
	dir.Log.Warn("the data of the replaced node was moved aside; remove it once the cluster is healthy", "path", final)
	return nil
}

// ownedBy reports whether the key in a data directory, or its spare, has that fingerprint.
func ownedBy(dir datadir.Dir, want endpoint.Fingerprint) (bool, error) {
	sealed, err := dir.Read(spareKeyFile)
	if err != nil {
		return false, err
	}
	pair, _ := datadir.Unseal(sealed)
	text, _, _ := bytes.Cut(pair, []byte{0})
	if len(text) == 0 {
		if text, err = dir.Read(keyFile); err != nil {
			return false, err
		}
	}
	if key, err := endpoint.ParseKey(text); err == nil {
		public, err := x509.MarshalPKIXPublicKey(key.Public())
		return err == nil && sha256.Sum256(public) == want, err
	}
	return false, nil
}

// moveContent moves a data directory's files into moving under the store's lock, and renames that to final.
func moveContent(dir datadir.Dir, moving, final string) (err error) {
	const lockFile = "LOCK"
	lock, err := dir.FS.Lock(filepath.Join(dir.Path, lockFile))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := fsync.MkdirAll(dir.FS, moving); err != nil {
		return err
	}
	list, err := dir.FS.List(dir.Path)
	if err != nil {
		return err
	}
	for _, e := range list {
		if e.Name == lockFile || e.Name == replacedDir || e.Name == "lost+found" {
			continue
		}
		if err := dir.FS.Rename(filepath.Join(dir.Path, e.Name), filepath.Join(moving, e.Name)); err != nil {
			return err
		}
	}
	if err := errors.Join(syncDir(dir.FS, moving), syncDir(dir.FS, dir.Path)); err != nil {
		return err
	}
	if err := dir.FS.Rename(moving, final); err != nil {
		return err
	}
	return syncDir(dir.FS, filepath.Dir(final))
}

func syncDir(files fsync.FS, path string) error {
	d, err := files.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
