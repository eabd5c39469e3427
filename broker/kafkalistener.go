package broker

import (
	"errors"
	"fmt"
	"net"

	"weida/broker/admin/kafkaquorum"
	"weida/broker/api/status"
	"weida/broker/endpoint"
	"weida/internal/host/socket"
)

// KafkaListener configures the read-only port for Kafka's admin clients. The port has no authentication.
type KafkaListener struct {
	// Listen is the TCP address, on any interface. Port 0 takes a free one; "" disables the listener.
	Listen string
	// Advertise is the host:port at which clients reach Listen. It is needed behind address translation.
	Advertise string
}

func (k KafkaListener) check() error {
	if k == (KafkaListener{}) {
		return nil
	}
	if k.Listen == "" {
		return errors.New("kafka.advertise is set without kafka.listen; nothing was started")
	}
	if _, _, err := net.SplitHostPort(k.Listen); err != nil {
		return fmt.Errorf("kafka.listen: %.80q is not of the form HOST:PORT; nothing was started", k.Listen)
	}
	if err := kafkaquorum.CheckAdvertise(k.Advertise); k.Advertise != "" && err != nil {
		return fmt.Errorf("kafka.advertise: %w; nothing was started", err)
	}
	return nil
}

// listenKafka opens the Kafka listener, if it is configured. The HTTP ports must be set up.
func (n *Node) listenKafka() error {
	k := n.c.Kafka
	if k.Listen == "" {
		return nil
	}
	l, err := socket.ListenTCP(k.Listen)
	if err != nil {
		return &endpoint.AddressError{Addr: k.Listen, Err: err}
	}
	n.kafka = kafkaquorum.Serve(l, kafkaquorum.Options{
		Survey: n.ports.handlers.Survey, Advertise: k.Advertise, Log: n.c.Log.With("port", "kafka"),
		ClusterID: n.clusterID,
	})
	n.ops.Ports.KafkaServer.Store(n.kafka)
	n.ops.Ports.Kafka.Store(&status.KafkaListener{Listen: l.Addr().String(), Advertise: k.Advertise})
	return nil
}

// closeKafka first stops telling the other nodes of the listener, so that they no longer send clients to it.
func (n *Node) closeKafka() error {
	n.ops.Ports.Kafka.Store(nil)
	return n.kafka.Close()
}

// KafkaAddr is the address of the Kafka listener, or nil if it is disabled.
func (n *Node) KafkaAddr() net.Addr { return n.kafka.Addr() }

func kafkaLimits() []LimitRow {
	return []LimitRow{
		{
			"connections to the Kafka listener", fmt.Sprint(kafkaquorum.ConnectionsMax),
			"the longest idle one of the host with the most is closed",
		},
		{"request to the Kafka listener", size(kafkaquorum.RequestBytesMax), "the connection ends"},
	}
}
