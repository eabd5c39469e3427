//go:build full

package compat

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// pack writes the tree below dir to a .tar.zst file, without owners and times.
func pack(t *testing.T, dir, file string) {
	t.Helper()
	var out bytes.Buffer
	z, err := zstd.NewWriter(&out, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(32<<20))
	must(t, err)
	w := tar.NewWriter(z)
	tree := os.DirFS(dir)
	must(t, fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() {
			return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o700})
		}
		data, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))}); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	}))
	must(t, errors.Join(w.Close(), z.Close()))
	must(t, os.WriteFile(file, out.Bytes(), 0o644))
}

// unpack extracts one top-level directory of a .tar.zst file and returns its path.
func unpack(t *testing.T, file, top string) string {
	t.Helper()
	f, err := os.Open(file)
	must(t, err)
	defer f.Close()
	z, err := zstd.NewReader(f)
	must(t, err)
	defer z.Close()
	dir := t.TempDir()
	must(t, untarPrefix(z, dir, top+"/"))
	return filepath.Join(dir, top)
}

func untar(r io.Reader, dir string) error { return untarPrefix(r, dir, "") }

// untarPrefix extracts the directories and regular files whose names begin with prefix.
func untarPrefix(r io.Reader, dir, prefix string) error {
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if !filepath.IsLocal(h.Name) {
			return fmt.Errorf("archive entry %q is outside the archive", h.Name)
		}
		path := filepath.Join(dir, h.Name)
		switch {
		case !strings.HasPrefix(h.Name, prefix):
		case h.Typeflag == tar.TypeDir:
			err = os.MkdirAll(path, 0o700)
		case h.Typeflag == tar.TypeReg:
			data := make([]byte, h.Size)
			if _, err = io.ReadFull(archive, data); err == nil {
				err = os.WriteFile(path, data, 0o600)
			}
		}
		if err != nil {
			return err
		}
	}
}
