package client

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"

	"weida/broker/endpoint"
	"weida/fsync"
	"weida/internal/text/input"
)

// memberCache is the file beside a context file that keeps the learnt members for the next process. It is optional:
// a file that cannot be written is left out, and one that cannot be used is ignored.
type memberCache struct {
	path    string
	context ContextFile
}

// cacheFile is the JSON in a memberCache.
type cacheFile struct {
	// Nodes are those of the context file. If they differ now, the context may be that of another cluster.
	Nodes   []string      `json:"nodes"`
	Version uint64        `json:"version"`
	Members []cacheMember `json:"members"`
}

type cacheMember struct {
	Fingerprint string `json:"fingerprint"`
	Address     string `json:"address,omitempty"`
}

const cacheSuffix = ".members"

// Members returns the members that clients of the context file at path have learnt. They are stored in PATH.members
// once they differ from those of the context file, if its directory is writable.
func (c ContextFile) Members(path string) *Members {
	m := new(Members)
	for i, s := range c.Nodes {
		if key, err := endpoint.ParseFingerprint(s); err == nil && len(c.Nodes) == len(c.Addresses) {
			m.named = append(m.named, Member{key, c.Addresses[i]})
		}
	}
	path, err := input.FollowLink(path)
	if err != nil {
		return m
	}
	if mode, err := fsync.Mode(path); err != nil || !mode.IsRegular() { // such as a pipe
		return m
	}
	m.cache = &memberCache{path + cacheSuffix, c}
	if trustedLike(m.cache.path, path) {
		m.version, m.list = m.cache.load()
	}
	return m
}

// trustedLike reports whether only this user, or the owner of the context file, can have written the cache. In a shared
// directory, anybody could otherwise add a key to those that the client trusts.
func trustedLike(cache, context string) bool {
	mode, err := fsync.Mode(cache)
	return err == nil && mode.Perm()&fs.FileMode(0o002) == 0 && input.OwnedLike(cache, context)
}

func (c *memberCache) load() (version uint64, list []Member) {
	var f cacheFile
	b, err := fsync.ReadFile(fsync.OS(), c.path, contextFileMax)
	if err != nil || json.Unmarshal(b, &f) != nil || len(f.Members) > knownMax || !slices.Equal(f.Nodes, c.context.Nodes) {
		return 0, nil
	}
	for _, m := range f.Members {
		key, err := endpoint.ParseFingerprint(m.Fingerprint)
		if err != nil {
			return 0, nil
		}
		list = append(list, Member{key, m.Address})
	}
	return f.Version, list
}

func (c *memberCache) save(version uint64, list []Member) {
	f := cacheFile{Nodes: c.context.Nodes, Version: version}
	news := len(list) != len(c.context.Nodes)
	for _, m := range list {
		f.Members = append(f.Members, cacheMember{m.Key.String(), m.Address})
		news = news || !slices.Contains(c.context.Nodes, m.Key.String()) ||
			m.Address != "" && !slices.Contains(c.context.Addresses, m.Address)
	}
	if _, err := fsync.Mode(c.path); err != nil && !news {
		return
	}
	if b, err := json.MarshalIndent(f, "", "  "); err == nil {
		_ = replaceFile(c.path, append(b, '\n')) // the cache is optional
	}
}

// replaceFile writes a file atomically. Its temporary name is random, because several processes may write at once.
func replaceFile(path string, b []byte) error {
	files, temp := fsync.OS(), path+"."+rand.Text()+".tmp"
	f, err := files.Create(temp)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = files.Rename(temp, path)
	}
	if err != nil {
		return errors.Join(err, files.Remove(temp))
	}
	return nil
}
