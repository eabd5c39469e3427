package wire

// The frames of this file read a queue for a backup. They change nothing, and need the role admin.

// OpenInventory asks which messages a queue holds. The response is Offsets frames in order, then Inventory. Together
// they describe one moment after the request arrived.
type OpenInventory struct {
	Queue    string
	Group    uint64 // the queue's uid; a later queue of the same name is refused
	Producer string // the producer id to report on; may be empty
}

// Type is TypeOpenInventory.
func (*OpenInventory) Type() Type { return TypeOpenInventory }

func (f *OpenInventory) encode(e *enc) { e.text(f.Queue); e.uint(f.Group); e.text(f.Producer) }

func (f *OpenInventory) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Group = d.uint()
	f.Producer = d.text(IDMax, "producer id")
}

// Offsets says that a queue holds Count consecutive messages from the offset First on.
type Offsets struct{ First, Count uint64 }

// Type is TypeOffsets.
func (*Offsets) Type() Type { return TypeOffsets }

func (f *Offsets) encode(e *enc) { e.uint(f.First); e.uint(f.Count) }
func (f *Offsets) decode(d *dec) { f.First = d.uint(); f.Count = d.uint() }

// Inventory ends the response to OpenInventory.
type Inventory struct {
	Bytes uint64 // of the bodies that the queue holds
	// Missing is the producer's lowest sequence that is neither stored nor retired, and Next is above every sequence
	// that it has stored. Both are 1 for an unknown producer.
	Missing, Next uint64
}

// Type is TypeInventory.
func (*Inventory) Type() Type { return TypeInventory }

func (f *Inventory) encode(e *enc) { e.uint(f.Bytes); e.uint(f.Missing); e.uint(f.Next) }
func (f *Inventory) decode(d *dec) { f.Bytes = d.uint(); f.Missing = d.uint(); f.Next = d.uint() }

// OpenExport requests the messages from the offset From up to, but not including, End. The response is ExportData
// frames in offset order, then Done. Unlike a peek, it leaves out only messages that have left the queue: a body that
// cannot be read ends the stream with an error.
type OpenExport struct {
	Queue     string
	Group     uint64 // as in OpenInventory
	From, End uint64
}

// Type is TypeOpenExport.
func (*OpenExport) Type() Type { return TypeOpenExport }

func (f *OpenExport) encode(e *enc) { e.text(f.Queue); e.uint(f.Group); e.uint(f.From); e.uint(f.End) }

func (f *OpenExport) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Group = d.uint()
	f.From = d.uint()
	f.End = d.uint()
}

// ExportData is the next piece of a message's body. An empty body has one empty piece.
type ExportData struct {
	Offset uint64
	Length uint64 // of the whole body
	Data   []byte // at most InlineMax bytes
}

// Type is TypeExportData.
func (*ExportData) Type() Type { return TypeExportData }

func (f *ExportData) encode(e *enc) { e.uint(f.Offset); e.uint(f.Length); e.bytes(f.Data) }

func (f *ExportData) decode(d *dec) {
	f.Offset = d.uint()
	f.Length = d.uint()
	f.Data = d.bytes(InlineMax, "data")
}

// OpenExportAll is an OpenExport whose response also has MessageInfo frames.
type OpenExportAll OpenExport

// Type is TypeOpenExportAll.
func (*OpenExportAll) Type() Type { return TypeOpenExportAll }

func (f *OpenExportAll) encode(e *enc) { (*OpenExport)(f).encode(e) }
func (f *OpenExportAll) decode(d *dec) { (*OpenExport)(f).decode(d) }

// MessageInfo describes the next message of a response to OpenExportAll or OpenPeekAll. It is left out if it would have
// only the offset.
type MessageInfo struct {
	Offset  uint64
	Attempt uint64 // the deliveries made so far; 0 in a peek, whose Deliver has them
	Delay   uint64 // milliseconds until the message may be delivered
	TTL     uint64 // milliseconds until it expires, at least 1; 0 if it does not
	Dead    string // why it waits for the dead-letter queue, as in HeaderReason; empty if it does not
	Headers []byte // empty in a peek, whose Deliver has them

	Backup *BackupInfo // set only in a response to OpenBackup
}

// Type is TypeMessageInfo, or with Backup TypeBackupInfo.
func (f *MessageInfo) Type() Type {
	if f != nil && f.Backup != nil {
		return TypeBackupInfo
	}
	return TypeMessageInfo
}

func (f *MessageInfo) encode(e *enc) {
	e.uint(f.Offset)
	e.uint(f.Attempt)
	e.uint(f.Delay)
	e.uint(f.TTL)
	e.text(f.Dead)
	e.bytes(f.Headers)
	if f.Backup != nil {
		f.Backup.encode(e)
	}
}

func (f *MessageInfo) decode(d *dec) {
	f.Offset = d.uint()
	f.Attempt = d.uint()
	f.Delay = d.uint()
	f.TTL = d.uint()
	f.Dead = d.text(IDMax, "reason")
	f.Headers = d.bytes(largeHeadersMax, "headers")
	if f.Backup != nil {
		f.Backup.decode(d)
	}
}
