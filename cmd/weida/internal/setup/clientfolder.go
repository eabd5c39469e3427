package setup

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/durable"
	"weida/fsync"
	"weida/internal/text/input"
)

// clientFolder is the directory that holds a client's context file and keys. The first key is CLIENT.key, and later
// ones are CLIENT.2.key and so on.
type clientFolder struct{ dir, client string }

func (f clientFolder) contextPath() string { return filepath.Join(f.dir, contextFileName) }

func (f clientFolder) keyPath(key string) string { return filepath.Join(f.dir, key+".key") }

// keyNumber returns the position of a key's name among the client's keys, or 0 if it is not the name of one.
func (f clientFolder) keyNumber(key string) int {
	if key == f.client {
		return 1
	}
	digits, ok := strings.CutPrefix(key, f.client+".")
	if n, err := strconv.ParseUint(digits, 10, 30); ok && err == nil {
		return int(n)
	}
	return 0
}

// keys returns the names of the client's keys, oldest first.
func (f clientFolder) keys() (keys []string, err error) {
	entries, err := os.ReadDir(f.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if key, ok := strings.CutSuffix(e.Name(), ".key"); ok && f.keyNumber(key) > 0 {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b string) int { return f.keyNumber(a) - f.keyNumber(b) })
	return keys, err
}

// keyWith returns the name of the client's key with a fingerprint, or "" if the folder has none.
func (f clientFolder) keyWith(fingerprint string) (string, error) {
	keys, err := f.keys()
	if err != nil || fingerprint == "" {
		return "", err
	}
	for _, key := range slices.Backward(keys) {
		if got, err := f.fingerprint(key); err == nil && got == fingerprint { // a damaged key must not stop a rotation
			return key, nil
		}
	}
	return "", nil
}

// fingerprint returns the fingerprint of a key. It writes nothing, because another process may be making that key.
func (f clientFolder) fingerprint(key string) (string, error) {
	const keyFileMax = 16 << 10
	b, err := input.ReadFile(f.keyPath(key), keyFileMax)
	if err != nil {
		return "", err
	}
	private, err := endpoint.ParseKey(b)
	if err != nil {
		return "", err
	}
	public, err := x509.MarshalPKIXPublicKey(private.Public())
	return endpoint.Fingerprint(sha256.Sum256(public)).String(), err
}

// readContext returns the folder's context file, if there is one. It refuses a file that may be another client's or
// another cluster's. hasKey says that the folder has the client's current key.
func (f clientFolder) readContext(hasKey bool) (file client.ContextFile, found bool, err error) {
	path := f.contextPath()
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return file, false, nil
	}
	if hasKey {
		if file, err = client.ReadContext(path); err != nil {
			return file, true, fmt.Errorf("%w; nothing was changed", err)
		}
	}
	if !hasKey || f.keyNumber(file.Name) == 0 || filepath.Clean(file.Keys) != "." {
		return file, true, fmt.Errorf("%s exists and is not the context of a current client %s; nothing was changed; "+
			"choose another folder with --out, or remove that file", path, f.client)
	}
	return file, true, nil
}

// newKey makes a key under the next free name, and flushes it. Two processes never get the same name.
func (f clientFolder) newKey() (key, fingerprint string, err error) {
	if err := durable.MakeDirs(f.dir); err != nil {
		return "", "", err
	}
	scratch, err := os.MkdirTemp(f.dir, ".weida-*")
	if err != nil {
		return "", "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if _, err := endpoint.LoadOrCreateIdentity(fsync.OS(), scratch, "new"); err != nil {
		return "", "", err
	}
	for err = fs.ErrExist; errors.Is(err, fs.ErrExist); {
		if key, err = f.nextKey(); err == nil {
			_, err = durable.NameFile(filepath.Join(scratch, "new.key"), f.keyPath(key))
		}
	}
	if err != nil {
		return "", "", err
	}
	id, err := LoadKey(f.dir, key) // writes the certificate
	if err != nil {
		return "", "", err
	}
	return key, id.Fingerprint().String(), durable.SyncPath(f.dir)
}

// nextKey returns a name that is above those of all keys, and that no key or certificate has.
func (f clientFolder) nextKey() (string, error) {
	keys, err := f.keys()
	if err != nil {
		return "", err
	}
	n := 1
	if len(keys) > 0 {
		n += f.keyNumber(keys[len(keys)-1])
	}
	for ; ; n++ {
		key := f.client
		if n > 1 {
			key += "." + strconv.Itoa(n)
		}
		_, keyErr := os.Lstat(f.keyPath(key))
		_, certErr := os.Lstat(filepath.Join(f.dir, key+".crt"))
		if keyErr != nil && certErr != nil { // any error but a missing file returns when the key is written
			return key, nil
		}
	}
}

// removeKey removes a key that newKey made and the cluster refused.
func (f clientFolder) removeKey(key string) error {
	return errors.Join(os.Remove(filepath.Join(f.dir, key+".crt")), os.Remove(f.keyPath(key)))
}

// clientContext returns a context for the cluster of the caller's context, with its current members. It leaves out the
// loopback admin port, on which every request is an admin's.
func clientContext(caller client.ContextFile, members []status.Member) client.ContextFile {
	file := client.ContextFile{Addresses: slices.Clone(caller.Addresses), Keys: "."}
	for i := range members {
		m := &members[i].Spec
		file.Nodes = append(file.Nodes, m.Fingerprint)
		host, _, err := net.SplitHostPort(m.Address)
		if err == nil && host != "" && !net.ParseIP(host).IsUnspecified() && !slices.Contains(file.Addresses, m.Address) {
			file.Addresses = append(file.Addresses, m.Address)
		}
	}
	for _, url := range append([]string{caller.Admin}, caller.Admins...) {
		switch {
		case !strings.HasPrefix(url, "https://"):
		case file.Admin == "":
			file.Admin = url
		default:
			file.Admins = append(file.Admins, url)
		}
	}
	return file
}
