package main

import (
	"os"
	"path/filepath"
	"sync"
	"time"
)

// removers is the number of directories that are removed at a time. Each removal may wait for the disk, and a cluster
// with many queues leaves thousands of them.
const removers = 32

// removeAll removes a directory with its contents. It tries again after a failure, because a process that was just
// killed may still create a file there.
func removeAll(dir string) (err error) {
	removeConcurrently(dir, make(chan struct{}, removers))
	for range 10 {
		if err = os.RemoveAll(dir); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// removeConcurrently removes what it can, and ignores errors. A subdirectory gets its own goroutine if a slot is free.
func removeConcurrently(dir string, slots chan struct{}) {
	entries, _ := os.ReadDir(dir)
	var running sync.WaitGroup
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if !e.IsDir() {
			_ = os.Remove(path)
			continue
		}
		select {
		case slots <- struct{}{}:
			running.Go(func() {
				removeConcurrently(path, slots)
				<-slots
			})
		default:
			removeConcurrently(path, slots)
		}
	}
	running.Wait()
	_ = os.Remove(dir)
}
