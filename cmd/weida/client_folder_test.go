package main

import (
	"path/filepath"
	"sync"
	"testing"
)

// Several commands that make keys in one folder at once each keep their own key.
func TestConcurrentClientKeys(t *testing.T) {
	f := clientFolder{dir: filepath.Join(t.TempDir(), "new"), client: "shop"}
	var keys, fingerprints [6]string
	var work sync.WaitGroup
	for i := range keys {
		work.Go(func() {
			_, err := f.keyWith("sha256:00")
			if err == nil {
				keys[i], fingerprints[i], err = f.newKey()
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	work.Wait()
	for i, want := range keys {
		if got, err := f.keyWith(fingerprints[i]); err != nil || got != want {
			t.Errorf("the key %s is now %q: %v", want, got, err)
		}
	}
	if all, err := f.keys(); err != nil || len(all) != len(keys) {
		t.Errorf("the folder has %v: %v", all, err)
	}
}
