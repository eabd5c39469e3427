// Package status defines what a node reports through the admin API, and the rules that judge those reports. It knows
// nothing of HTTP: package admin serves these types, and package adminclient reads them.
//
// Each node reports its Facts. A Cluster holds the facts of all nodes and one node's Registry. The rules are functions
// of a Cluster: the health of each group, the checks, and whether a change of members or leaders is safe. They send no
// requests and read no clock. A rule that refuses a change returns a *wire.Error.
//
// Package admin has released most of these types under aliases. A new exported field or method on one of them is
// therefore public, whereas a new function or type is not.
package status
