package sso

import (
	"bytes"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"

	"weida/broker/control"
	"weida/broker/internal/datadir"
)

// File has the keys in the data directory. It is written only once the cluster has an Issuer, and thus a version at
// which no build that would quarantine it can start.
const File = "issuers"

// sourceOf identifies where keys came from. A new resource with an old name takes over none.
func sourceOf(i *control.Issuer) string {
	source := fmt.Sprint(i.Metadata.UID, " ", i.Spec.URL)
	switch {
	case i.Spec.KeysURL != "":
		return source + " " + i.Spec.KeysURL
	case i.Spec.Keys != "":
		return source + " spec.keys"
	}
	return source
}

// keyStore lets the keys outlast a restart.
type keyStore struct {
	dir     datadir.Dir
	unused  map[string]published // by source; guarded by Issuers.mu
	writing sync.Mutex
	written []byte // guarded by writing
}

func openKeyStore(dir datadir.Dir) (*keyStore, error) {
	s := &keyStore{dir: dir}
	sealed, err := dir.Read(File)
	if err != nil || sealed == nil {
		return s, err
	}
	data, whole := datadir.Unseal(sealed)
	if !whole || json.Unmarshal(data, &s.unused) != nil {
		s.unused = nil
		return s, dir.KeepDamaged(File, sealed, "the keys are fetched again")
	}
	s.written = data
	return s, nil
}

// take returns what was stored of a source when the node started. A second call returns nothing.
func (s *keyStore) take(source string) published {
	defer delete(s.unused, source)
	return s.unused[source]
}

// save writes the latest view, unless the file has it.
func (s *keyStore) save(latest *atomic.Pointer[view]) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	all := make(map[string]published)
	for _, i := range latest.Load().issuers {
		all[sourceOf(&i.Issuer)] = i.published
	}
	data, err := json.Marshal(all)
	if err != nil || len(all) == 0 || bytes.Equal(data, s.written) { // the view is empty before its first load
		return err
	}
	if err := s.dir.Write(File, datadir.Seal(bytes.Clone(data))); err != nil {
		return err
	}
	s.written = data
	return nil
}
