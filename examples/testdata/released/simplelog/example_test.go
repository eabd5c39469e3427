package simplelog_test

import (
	"fmt"
	"os"
	"sync"

	"weida/wal/simplelog"
)

func Example() {
	dir, err := os.MkdirTemp("", "simplelog-")
	check(err)
	defer os.RemoveAll(dir)

	log, err := simplelog.Open(dir)
	check(err)
	index, err := log.Append([]byte("hello")) // survives a power cut
	check(err)
	record, err := log.Read(index)
	check(err)
	fmt.Println(index, string(record))
	check(log.Close())
	// Output: 1 hello
}

// A program that starts again reads the records that it has not trimmed.
func ExampleLog_Scan() {
	dir, err := os.MkdirTemp("", "simplelog-")
	check(err)
	defer os.RemoveAll(dir)

	log, err := simplelog.Open(dir)
	check(err)
	for _, word := range []string{"one", "two", "three"} {
		_, err := log.AppendWritten([]byte(word)) // survives the death of the process
		check(err)
	}
	check(log.Trim(1))
	check(log.Close())

	log, err = simplelog.Open(dir)
	check(err)
	check(log.Scan(log.First(), func(index uint64, record []byte) error {
		fmt.Println(index, string(record))
		return nil
	}))
	check(log.Close())
	// Output:
	// 2 two
	// 3 three
}

// The appends to the logs of one store share their flushes.
func ExampleOpenStore() {
	dir, err := os.MkdirTemp("", "simplelog-")
	check(err)
	defer os.RemoveAll(dir)

	store, err := simplelog.OpenStore(dir)
	check(err)
	indexes := make([]uint64, 3)
	var group sync.WaitGroup
	for i := range indexes {
		group.Go(func() {
			log, err := store.Log(uint64(i) + 1)
			check(err)
			indexes[i], err = log.Append([]byte("hello"))
			check(err)
		})
	}
	group.Wait()
	check(store.Close())
	fmt.Println(indexes)
	// Output: [1 1 1]
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
