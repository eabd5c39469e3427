// Package simplelog is for users who need a write-ahead log: append records, read them by index, and trim the old ones.
//
//	log, err := simplelog.Open("data")
//	index, err := log.Append([]byte("hello")) // returns when the record is flushed
//	record, err := log.Read(index)
//	err = log.Trim(index)
//	err = log.Close()
//
// Records have consecutive indexes, from 1 on. Any goroutine may call any method. Appends that wait at the same time
// share one flush, and so do the logs of one [Store]. The package needs Linux 5.8 or later.
//
// # Evidence
//
// [Log.Append] returns when its record is Flushed: the record and all before it survive a power cut.
// [Log.AppendWritten] returns when its record is Written: it survives the death of the process. It survives a power cut
// only after the next flush.
//
// After a crash, a log has no gaps. It ends at or after the last record with such evidence. The index of a record that
// was lost is used again.
//
// # Failures
//
// A full disk refuses an append with fsync.ErrDiskFull, and the log stays usable. After a failed flush the error is
// fsync.ErrPoisoned: the record may or may not be stored, and the log takes no more until it is opened again. Damage is
// never returned as a record, and never cut off as if it were an unfinished write. Its error is a
// *segment.CorruptError.
//
// The files are those of package wal, which also has what a replicated log needs.
package simplelog
