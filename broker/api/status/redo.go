package status

// The values of Disk.Redo.
const (
	RedoOn          = "on"
	RedoUnavailable = "unavailable" // the file could not be created, or has failed
)

// ReasonRedoUnavailable is the reason of the notice about a node that has the setting redo, and no working redo file.
const ReasonRedoUnavailable = "RedoUnavailable"

// The texts that the notices share with the doctor.
const (
	RedoAdvice = "set `redo: true` in its node file and restart it, so that one write confirms many queues"
	RedoFault  = "its redo file could not be created or has failed, so it flushes each log by itself"
	RedoRemedy = "look for redo in its log, free space or check the disk, and restart it"
)

// redoHelpsLogs is from how many logs in a round on the requests for them are worth saving. A round of a few logs is
// long because of its bytes or a slow device, and the redo file changes neither.
const redoHelpsLogs = 8

// RedoWouldHelp reports whether a disk is saturated by many logs, on a node without the setting redo.
func RedoWouldHelp(d *Disk) bool { return d.Redo == "" && d.SaturatedLogs >= redoHelpsLogs }

func (c *Cluster) redoNotices() (list []Notice) {
	for i := range c.Facts {
		if f := &c.Facts[i]; f.Disk != nil && f.Disk.Redo == RedoUnavailable {
			list = append(list, Notice{
				Object: "node/" + c.nameOf(f), State: "degraded", Reason: ReasonRedoUnavailable,
				Message: RedoFault + "; " + RedoRemedy,
			})
		}
	}
	return list
}
