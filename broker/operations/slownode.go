package operations

import (
	"context"

	"weida/broker/cluster/slownode"
)

// slowRequest carries a node's report to another node's monitor.
type slowRequest struct {
	From   uint64          `json:"from"`
	Report slownode.Report `json:"report"`
}

var exchangeReports = nodeFunc("slow",
	func(o *Node, _ context.Context, r slowRequest) (slownode.Report, error) {
		return o.slow.Receive(r.From, r.Report), nil
	})

// watchOwnSpeed makes the node give up its leaderships while it is much slower than its peers.
func (o *Node) watchOwnSpeed(ctx context.Context) {
	m := &o.slow
	m.Self, m.Links = uint64(o.cluster.Peers.Number()), o.linkPackets
	m.Exchange = func(ctx context.Context, to uint64, own slownode.Report) (slownode.Report, error) {
		return exchangeReports.on(ctx, o, to, slowRequest{m.Self, own})
	}
	m.Changed = func(sign slownode.Sign) {
		if o.c.Host.SetSlow(sign != ""); sign != "" {
			o.c.Log.Warn("this node is much slower than its peers, so they lead where they can", "sign", sign)
		} else {
			o.c.Log.Info("this node is no longer slow")
		}
	}
	m.Run(ctx)
}

func (o *Node) linkPackets() map[uint64]slownode.Packets {
	links := make(map[uint64]slownode.Packets)
	for _, l := range o.cluster.Peers.Links().Stats() {
		if l.Up {
			links[uint64(l.Node)] = slownode.Packets{Sent: int64(l.PacketsSent), Lost: int64(l.PacketsLost)}
		}
	}
	return links
}
