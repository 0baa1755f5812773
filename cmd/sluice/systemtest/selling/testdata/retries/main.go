// This service verifies one credential from many goroutines until its standard input ends. It then prints how many calls were valid,
// and how many had no result. Its arguments are its key, the credential, a deadline in milliseconds or 0, and the nodes.
package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	sluice "sluice/deploy/clients/go"
)

func main() {
	client, err := sluice.New(sluice.Config{Key: os.Args[1], Nodes: os.Args[4:]})
	if err != nil {
		log.Fatal(err)
	}
	millis, _ := strconv.Atoi(os.Args[3])
	var served, failed atomic.Int64
	var ended atomic.Bool
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for ; !ended.Load(); time.Sleep(10 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(time.Duration(millis)*time.Millisecond, time.Hour))
				verdict, err := client.Verify(ctx, sluice.KeyCheck{Credential: os.Args[2], Route: "app", Method: "GET"})
				cancel()
				if err != nil {
					failed.Add(1)
				} else if verdict.Valid {
					served.Add(1)
				}
			}
		})
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	ended.Store(true)
	callers.Wait()
	fmt.Println(served.Load(), failed.Load())
}
