package status

import (
	"fmt"
	"time"

	"weida/broker/wire"
)

// MessageTime is the layout of the time at which a message was published.
const MessageTime = "2006-01-02T15:04:05.000Z07:00"

// History is what a queue keeps for its readers. It has no names, because any user of the queue sees it.
type History struct {
	First            uint64  `json:"first"` // the lowest offset
	End              uint64  `json:"end"`   // the offset of the next message
	Messages         uint64  `json:"messages"`
	Bytes            uint64  `json:"bytes"` // as spec.history.bytes counts them
	OldestAgeSeconds float64 `json:"oldestAgeSeconds"`
	Connected        uint64  `json:"connected"` // readers, with or without a name
	Named            int     `json:"named"`     // stored positions
	Held             int     `json:"held"`      // those of them that a stream or a lease has
	MaxLag           uint64  `json:"maxLag"`    // of the stored positions
	TotalLag         uint64  `json:"totalLag"`
	Missed           uint64  `json:"missed"` // messages that were cut or lost before a reader got them, on this node

	// These also cover the connected readers without a name.
	SlowestLag        uint64  `json:"slowestLag"`
	SlowestLagSeconds float64 `json:"slowestLagSeconds"`
	AtRisk            int     `json:"atRisk"`                   // readers with Reader.AtRisk
	Overtaken         int     `json:"overtaken"`                // those of them whose next message is cut
	MissedRecently    bool    `json:"missedRecently,omitempty"` // Missed has risen in the last ten minutes
}

// HistoryOf describes a history at a time.
func HistoryOf(info wire.HistoryInfo, readers []wire.ReaderInfo, now time.Time) *History {
	return HistoryWith(info, ReadersOf(readers, info.First, info.End), now)
}

// HistoryWith is HistoryOf for readers that are described already, and may lack a name.
func HistoryWith(info wire.HistoryInfo, readers []Reader, now time.Time) *History {
	h := &History{
		First: info.First, End: info.End, Messages: info.Messages, Bytes: info.Bytes, Connected: info.Connected,
		Missed: info.Missed,
	}
	if info.Messages > 0 && info.Oldest > 0 {
		h.OldestAgeSeconds = max(now.Sub(time.UnixMilli(int64(info.Oldest))).Seconds(), 0)
	}
	for _, r := range readers {
		h.SlowestLag = max(h.SlowestLag, r.Lag)
		if r.LagSeconds != nil {
			h.SlowestLagSeconds = max(h.SlowestLagSeconds, *r.LagSeconds)
		}
		if r.Name != "" {
			h.Named++
			h.MaxLag, h.TotalLag = max(h.MaxLag, r.Lag), h.TotalLag+r.Lag
		}
		if r.Name != "" && r.Connected {
			h.Held++
		}
		if r.AtRisk {
			h.AtRisk++
		}
		if r.AtRisk && r.Missed > 0 {
			h.Overtaken++
		}
	}
	return h
}

// Reader is a position in a history that is stored under a name, or that of a connected reader without a name.
type Reader struct {
	Name      string `json:"name"`
	Cursor    string `json:"cursor"`
	Offset    uint64 `json:"offset"` // of its next message
	Lag       uint64 `json:"lag"`    // the messages from there on
	Missed    uint64 `json:"missed"` // of Lag: those that are cut
	Connected bool   `json:"connected"`

	LagSeconds *float64 `json:"lagSeconds,omitempty"` // the age of its next message; 0 without one
	AtRisk     bool     `json:"atRisk,omitempty"`     // that message is cut, or has used four fifths of a limit
	Holder     string   `json:"holder,omitempty"`     // the client that is connected, for people
}

// ReaderAt describes a reader whose next message has an offset, in a history with the offsets from first up to end.
func ReaderAt(r wire.ReaderInfo, next, first, end uint64) Reader {
	return Reader{
		Name: r.Name, Cursor: r.Cursor.String(), Offset: next, Lag: end - min(next, end), Missed: first - min(next, first),
		Connected: r.Held,
	}
}

// ReadersOf describes the named readers of a history that has the offsets from first up to end.
func ReadersOf(readers []wire.ReaderInfo, first, end uint64) []Reader {
	list := make([]Reader, len(readers))
	for i, r := range readers {
		list[i] = ReaderAt(r, r.Cursor.Offset, first, end)
	}
	return list
}

// historyNotices lists the nodes whose disk would fill up before their queues cut history by size.
func (c *Cluster) historyNotices() (list []Notice) {
	type limits struct {
		sum     float64 // an integer could overflow
		highest uint64
		queue   string // that has the highest
	}
	byNode := make(map[string]limits)
	for i := range c.Registry.Queues {
		q := &c.Registry.Queues[i]
		limit := q.Spec.History.Bytes
		if limit == 0 {
			continue
		}
		for _, r := range q.Status.Placement {
			node := c.nameOfKey(r.Node)
			l := byNode[node]
			if l.sum += float64(limit); limit > l.highest {
				l.highest, l.queue = limit, q.Metadata.Name
			}
			byNode[node] = l
		}
	}
	for i := range c.Facts {
		node, disk := c.nameOf(&c.Facts[i]), c.Facts[i].Disk
		if disk == nil || disk.TotalBytes == 0 {
			continue
		}
		if l, room := byNode[node], float64(max(disk.TotalBytes-disk.ReserveBytes, 0)); l.sum > room {
			list = append(list, Notice{
				Object: "node/" + node, State: "overcommitted", Reason: "HistoryLimits", Message: fmt.Sprintf(
					"its queues may keep %.1f GiB of history, and its disk holds %.1f GiB; lower spec.history.bytes, "+
						"which is highest in %q, or enlarge the disk", l.sum/(1<<30), room/(1<<30), l.queue),
			})
		}
	}
	return list
}
