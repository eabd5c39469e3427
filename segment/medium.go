package segment

// Version 2 of the format adds medium bodies: bodies above InlineMax that are stored in a segment. Only three records
// have version 2: a medium body, the header of a batch that holds one, and a footer that has a row for one. A log
// without medium bodies is therefore of version 1, byte for byte.

const (
	// VersionMedium is the format version of the records that medium bodies need.
	VersionMedium = 2
	// MediumMax is the size limit of a medium body, in bytes.
	MediumMax = 1 << 20
	// MediumBatchMax is the size limit of a batch that holds a medium body, in bytes.
	MediumBatchMax = BatchMax + MediumMax
)

// IsMedium reports whether a body of n bytes has the size of a medium body.
func IsMedium(n int64) bool { return n > InlineMax && n <= MediumMax }

// versionOf returns the format version of a record, given whether it is or covers a medium body.
func versionOf(medium bool) uint8 {
	if medium {
		return VersionMedium
	}
	return Version
}

// batchLimit returns the size limit of a batch whose header has format version v.
func batchLimit(v uint8) int64 {
	if v == VersionMedium {
		return MediumBatchMax
	}
	return BatchMax
}

// inVersion returns the bounds of a record of kind k and format version v.
func (s spec) inVersion(v uint8, k Kind) spec {
	if v == VersionMedium && k == KindBody {
		s.min, s.max = bodyPrefix+InlineMax+1, bodyPrefix+MediumMax
	}
	return s
}

// medium reports whether the row is that of a medium body.
func (r Row) medium() bool { return r.Kind == KindBody && r.Size > SizeOf(bodyPrefix+InlineMax) }

// sizeMax returns the size limit of the record that a row of this kind points to.
func (r Row) sizeMax() int64 {
	if r.Kind == KindBody {
		return SizeOf(bodyPrefix + MediumMax)
	}
	return BatchMax
}
