package cluster

import (
	"context"

	"weida/broker/cluster/slownode"
	"weida/broker/nodecall"
)

// slowRequest carries a node's report to another node's monitor.
type slowRequest struct {
	From   uint64          `json:"from"`
	Report slownode.Report `json:"report"`
}

var exchangeReports = nodecall.Declare(&calls, "slow",
	func(m *Manager, _ context.Context, r slowRequest) (slownode.Report, error) {
		return m.Slow.Receive(r.From, r.Report), nil
	})

// watchOwnSpeed makes the node give up its leaderships while it is much slower than its peers.
func (m *Manager) watchOwnSpeed(ctx context.Context) {
	monitor := &m.Slow
	monitor.Self, monitor.Links = uint64(m.Peers.Number()), m.linkPackets
	monitor.Exchange = func(ctx context.Context, to uint64, own slownode.Report) (slownode.Report, error) {
		return exchangeReports.On(ctx, m.Members, to, slowRequest{monitor.Self, own})
	}
	monitor.Changed = func(sign slownode.Sign) {
		if m.Replicas.host.SetSlow(sign != ""); sign != "" {
			m.c.Dir.Log.Warn("this node is much slower than its peers, so they lead where they can", "sign", sign)
		} else {
			m.c.Dir.Log.Info("this node is no longer slow")
		}
	}
	monitor.Run(ctx)
}

func (m *Manager) linkPackets() map[uint64]slownode.Packets {
	links := make(map[uint64]slownode.Packets)
	for _, l := range m.Peers.Links().Stats() {
		if l.Up {
			links[uint64(l.Node)] = slownode.Packets{Sent: int64(l.PacketsSent), Lost: int64(l.PacketsLost)}
		}
	}
	return links
}
