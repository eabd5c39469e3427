package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"weida/broker/cluster"
	"weida/broker/cluster/recovery"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/fsync"
)

// RecoveryPlan says what each survivor holds, which log continues each group, and what may be lost.
type RecoveryPlan = recovery.Plan

// RecoveryGroup is a RecoveryPlan's part for the control group or one queue.
type RecoveryGroup = recovery.Group

// Recovery continues a cluster from the data directories of stopped nodes: a minority, or copies of different ages.
// Call AddDirectory for each survivor on this host, AddSurvey for each other one, and then Plan, Check and Apply. Only
// Apply changes anything. The zero value is ready, and the caller must close it.
type Recovery struct {
	dirs    []*recovery.Directory
	configs []Config // of dirs
	surveys []*recovery.Survey
	record  *recovery.Record
}

// AddDirectory locks and reads the data directory of a node. It uses Name, Dir, Identity, Seeds, Join and Keep.
func (r *Recovery) AddDirectory(c Config) error {
	if len(c.Seeds) == 0 && c.Join == nil {
		return errors.New("the node has no seeds and is a cluster of its own, so it has no majority to lose; start it")
	}
	if c.test.Files == nil {
		c.test.Files = fsync.OS()
	}
	c.Log = slog.New(slog.DiscardHandler)
	d, err := recovery.Open(datadir.Dir{FS: c.test.Files, Path: c.Dir, Log: c.Log}, c.Name, c.Identity)
	if err != nil {
		return err
	}
	r.dirs, r.configs = append(r.dirs, d), append(r.configs, c)
	return nil
}

// Survey describes the i-th directory for AddSurvey on another host. It holds no secret and no message body.
func (r *Recovery) Survey(i int) ([]byte, error) { return r.dirs[i].Survey.Encode() }

// AddSurvey adds a survivor whose directory is on another host.
func (r *Recovery) AddSurvey(encoded []byte) error {
	s, err := recovery.DecodeSurvey(encoded)
	if err == nil {
		r.surveys = append(r.surveys, s)
	}
	return err
}

// Plan returns the plan for the survivors that were added. begun says that all directories follow it already.
func (r *Recovery) Plan() (plan *RecoveryPlan, begun bool, err error) {
	if r.record, err = recovery.NewPlan(r.dirs, r.surveys); err != nil {
		return nil, false, err
	}
	plan = &r.record.Plan
	return plan, !slices.ContainsFunc(r.dirs, func(d *recovery.Directory) bool { return !d.Follows(plan) }), nil
}

// Check dials the other members. It fails if one that would be given up is running, or a majority is.
func (r *Recovery) Check(ctx context.Context) error {
	var seeds []control.Seed
	for i := range r.configs {
		seeds = append(seeds, r.configs[i].members()...)
	}
	return recovery.CheckStopped(ctx, &r.record.Plan, r.dirs, seeds)
}

// Apply carries the plan out in the directories on this host. If it is interrupted, a new Recovery of the same
// survivors completes it.
func (r *Recovery) Apply() error {
	for i, d := range r.dirs {
		pending, err := d.Begin(r.record)
		if err == nil && pending {
			var s storage
			if err = s.open(&r.configs[i]); err == nil {
				_, err = cluster.FinishRecovery(d.Dir, s.store, false)
			}
			err = errors.Join(err, s.close())
		}
		if err != nil {
			return fmt.Errorf("recover %s: %w", d.Dir.Path, err)
		}
	}
	return nil
}

// Close releases the directories.
func (r *Recovery) Close() (err error) {
	for _, d := range r.dirs {
		err = errors.Join(err, d.Close())
	}
	return err
}
