//go:build full

package compat

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"weida/fuzz/testbed/tier"
)

// releases are the commits that today's code must stay compatible with, oldest first. To record another, add it here
// and run the command in doc.go.
var releases = []*release{
	{number: "0.1.0", commit: "e8dceff", clusterVersion: 1},
	{number: "0.2.0", commit: "5f86120", clusterVersion: 6},
	{number: "0.3.0", commit: "c214c2e5", clusterVersion: 7},
	{number: "0.4.0", commit: "525cea92", clusterVersion: 8},
	{number: "0.5.0", commit: "6dc246ae", clusterVersion: 9},
	{number: "0.6.0", commit: "ba162311", clusterVersion: 10},
	{number: "0.7.0", commit: "16cc06b6", clusterVersion: 11},
	{number: "0.8.0", commit: "e160c9fe", clusterVersion: 12},
}

// release is a released commit. The files that record it are in testdata/COMMIT.
type release struct {
	number         string
	commit         string
	clusterVersion int // the highest that the release supports; it decides which features the tests use

	building sync.Mutex // held while the source or the binary is put into the cache
}

// Cluster versions that decide which features the tests use with a release.
const (
	deliveryVersion = 5  // headers, delays, leases, delivery policies, tokens and messages over HTTP
	writtenVersion  = 6  // replicated queues whose durability is written
	routingVersion  = 7  // exchanges, priorities, idempotency keys, compression, the https port and AMQP
	groupsVersion   = 8  // message groups, routed dead letters, maximum lengths, headers exchanges and zones
	historyVersion  = 9  // history, streams, named readers, pauses, removals, moves and defaults for queues
	teamsVersion    = 10 // quotas, limits of clients, passwords, issuers and defaults for streams
	delaysVersion   = 11 // delayed and hashing exchanges, stored policies and the redo file
	sparedVersion   = 12 // dormant replicas, delay queues, and messages that a policy spares
)

func latestRelease() *release { return releases[len(releases)-1] }

// has reports whether the release has the features of a cluster version.
func (r *release) has(clusterVersion int) bool { return r.clusterVersion >= clusterVersion }

// earlier returns the releases before r.
func (r *release) earlier() []*release { return releases[:slices.Index(releases, r)] }

// upTo returns the releases before r, and r.
func (r *release) upTo() []*release { return releases[:slices.Index(releases, r)+1] }

func (r *release) file(name string) string { return filepath.Join("testdata", r.commit, name) }

// forRunningReleases is forEachRelease for a test that builds the release. Only the long tier builds the earlier ones.
func forRunningReleases(t *testing.T, since int, test func(*testing.T, *release)) {
	if !tier.IsLong() {
		since = latestRelease().clusterVersion
	}
	forEachRelease(t, since, test)
}

// forEachRelease runs test in parallel for every release that has the features of a cluster version.
func forEachRelease(t *testing.T, since int, test func(*testing.T, *release)) {
	for _, r := range releases {
		if r.has(since) {
			t.Run(r.commit, func(t *testing.T) {
				t.Parallel()
				test(t, r)
			})
		}
	}
}

// record is a generated file of testdata/COMMIT.
type record struct {
	file  string
	since int // the cluster version that a release needs for the file
	write func(*testing.T, *release)
}

func records() []record {
	return []record{
		{apiFile, delaysVersion, generateAPI},
		{surfaceFile, 1, generateSurface},
		{storesFile, 1, generateStores},
		{deliveryFile, deliveryVersion, generateDelivery},
		{clientsFile, deliveryVersion, generateClients},
		{backupArchive, deliveryVersion, generateBackup},
		{writtenFile, writtenVersion, generateWritten},
		{routingFile, routingVersion, generateRouting},
		{pythonFile, routingVersion, generatePython},
		{javaScriptFile, routingVersion, generateJavaScript},
		{groupsFile, groupsVersion, generateGroups},
		{historyFile, historyVersion, generateHistory},
		{teamsFile, teamsVersion, generateTeams},
		{delaysFile, delaysVersion, generateDelays},
		{sparedFile, sparedVersion, generateSpared},
	}
}

var generate = flag.Bool("generate", false, "write the files that are missing in testdata from their releases")

// TestGenerate writes each missing file of testdata/COMMIT from that release. It replaces none.
func TestGenerate(t *testing.T) {
	if !*generate {
		t.Skip("writes testdata; run it with -generate")
	}
	for _, r := range releases {
		must(t, os.MkdirAll(r.file(""), 0o755))
		for _, record := range records() {
			if _, err := os.Stat(r.file(record.file)); errors.Is(err, fs.ErrNotExist) && r.has(record.since) {
				t.Run(r.commit+"/"+record.file, func(t *testing.T) { record.write(t, r) })
			}
		}
	}
}

// source returns the directory of the released module.
func (r *release) source(t *testing.T) string {
	t.Helper()
	return r.cached(t, "source", func(path string) error {
		archive, err := runTool(moduleRoot, "git", "archive", r.commit)
		if err != nil {
			return fmt.Errorf("commit %s is needed: fetch the full history (git fetch --unshallow), "+
				"or put its sources into %s: %w", r.commit, filepath.Join(r.cacheDir(), "source"), err)
		}
		return untar(bytes.NewReader(archive), path)
	})
}

// binary returns weida as it was released.
func (r *release) binary(t *testing.T) string {
	t.Helper()
	source := r.source(t)
	return r.cached(t, "weida", func(path string) error { return goBuild(source, "./cmd/weida", path) })
}

func (r *release) cacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		dir = buildDir
	}
	return filepath.Join(dir, "weida-compat", r.commit)
}

// cached returns the path of name in the user's cache directory. If it is absent, create makes it at a temporary path
// first, so that another test process never sees half of it.
func (r *release) cached(t *testing.T, name string, create func(path string) error) string {
	t.Helper()
	r.building.Lock()
	defer r.building.Unlock()
	path := filepath.Join(r.cacheDir(), name)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	must(t, os.MkdirAll(r.cacheDir(), 0o700))
	tmp, err := os.MkdirTemp(r.cacheDir(), "tmp-") //nolint:usetesting // the rename needs the same file system
	must(t, err)
	defer func() { must(t, os.RemoveAll(tmp)) }()
	must(t, create(filepath.Join(tmp, name)))
	if err := os.Rename(filepath.Join(tmp, name), path); !errors.Is(err, fs.ErrExist) {
		must(t, err)
	}
	return path
}

func TestManualListsTheReleases(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(moduleRoot, "docs/operations/upgrade.md"))
	must(t, err)
	for _, r := range releases {
		row := fmt.Sprintf("| %s | %s | %d |", r.number, r.commit, r.clusterVersion)
		if !bytes.Contains(page, []byte(row)) || bytes.Contains(page, []byte("| "+r.number+" | this source")) {
			t.Errorf("the table of releases needs the row %s, and a later number for this source", row)
		}
	}
}
