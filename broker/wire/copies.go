package wire

// The frames of this file tell a backup which dead messages have reached some of their targets.

// CopiedToMax bounds Publish.CopiedTo.
const CopiedToMax = 1024

// OpenCopies asks which queues have copies of a queue's dead messages. The response is Copies frames, then Done. It
// changes nothing, and needs the role admin.
type OpenCopies struct {
	Queue string
	Group uint64 // as in OpenInventory
}

// Type is TypeOpenCopies.
func (*OpenCopies) Type() Type { return TypeOpenCopies }

func (f *OpenCopies) encode(e *enc) { e.text(f.Queue); e.uint(f.Group) }
func (f *OpenCopies) decode(d *dec) { f.Queue = d.text(QueueMax, "queue name"); f.Group = d.uint() }

// Copies says that the queue with the uid Target has stored the dead messages among Count offsets from First on. The
// frames rise in Target, and then in offset.
type Copies struct{ Target, First, Count uint64 }

// Type is TypeCopies.
func (*Copies) Type() Type { return TypeCopies }

func (f *Copies) encode(e *enc) { e.uint(f.Target); e.uint(f.First); e.uint(f.Count) }
func (f *Copies) decode(d *dec) { f.Target = d.uint(); f.First = d.uint(); f.Count = d.uint() }
