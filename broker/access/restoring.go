package access

import (
	"context"
	"errors"

	"weida/broker/endpoint"
)

// ErrRestoring says that the cluster replaces a lost one, and serves no application yet. Every port reports it in a way
// that clients retry. No key or token counts as unknown meanwhile, because its client may be about to be restored.
var ErrRestoring = errors.New("the cluster is being restored from a backup; try again later")

// AwaitRestore makes a table that is not yet in use refuse applications, until its Follower sees the restore's end.
func (t *Table) AwaitRestore() { t.restoring.Store(true) }

// Restoring reports whether applications get ErrRestoring. The restore may have ended just now through another node, so
// this node catches up before it says so.
func (t *Table) Restoring(ctx context.Context) bool {
	if t.restoring.Load() {
		t.Refresh(ctx)
	}
	return t.restoring.Load()
}

// restorable are Keys that may wait for a restore.
type restorable interface{ Restoring(context.Context) bool }

// awaitsRestore reports whether a credential gets ErrRestoring. Only the admins of the trust list and the nodes do not.
func (l *Logins) awaitsRestore(ctx context.Context, credential Credential) bool {
	keys, ok := l.keys.(restorable)
	if !ok {
		return false
	}
	who, known := l.keys.Lookup(credential.Key)
	return (!known || who.Name != "" || who.Role == endpoint.RoleClient) && keys.Restoring(ctx)
}
