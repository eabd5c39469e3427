package wire

// AskQueue requests a QueueInfo.
type AskQueue struct{ Queue string }

// Type is TypeAskQueue.
func (*AskQueue) Type() Type { return TypeAskQueue }

func (f *AskQueue) encode(e *enc) { e.text(f.Queue) }
func (f *AskQueue) decode(d *dec) { f.Queue = d.text(QueueMax, "queue name") }

// QueueInfo tells a publisher how much room a queue has.
type QueueInfo struct {
	// Description is JSON in the form of a queue in the admin API. Its name, uid and spec are set, and the counts of
	// its present messages, its consumers and its history.
	Description string
}

// Type is TypeQueueInfo.
func (*QueueInfo) Type() Type { return TypeQueueInfo }

func (f *QueueInfo) encode(e *enc) { e.text(f.Description) }
func (f *QueueInfo) decode(d *dec) { f.Description = d.text(InlineMax, "description") }
