package segment

import (
	"errors"
	"fmt"
	"io"
)

// sectorSize divides every size that a file system gives a preallocated file by itself, in bytes.
const sectorSize = 512

// Sizes are those of the writer's files, in bytes: preallocated to First, and doubled before a write needs it, up to
// Full.
type Sizes struct{ First, Full int64 }

// CheckFileEnd tells a file that was cut short from a tail that a crash has torn, which Recover cannot: the promises
// went with the bytes. end is where Recover found the part's log to end, boot the present one.
//
// It returns a *CorruptError if the file ends there, or inside the batch that stands there, in a way that no crash
// leaves: room is allocated before it is written to, so only a power cut takes a size back, and only to one that the
// file had. Any other error is the reader's.
func CheckFileEnd(p Part, end int64, boot Boot, sizes Sizes) error {
	if p.Limit > 0 || p.Size-end >= BatchMax {
		return nil
	}
	var buf [batchRecord]byte
	n, err := p.R.ReadAt(buf[:], end)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("segment: read at %v: %w", Position{p.File.Segment, end}, err)
	}
	h, bad := parseBatchHead(buf[:n], p.File, p.File.seed(), end)
	inside := bad.code == sound && end+h.size > p.Size
	never := p.Size < sizes.First || p.Size < sizes.Full && p.Size%sectorSize != 0
	if inside && h.stamp.Boot == boot || never && (inside || n < len(buf)) {
		return &CorruptError{
			Group: p.File.Group, At: Position{p.File.Segment, p.Size},
			Cause: "the file was cut short here, as no crash does it; what stood behind may have been confirmed",
		}
	}
	return nil
}
