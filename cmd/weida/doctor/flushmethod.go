package doctor

import "weida/fsync"

func lookFlushMethod(m *Mount) FlushMethod {
	if m.Why != "" {
		return FlushMethod{Why: m.Why}
	}
	method, err := fsync.DetectMethod(m.Looked)
	if err != nil {
		return FlushMethod{Why: err.Error()}
	}
	return FlushMethod{SyncFS: method.Strategy == fsync.Whole, Reason: method.Reason}
}

func flushMethod(m *FlushMethod) Check {
	switch {
	case m.Why != "":
		return skipped(m.Why)
	case m.SyncFS:
		return ok("one flush for all queues: %s", m.Reason)
	}
	return warn("if many queues are busy at once, use ext4 or xfs on Linux 5.17 or later, where they share one flush",
		"one fdatasync for each file: %s", m.Reason)
}
