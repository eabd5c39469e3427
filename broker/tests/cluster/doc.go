// Package cluster tests how nodes found, join and leave a cluster, and how they hand over, move replicas and upgrade.
package cluster
