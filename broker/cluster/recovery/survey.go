// Package recovery continues a cluster from the data directories of a minority, or from copies of different ages.
//
// It works on stopped nodes, which may be on different hosts:
//
//	Directory.Survey, on each survivor ─▶ NewPlan, from all surveys ─▶ Record.Apply, on each survivor
//
// A Plan depends only on the surveys, so every host computes the same one. For each group it keeps the log whose last
// entry has the highest term, and then the highest index. That log holds every committed entry that any survivor has.
// All other logs are set aside. The package rewrites only the control log; the nodes take their queues' logs over when
// they start (control.Recovering).
//
// docs/operations/recovery.md describes the result.
package recovery

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/broker/queue/pool"
	"weida/fsync"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// surveyFormat is the version of a Survey's encoding, and of the rules that make a Plan of it.
const surveyFormat = 1

// Survey is what one data directory holds. It has no secret and no message body.
type Survey struct {
	Format   int    `json:"format"`
	Name     string `json:"name"` // from the node file
	Key      string `json:"key"`
	Disk     string `json:"disk"`
	Logs     []Log  `json:"logs"`
	Registry []byte `json:"registry"` // a snapshot after the last entry of the control log; nil if that is unreadable
	Fenced   Fence  `json:"fenced"`   // by earlier recoveries
}

// Log is one group's log in a data directory.
type Log struct {
	Group uint64 `json:"group"`
	Term  uint64 `json:"term"`  // of the last entry
	Index uint64 `json:"index"` // of the last entry
	// Messages are unsettled and have their body. Discarded ones lack it.
	Messages   uint64 `json:"messages"`
	Discarded  uint64 `json:"discarded"`
	NextOffset uint64 `json:"nextOffset"`
	Damage     string `json:"damage,omitempty"` // why the log cannot be used
}

// Fence lists the nodes and the data directories that recoveries have excluded.
type Fence struct {
	Keys  []string `json:"keys,omitempty"`
	Disks []string `json:"disks,omitempty"`
}

// Digest identifies what a plan takes from the survey. A start and a stop that store no entry leave it unchanged.
func (s *Survey) Digest() string {
	b := fmt.Appendf(nil, "%s %s %x %q %q\n", s.Key, s.Disk, sha256.Sum256(s.Registry), s.Fenced.Keys, s.Fenced.Disks)
	for _, l := range s.Logs {
		b = fmt.Appendf(b, "%d %d %d %d %t\n", l.Group, l.Term, l.Index, l.Discarded, l.Damage == "")
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}

// surveyFile is the form in which a Survey travels between hosts.
type surveyFile struct {
	Digest string `json:"digest"`
	Survey
}

// Encode returns the content of a survey file.
func (s *Survey) Encode() ([]byte, error) {
	b, err := json.MarshalIndent(surveyFile{s.Digest(), *s}, "", "  ")
	return append(b, '\n'), err
}

// DecodeSurvey reads what Encode wrote.
func DecodeSurvey(b []byte) (*Survey, error) {
	var f surveyFile
	switch err := json.Unmarshal(b, &f); {
	case err != nil:
		return nil, fmt.Errorf("it is not a survey, or is cut short: %w", err)
	case f.Format != surveyFormat:
		return nil, fmt.Errorf("it is a survey of format %d, and this build reads format %d", f.Format, surveyFormat)
	case f.Digest != f.Survey.Digest():
		return nil, errors.New("the survey is damaged or was edited")
	}
	return &f.Survey, nil
}

// StoredRegistry returns the registry at the end of a directory's control log. It changes nothing. ok is false if the
// directory has no sound one.
func StoredRegistry(dir datadir.Dir, id *endpoint.Identity) (state *control.State, ok bool) {
	in, err := wal.InspectStore(dir.FS, dir.Path)
	if err != nil {
		return nil, false
	}
	in.Groups = slices.DeleteFunc(in.Groups, func(g raftstore.GroupID) bool { return g != registry.GroupID })
	s, err := takeSurvey(dir, &in, id)
	if err != nil || s.Registry == nil {
		return nil, false
	}
	state, err = s.registry()
	return state, err == nil
}

// takeSurvey reads a locked data directory, including every live body. It changes nothing.
func takeSurvey(dir datadir.Dir, in *wal.Inspection, id *endpoint.Identity) (*Survey, error) {
	key, err := keyOf(dir, id)
	if err != nil {
		return nil, err
	}
	boot, err := fsync.BootID(dir.Path)
	if err != nil {
		return nil, err
	}
	files, err := wal.Replayed(dir.FS, dir.Path)
	if err != nil {
		return nil, err
	}
	root, err := dir.FS.OpenDir(dir.Path)
	if err != nil {
		return nil, err
	}
	flusher := fsync.NewFlusher(fsync.Options{Root: root}) // after a crash, a log is read as the disk has it
	flusher.Start()
	o := wal.Options{Flusher: flusher, Boot: segment.Boot(boot), OpenFiles: openFiles}
	s := &Survey{Format: surveyFormat, Key: key.String(), Disk: hex.EncodeToString(in.Identity.Disk[:])}
	for _, g := range in.Groups {
		l := Log{Group: uint64(g)}
		err := in.ViewLog(files, g, o, func(log *wal.Log) error { return s.read(log, &l) })
		var corrupt *segment.CorruptError
		if errors.As(err, &corrupt) || errors.Is(err, fs.ErrNotExist) || fsync.DeviceFailed(err) {
			l = Log{Group: uint64(g), Damage: err.Error()}
		} else if err != nil {
			return nil, errors.Join(err, flusher.Close())
		}
		s.Logs = append(s.Logs, l)
	}
	return s, flusher.Close()
}

// read fills in l, and the registry if the log is the control group's.
func (s *Survey) read(log *wal.Log, l *Log) error {
	l.Term, l.Index = uint64(log.Last().Term), uint64(log.Last().Index)
	if raftstore.GroupID(l.Group) == registry.GroupID {
		state, err := registry.Replay(&raftstore.LogReader{Log: log})
		if err == nil && len(state.Nodes()) > 0 {
			s.Registry = state.Snapshot()
		}
		return err
	}
	kept, err := pool.PreviewOf(&raftstore.LogReader{Log: log})
	l.Messages = kept.Messages
	l.Discarded = kept.Discarded
	l.NextOffset = kept.NextOffset
	return err
}

// log returns the survey's log of a group, or nil.
func (s *Survey) log(group uint64) *Log {
	i, ok := slices.BinarySearchFunc(s.Logs, group, func(l Log, g uint64) int { return cmp.Compare(l.Group, g) })
	if !ok {
		return nil
	}
	return &s.Logs[i]
}

// registry decodes the survey's registry.
func (s *Survey) registry() (*control.State, error) {
	state, err := control.Restore(s.Registry)
	if err != nil {
		return nil, fmt.Errorf("the registry of %s: %w", s.Name, err)
	}
	return state, nil
}

// keyOf returns the fingerprint of id or, if that is nil, of the key in a data directory.
func keyOf(dir datadir.Dir, id *endpoint.Identity) (f endpoint.Fingerprint, err error) {
	if id != nil {
		return id.Fingerprint(), nil
	}
	b, err := dir.Read("node.key")
	if err != nil {
		return f, err
	}
	key, err := endpoint.ParseKey(b)
	if err != nil {
		return f, fmt.Errorf("node.key in %s is missing or damaged: %w; a start of the node restores it", dir.Path, err)
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	return sha256.Sum256(public), err
}
