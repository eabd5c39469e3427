package broker

// SupportVersion makes a node act as a build that supports at most that cluster version; 0 is this build.
func SupportVersion(c *Config, version uint32) { c.versionLimit = version }

// ClusterVersionOf is a node's clusterVersion.
func ClusterVersionOf(n *Node) uint32 { return n.cluster.Version() }
