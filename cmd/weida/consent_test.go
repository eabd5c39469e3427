package main

import (
	"maps"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// asks is the value of commandEffects for a command that can destroy or weaken what its user has not named.
const asks = ""

const (
	onlyReads = "it changes nothing in a cluster"
	onlyAdds  = "it only adds, and overwrites nothing"
	byName    = "it ends only what its arguments name"
	ownQueues = "it removes only the queues of its own runs, and those of earlier ones only on request"
	moves     = "a replica leaves only once its successor has caught up, and the node refuses anything else"
)

// commandEffects says of every command why it cannot destroy or weaken anything unasked.
var commandEffects = map[string]string{
	"apply": asks, "create": asks,
	"apply-defaults": asks, "delete": asks, "unbind": asks, "purge": asks, "remove": asks, "move": asks,
	"redrive": asks, "replay": asks, "restore": asks, "unsubscribe": asks, "close consumer": asks,
	"close connection": asks, "client revoke": asks, "quorum recover": asks, "dev": asks, "resume": asks,

	"get": onlyReads, "describe": onlyReads, "diff": onlyReads, "export": onlyReads, "import": onlyReads,
	"import rabbitmq": onlyReads, "route": onlyReads, "status": onlyReads, "login": onlyReads, "logout": onlyReads,
	"ui": onlyReads, "check": onlyReads, "check can-stop": onlyReads, "check leaderless": onlyReads,
	"check under-replicated": onlyReads, "quorum": onlyReads, "quorum describe": onlyReads, "node": onlyReads,
	"cluster": onlyReads, "cluster get": onlyReads, "peek": onlyReads, "read": onlyReads, "close": onlyReads,
	"backup": onlyReads, "kubernetes": onlyReads, "client": onlyReads, "client list": onlyReads,
	"client token": onlyReads, "client password": onlyReads, "client ca": onlyReads, "key": onlyReads,
	"key show": onlyReads, "tls": onlyReads, "log": onlyReads, "log stat": onlyReads, "log verify": onlyReads,
	"log dump": onlyReads, "doctor": onlyReads, "doctor bundle": onlyReads, "explain": onlyReads,
	"version": onlyReads,

	"init": onlyAdds, "create quota": onlyAdds, "create pool": onlyAdds, "bind": onlyAdds, "pub": onlyAdds,
	"node add": onlyAdds, "client add": onlyAdds, "client token add": onlyAdds, "client https": onlyAdds,
	"key new": onlyAdds, "tls init": onlyAdds,

	"sub": byName, "retire": byName, "pause": byName, "close reader": byName,
	"client rotate": byName, "client token revoke": byName, "client password set": byName,
	"client password revoke": byName, "client limit": byName, "quorum acknowledge-loss": byName, "tls issue": byName,

	"node drain": moves, "node undrain": moves, "node remove": moves, "node replace": moves, "cluster set": moves,
	"rebalance": moves, "quorum transfer-leader": moves, "kubernetes replace": moves,

	"bench": ownQueues, "verify": ownQueues,

	"serve": "it keeps all data", "dev restart": "it keeps all data",

	"kubernetes step": "it refuses manifests with harms, and has no way to consent",
}

// A new command fails here until commandEffects says whether it can destroy or weaken.
func TestEveryCommandIsClassified(t *testing.T) {
	unused := maps.Clone(commandEffects)
	var visit func(*cobra.Command)
	visit = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			visit(cmd)
			name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
			why, known := commandEffects[name]
			delete(unused, name)
			switch {
			case !known:
				t.Errorf("can `%s` destroy or weaken? Add it to commandEffects", name)
			case (why == asks) != (cmd.Flags().Lookup("yes") != nil):
				t.Errorf("`%s` must have --yes exactly if it asks", name)
			}
		}
	}
	visit(newRoot())
	for name := range unused {
		t.Errorf("there is no command `%s`", name)
	}
}
