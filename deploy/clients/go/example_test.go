package sluice

import (
	"fmt"
	"log"
	"net/http"
	"os"
)

// This server admits a request if its credential meets the rules and limits of the cluster's route "events".
func ExampleClient_Authenticate() {
	client, err := New(Config{
		Nodes: []string{"https://sluice.example.com"},
		Key:   os.Getenv("SERVICE_KEY"), // the server's own key, not a caller's
	})
	if err != nil {
		log.Fatal(err)
	}
	events := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "events of", Caller(r.Context()).Owner)
	})
	authenticate := client.Authenticate(AuthOptions{Route: "events"})
	http.Handle("/events", authenticate(events))
	log.Fatal(http.ListenAndServe("localhost:3000", nil))
}
