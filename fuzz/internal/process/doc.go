// Package process builds the weida binary and runs `weida serve` as a child process that can be killed and restarted.
//
// A Node belongs to one goroutine, except for Alive. The child dies with its parent, so a killed rig leaves no node
// running. The output of all incarnations goes to one file, which errors name.
package process
