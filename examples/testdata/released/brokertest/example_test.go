package brokertest_test

import (
	"context"
	"fmt"
	"log"

	"weida/broker/brokertest"
	"weida/broker/client"
)

// A test calls Start in place of Open and Close.
func Example() {
	ctx, stop := context.WithCancel(context.Background())
	b, err := brokertest.Open(ctx, "orders")
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	result, err := b.Publish(ctx, "orders", []byte("hello"))
	fmt.Println(result.Evidence, err)
	err = b.Work(ctx, "orders", func(_ context.Context, job client.Job) error {
		fmt.Println(string(job.Body))
		stop()
		return nil
	})
	fmt.Println(err)
	// Output:
	// stored:flushed <nil>
	// hello
	// context canceled
}
