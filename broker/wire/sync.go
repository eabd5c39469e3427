package wire

// Sync, on a stream that began with OPEN_PACED, asks for a Sync in return. The leader sends that once it has proposed
// the stream's earlier credit, so a message that is published afterwards follows that credit in the log.
type Sync struct{}

// Type is TypeSync.
func (*Sync) Type() Type { return TypeSync }

func (*Sync) encode(*enc) {}
func (*Sync) decode(*dec) {}
