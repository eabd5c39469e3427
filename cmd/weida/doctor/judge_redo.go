package doctor

import "weida/broker/api/status"

// lacksRedo reports whether the node is known to have no setting redo. A store that has stopped does not show it.
func lacksRedo(f *Facts) bool { return !f.Redo && (f.Config != "" || f.Store.Absent) }

func redoFile(f *Facts) Check {
	d := &f.Builds.Disk
	switch {
	case d.Redo == status.RedoUnavailable:
		return warn(status.RedoRemedy, "the node runs, but %s", status.RedoFault)
	case d.Redo == status.RedoOn:
		return ok("the running node uses it")
	case f.Redo && f.Builds.Node != nil:
		return warn("restart the node", "the node file has the setting, and the node has started without it")
	case f.Redo:
		return ok("the node file has the setting")
	case status.RedoWouldHelp(d):
		return warn(status.RedoAdvice, "the node has none, and its disk is the limit: a flush of %d logs takes %d ms",
			d.SaturatedLogs, d.SaturatedFlushMS)
	case lacksRedo(f):
		return ok("none; each log is flushed by itself")
	}
	return skipped("no node file was given; use --config")
}
