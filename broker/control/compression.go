package control

// Compression names the codec for a queue's new messages. A stored spec has "" for none.
type Compression string

// The values of QueueSpec.Compression. CompressionS2 and CompressionZstd need MaintenanceVersion.
const (
	CompressionNone Compression = "none"
	CompressionS2   Compression = "s2"
	CompressionZstd Compression = "zstd"
)

func (c Compression) isCodec() bool { return c == CompressionS2 || c == CompressionZstd }
