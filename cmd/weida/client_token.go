package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/control"
	"weida/broker/wire"
)

func newClientToken() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "add or revoke a client's bearer tokens",
		Long: "A token lets a program use the HTTP API with a client's permissions and no key. `describe client` lists\n" +
			"the names of a client's tokens.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTokenAdd(), newTokenRevoke())
	return cmd
}

// tokenLine is the JSON output of the token commands.
type tokenLine struct {
	Client string `json:"client"`
	Name   string `json:"name"`
	Result string `json:"result"`
	Token  string `json:"token,omitempty"`
}

func newTokenAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add CLIENT [NAME]",
		Short: "make a token for a client, and print it once",
		Long: "Makes a token and prints it on standard output. Only its hash is sent to the cluster, so it cannot be\n" +
			"shown again. NAME identifies the token in logs and for `client token revoke`; the default is t1, t2 and so on.",
		Example:           "  TOKEN=$(weida client token add shop)\n  weida client token add shop web-1 -o json",
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: completeNames(clientKind),
	}
	output := outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		asJSON, err := output()
		if err != nil {
			return err
		}
		line := tokenLine{Client: args[0], Result: "created", Token: control.TokenPrefix + rand.Text() + rand.Text()}
		err = changeTokens(cmd, line.Client, func(tokens []control.Token) ([]control.Token, error) {
			if line.Name = freeTokenName(tokens); len(args) == 2 {
				line.Name = args[1]
			}
			if tokenIndex(tokens, line.Name) >= 0 {
				return nil, &exitError{statusRefused, fmt.Errorf("client %s has a token %s already; nothing was changed; "+
					"revoke it, or choose another name", line.Client, line.Name)}
			}
			return append(tokens, control.Token{Name: line.Name, Hash: control.HashToken(line.Token)}), nil
		})
		switch {
		case err != nil && status(err) == statusIndeterminate:
			return fmt.Errorf("%w\nif `%s describe client %s` lists the token %s, revoke it: nobody has its secret", err,
				self(), line.Client, line.Name)
		case err != nil:
			return err
		case asJSON:
			return json.NewEncoder(os.Stdout).Encode(line)
		}
		fmt.Fprintf(os.Stderr, "client/%s has the token %s now; it is shown only this once\n", line.Client, line.Name)
		_, err = fmt.Println(line.Token)
		return err
	}
	return cmd
}

func newTokenRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "revoke CLIENT NAME",
		Short:             "make a token stop working",
		Long:              "Revokes a token, and ends its running requests. The client's key and other tokens stay.",
		Example:           "  weida client token revoke shop web-1",
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: completeNames(clientKind),
	}
	output := outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		asJSON, err := output()
		if err != nil {
			return err
		}
		line := tokenLine{Client: args[0], Name: args[1], Result: "revoked"}
		err = changeTokens(cmd, line.Client, func(tokens []control.Token) ([]control.Token, error) {
			i := tokenIndex(tokens, args[1])
			if i < 0 {
				return nil, &exitError{statusRefused, fmt.Errorf("client %s has no such token; nothing was changed; its "+
					"tokens: %s", line.Client, tokenNames(tokens))}
			}
			line.Name = tokens[i].Name
			return slices.Delete(tokens, i, i+1), nil
		})
		switch {
		case err != nil:
			return err
		case asJSON:
			return json.NewEncoder(os.Stdout).Encode(line)
		}
		_, err = fmt.Printf("client/%s token %s revoked\n", line.Client, line.Name)
		return err
	}
	return cmd
}

// changeTokens replaces a client's tokens. It starts again if somebody else changes the client meanwhile.
func changeTokens(cmd *cobra.Command, name string, change func([]control.Token) ([]control.Token, error)) error {
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	return poll(cmd.Context(), func() (bool, error) {
		if err := putTokens(cmd.Context(), a, name, change); !hasCode(err, wire.Conflict) {
			return true, err
		}
		return false, nil
	})
}

func putTokens(ctx context.Context, a *api, name string, change func([]control.Token) ([]control.Token, error)) error {
	now, err := (&clientSetup{api: a, folder: clientFolder{client: name}}).current(ctx)
	if err != nil {
		return err
	}
	if now.Spec.Tokens, err = change(now.Spec.Tokens); err != nil {
		return err
	}
	if invalid := control.ValidateClient(name, now.Spec); invalid != nil {
		return fmt.Errorf("%w; nothing was changed", invalid)
	}
	m := &manifest{kind: clientKind, name: name, version: now.Metadata.ResourceVersion}
	if m.spec, err = json.Marshal(now.Spec); err == nil {
		_, err = a.put(ctx, m, control.Apply, nil, false)
	}
	return err
}

// tokenIndex returns the position of a token, or -1. A leaked token can be given in place of its name.
func tokenIndex(tokens []control.Token, name string) int {
	hash := control.HashToken(name)
	return slices.IndexFunc(tokens, func(t control.Token) bool { return t.Name == name || t.Hash == hash })
}

func freeTokenName(tokens []control.Token) string {
	for n := 1; ; n++ {
		if name := "t" + strconv.Itoa(n); tokenIndex(tokens, name) < 0 {
			return name
		}
	}
}

func tokenNames(tokens []control.Token) string {
	names := make([]string, len(tokens))
	for i, t := range tokens {
		names[i] = t.Name
	}
	return orDash(strings.Join(names, ","))
}
