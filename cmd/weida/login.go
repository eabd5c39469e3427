package main

import (
	"cmp"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/login"
)

func newLogin() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "login [URL...]",
		Short: "log in through the cluster's identity provider",
		Long: "Prints an address at which you confirm the login in any browser. URL is that of the web console; give\n" +
			"several to reach several nodes. Without one, the context's login is repeated.\n\n" +
			"The tokens go into the folder that --context names, or else into a folder of your account. That folder is\n" +
			"a context for the commands that need no key, and they renew its token.",
		Example: "  weida login https://mq.example.com:7445 --ca ca.pem\n  weida login --print-token",
		Args:    cobra.ArbitraryArgs,
	}
	r := login.Request{Notes: os.Stderr}
	cmd.Flags().StringVar(&r.CAFile, "ca", "", "verify the cluster with the certificates in `FILE`, not the system's")
	cmd.Flags().StringVar(&r.Issuer, "issuer", "", "use the Issuer with this `NAME`, if there are several")
	printToken := cmd.Flags().Bool("print-token", false, "only print the current token of the context's login")
	cmd.RunE = func(cmd *cobra.Command, urls []string) error {
		r.Context, r.URLs = namedContext(cmd), urls
		if *printToken {
			return printLoginToken(cmd, urls)
		}
		dir, me, err := r.Run(cmd.Context())
		if err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "logged in as client %s, with the role %s\n", wording.Name(me.Name), wording.Word(me.Role))
		if dir != os.Getenv("WEIDA_CONTEXT") {
			_, err = fmt.Println("export WEIDA_CONTEXT=" + wording.ShellQuote(dir))
		}
		return err
	}
	return cmd
}

func namedContext(cmd *cobra.Command) string {
	return cmp.Or(remoteOf(cmd).ContextFlag, os.Getenv("WEIDA_CONTEXT"))
}

func openLogin(cmd *cobra.Command) (*login.Session, error) {
	if namedContext(cmd) == "" {
		return nil, fmt.Errorf("name the folder of `%s login` with --context or WEIDA_CONTEXT", wording.Self())
	}
	return login.Open(namedContext(cmd))
}

func printLoginToken(cmd *cobra.Command, urls []string) error {
	if len(urls) > 0 {
		return fmt.Errorf("--print-token takes no URL; run `%s login URL` first", wording.Self())
	}
	session, err := openLogin(cmd)
	if err != nil {
		return err
	}
	token, err := session.Token(cmd.Context())
	if err == nil {
		_, err = fmt.Println(token)
	}
	return err
}

func newLogout() *cobra.Command {
	return &cobra.Command{
		Use:     "logout",
		Short:   "end the context's login",
		Long:    "Removes the tokens from the folder of `weida login`, and asks the provider to renew them no more.",
		Example: "  weida logout",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			session, err := openLogin(cmd)
			if err == nil {
				err = session.Logout(cmd.Context())
			}
			if err == nil {
				fmt.Fprintln(os.Stderr, "logged out")
			}
			return err
		},
	}
}
