package fsync

// IsIO reports whether err is EIO.
//
// Deprecated: Use DeviceFailed.
func IsIO(err error) bool { return DeviceFailed(err) }
