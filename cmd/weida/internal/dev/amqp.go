package dev

import (
	"fmt"
	"io"

	"weida/broker/endpoint"
	"weida/cmd/weida/internal/nodefile"
)

// addAMQP gives a node file the AMQP listener on a free port, and reports whether it has changed the file. It leaves a
// file alone that has the key amqp, or that turns off messages without a key.
func addAMQP(f *nodefile.File) (added bool, _ error) {
	if f.AMQP != nil || !f.ServesMessages() {
		return false, nil
	}
	ports, err := endpoint.FreePorts(1)
	if err != nil {
		return false, err
	}
	f.AMQP = &nodefile.AMQP{Listen: fmt.Sprint("127.0.0.1:", ports[0]), Declare: "admin", Guest: true}
	return true, nil
}

// addRabbitMQAPI turns RabbitMQ's management API on, unless the node file has the key or no port for it. It reports
// whether it has changed the file.
func addRabbitMQAPI(f *nodefile.File) (added bool) {
	if added = f.RabbitMQAPI == nil && f.Admin != ""; added {
		f.RabbitMQAPI = new(true)
	}
	return added
}

// announceRabbitMQAPI prints the URL of a node's management API, if it serves that.
func announceRabbitMQAPI(w io.Writer, f *nodefile.File) {
	if f.ServesRabbitMQAPI() && f.Admin != "" {
		fmt.Fprintf(w, "amqp api  http://guest:guest@%s/api/     # RabbitMQ's management API, for its tools\n", f.Admin)
	}
}

// announceAMQP prints the URL of a node's AMQP listener, if it has one.
func announceAMQP(w io.Writer, f *nodefile.File, user string) {
	if f.AMQP == nil || f.AMQP.Listen == "" {
		return
	}
	login := "CLIENT:TOKEN"
	if user != "" {
		login = user + ":PASSWORD"
	} else if f.AMQP.Guest {
		login = "guest:guest"
	}
	fmt.Fprintf(w, "amqp      amqp://%s@%s/     # %s, for RabbitMQ's clients\n", login, f.AMQP.Listen, f.Name)
}

// reach says from where a node can be reached.
func reach(f *nodefile.File) string {
	if f.AMQP != nil && f.AMQP.Plaintext {
		return "loopback only apart from AMQP"
	}
	return "loopback only"
}
