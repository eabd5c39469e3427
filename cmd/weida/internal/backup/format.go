package backup

import (
	"context"

	"weida/broker/control"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/exit"
)

// A cluster that can still return to the previous release gets backups which that release can restore.

// atPreviousVersion reports whether the cluster has the version of the previous release.
func (b *backupRun) atPreviousVersion(ctx context.Context) (bool, error) {
	cluster, err := b.api.BriefCluster(ctx)
	if err != nil {
		return false, err
	}
	return cluster.ClusterVersion.Current < control.MaxClusterVersion, nil
}

// checkFormat fails a file of the previous format if the version has risen since it began. The file may then have
// messages which that format cannot describe.
func (b *backupRun) checkFormat(ctx context.Context, header *archive.Header) error {
	if !header.Previous {
		return nil
	}
	if still, err := b.atPreviousVersion(ctx); err != nil || still {
		return err
	}
	return exit.Errorf(exit.Refused, "the cluster version rose during the backup; take it again")
}
