// Command up runs a Kubernetes cluster for work by hand, until it gets SIGTERM or SIGINT.
//
//	eval "$(.ci/install kubernetes)"
//	go run ./fuzz/testbed/kube/up DIR
//
// DIR must be empty or new. While the cluster runs, these scripts work:
//
//	DIR/enter kubectl get pods
//	DIR/load-image ARCHIVE [NAME...]
package main

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"weida/fuzz/testbed/kube"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: up DIR")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(dir string) error {
	stop, err := kube.Launch(dir)
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	fmt.Printf("The cluster is ready. Try `%s/enter kubectl get nodes`. `kill %d` ends it.\n", dir, os.Getpid())
	<-signals
	return stop()
}
