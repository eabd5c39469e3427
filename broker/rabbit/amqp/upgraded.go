package amqp

import "weida/broker/control"

// keepsVersion8 reports whether a behaviour of cluster version 8 holds in place of RabbitMQ's. former is the value of
// the setting that asks for it. Without a setting, an upgraded cluster keeps it, because its programs may rely on it.
func (s *Server) keepsVersion8(setting, former string) (keeps bool) {
	s.declarer.Read(func(state *control.State) {
		keeps = setting == former || (setting == "" && state.UpgradedToVersion9())
	})
	return keeps
}
