package wal

import "weida/segment"

// CommitIndex returns the greatest index that the log was told is committed. Owner only.
func (l *Log) CommitIndex() segment.Index { return l.commit }

// WriteCommitIndex appends a batch that holds nothing but a commit index, which is at most the last index. The batch
// survives a kill of the process at once, and a power cut after the next flush. It follows the entries that it covers,
// so recovery never finds it without them. The errors are those of Append. Owner only.
//
// A file cannot be closed while it has unflushed writes. The batch is therefore flushed if descriptors are scarce.
func (l *Log) WriteCommitIndex(i segment.Index) error {
	if err := l.Append(&Append{Commit: min(i, l.last.Index)}); err != nil {
		return err
	}
	if l.files.halfFull() {
		l.RequestFlush()
	}
	return nil
}

// halfFull reports whether more than half of the limit is in use.
func (c *fileCache) halfFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.limit > 0 && c.files.Len() > c.limit/2
}
