package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/cmd/weida/internal/manifest"
	"weida/internal/lists"
)

func newImport() *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "import",
		Short: "convert another broker's definitions to manifests",
		Long:  "Prints manifests for `apply`. It needs no cluster, and changes nothing.",
	}, newImportRabbitMQ())
}

func newImportRabbitMQ() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rabbitmq FILE|-",
		Short: "print manifests for RabbitMQ's definitions export",
		Long: "Prints manifests for the virtual hosts, policies, queues, exchanges, bindings and users in the output of\n" +
			"`rabbitmqctl export_definitions`. It changes nothing, and only --prune needs a cluster.\n\n" +
			"Standard error names all that is not carried over. No client gets a permission that its user lacks.\n" +
			"With --passwords the users keep their passwords. Without it, `client token add NAME` prints a client's AMQP\n" +
			"password after the apply.\n\n" +
			"A repeated import takes away what a user has lost. With --prune, that includes the users that are deleted.",
		Example: "  weida import rabbitmq definitions.json\n" +
			"  weida import rabbitmq shop.json --vhost shop --replicas 1 | weida apply -f -",
		Args: cobra.ExactArgs(1),
	}
	var o definitions.Options
	f := cmd.Flags()
	f.IntVar(&o.Replicas, "replicas", 3, "give every queue `N` replicas; use 1 for a single node")
	f.StringVar(&o.VirtualHost, "vhost", "", "the virtual `HOST` of an export that has only one")
	f.BoolVar(&o.SoleHost, "sole-vhost", false, "the cluster will have no virtual host but /, so grant * where a user "+
		"may use every name")
	f.BoolVar(&o.KeepArguments, "keep-arguments", false, "let a queue's arguments win over policies")
	f.BoolVar(&o.Passwords, "passwords", false, "carry over the users' passwords, as slow hashes; never that of guest")
	f.BoolVar(&o.TagsAndLimits, "tags-and-limits", false, "carry over the tag policymaker, the tags administrator and "+
		"monitoring as the roles admin and viewer, and the users' limits of connections")
	f.BoolVar(&o.Declared, "declared-arguments", true, "record each resource's arguments for RabbitMQ's management API")
	f.BoolVar(&o.Prune, "prune", false, "read the cluster's clients, and take the access away from the imported ones "+
		"that the file lacks")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkReplicas(o.Replicas); err != nil {
			return err
		}
		text, name, err := manifest.ReadInput(args[0], definitions.FileMax)
		if err != nil {
			return err
		}
		if o.Prune {
			if o.Existing, err = existingClients(cmd); err != nil {
				return err
			}
		}
		result, err := definitions.Convert(text, o)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return printSet(&result.Set, result.Notes)
	}
	return cmd
}

func existingClients(cmd *cobra.Command) ([]control.Client, error) {
	a, err := adminOf(cmd)
	if err != nil {
		return nil, err
	}
	items, err := a.List(cmd.Context(), control.KindClient)
	return lists.Map(items, func(it *adminclient.Resource) control.Client {
		return *adminclient.As[control.Client](it)
	}), err
}
