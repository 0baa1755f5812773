// Command guard serves one route behind the Go client's middleware, and responds with the caller's role. It prints its address.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"os"

	sluice "sluice/deploy/clients/go"
)

func main() {
	client, err := sluice.New(sluice.Config{Nodes: os.Args[1:], Key: os.Getenv("SERVICE_KEY")})
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("listening at http://%s\n", listener.Addr())
	guard := client.Authenticate(sluice.AuthOptions{Route: "notes"})
	log.Fatal(http.Serve(listener, guard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, sluice.Caller(r.Context()).Role) // the caller notices a missing body
	}))))
}
