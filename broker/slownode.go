package broker

import (
	"context"
	"errors"

	"weida/broker/internal/slownode"
	"weida/internal/cluster/feature"
)

// slowRequest carries a node's report to another node's monitor.
type slowRequest struct {
	From   uint64          `json:"from"`
	Report slownode.Report `json:"report"`
}

// watchOwnSpeed makes the node give up its leaderships while it is much slower than its peers.
func (v *adminView) watchOwnSpeed(ctx context.Context) {
	m := &v.slow
	m.Self, m.Links = uint64(v.cluster.Peers.Number()), v.linkPackets
	m.Exchange = func(ctx context.Context, to uint64, own slownode.Report) (slownode.Report, error) {
		if v.cluster.Version() < feature.SlowNodes {
			return slownode.Report{}, errors.ErrUnsupported
		}
		reply, err := v.ask(ctx, to, nodeRequest{Op: "slow", Slow: slowRequest{m.Self, own}})
		return reply.Slow, err
	}
	m.Changed = func(sign slownode.Sign) {
		if v.storage.host.SetSlow(sign != ""); sign != "" {
			v.c.Log.Warn("this node is much slower than its peers, so they lead where they can", "sign", sign)
		} else {
			v.c.Log.Info("this node is no longer slow")
		}
	}
	m.Run(ctx)
}

func (v *adminView) linkPackets() map[uint64]slownode.Packets {
	links := make(map[uint64]slownode.Packets)
	for _, l := range v.cluster.Peers.Links().Stats() {
		if l.Up {
			links[uint64(l.Node)] = slownode.Packets{Sent: int64(l.PacketsSent), Lost: int64(l.PacketsLost)}
		}
	}
	return links
}
