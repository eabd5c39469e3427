package wire

// The frames of this file carry a message into a backup and out of it, with all that decides its future. They need the
// role admin.

// AgeSpared, in place of an age, says that the queue's time to live does not act on a message. The message is from
// before the policy that has set it. AgeSpared+n adds that n milliseconds are left of its earlier time to live. Below
// cluster version 12, both count as 1.
const AgeSpared = 100 * 365 * 24 * 60 * 60 * 1000

// Restored is what a restored message has beside the fields of an ordinary Publish.
type Restored struct {
	// Age is the milliseconds since the message's first publish. The queue's time to live counts from there.
	Age uint64
	// Dead is why the message waits for the dead-letter queue, as in HeaderReason; empty if it does not. A dead message
	// has no delay and no time to live.
	Dead     string
	Attempts uint64 // of a dead message
	// UntrustedOrigin says that neither a node nor an admin wrote the message's HeaderOriginQueue.
	UntrustedOrigin bool
}

func (r *Restored) encode(e *enc) {
	e.uint(r.Age)
	e.text(r.Dead)
	e.uint(r.Attempts)
	e.bool(r.UntrustedOrigin)
}

func (r *Restored) decode(d *dec) {
	r.Age = d.uint()
	r.Dead = d.text(IDMax, "reason")
	r.Attempts = d.uint()
	r.UntrustedOrigin = d.bool()
}

// OpenBackup is an OpenExportAll whose MessageInfo frames have Backup set.
type OpenBackup OpenExport

// Type is TypeOpenBackup.
func (*OpenBackup) Type() Type { return TypeOpenBackup }

func (f *OpenBackup) encode(e *enc) { (*OpenExport)(f).encode(e) }
func (f *OpenBackup) decode(d *dec) { (*OpenExport)(f).decode(d) }

// BackupInfo is what a response to OpenBackup adds to MessageInfo.
type BackupInfo struct {
	OwnTTL uint64 // milliseconds until the message's own time to live ends, at least 1; 0 if it has none
	// Age and UntrustedOrigin are as in Restored. Age is 0 unless the queue has a time to live.
	Age             uint64
	UntrustedOrigin bool
}

func (b *BackupInfo) encode(e *enc) { e.uint(b.OwnTTL); e.uint(b.Age); e.bool(b.UntrustedOrigin) }

func (b *BackupInfo) decode(d *dec) {
	b.OwnTTL = d.uint()
	b.Age = d.uint()
	b.UntrustedOrigin = d.bool()
}
