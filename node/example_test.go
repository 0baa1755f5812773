package node_test

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"sluice/node"
	"sluice/node/config"
)

// This program runs a node from the file that `sluice init` has written, until it gets a signal.
func ExampleOpen() {
	cfg, err := config.Load("/etc/sluice/node.toml", os.Environ())
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	n, err := node.Open(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}

	// The node listens already, but may still have to wait for the other members.
	go func() {
		select {
		case <-n.Ready():
			log.Println("ready at", n.HTTPAddr())
		case <-n.Done():
		}
	}()

	// After the signal, Run finishes the running requests and closes the node.
	if err := n.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
