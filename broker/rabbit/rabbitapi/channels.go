package rabbitapi

import "fmt"

type channel struct {
	Name       string             `json:"name"`
	Number     uint16             `json:"number"`
	Node       string             `json:"node"`
	Host       string             `json:"vhost"`
	User       string             `json:"user"`
	State      string             `json:"state"`
	Connection *connectionDetails `json:"connection_details"`
}

type connectionDetails struct {
	Name     string `json:"name"`
	PeerHost string `json:"peer_host"`
	PeerPort int    `json:"peer_port"`
}

func (c *connection) channelName(number uint16) string { return fmt.Sprintf("%s (%d)", c.Name, number) }

// channels lists the channels of the connections that the caller may see.
func (r *request) channels() error {
	connections, _, err := r.visibleConnections()
	if err != nil {
		return err
	}
	var list []channel
	for i := range connections {
		c := &connections[i]
		details := &connectionDetails{Name: c.Name, PeerHost: c.PeerHost, PeerPort: c.PeerPort}
		for _, number := range c.channelNumbers {
			list = append(list, channel{
				Name: c.channelName(number), Number: number, Node: c.Node, Host: c.Host, User: c.User, State: c.State,
				Connection: details,
			})
			r.pace.step()
		}
	}
	return writeItems(r, list, func(ch channel) string { return ch.Name })
}
