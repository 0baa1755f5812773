// Shop is an example backend: it sells weather forecasts and two models' answers. README.md shows how to run it.
//
// It has no database and checks no key. It trusts the X-Auth headers, so customers must reach it only through Sluice.
package main

import (
	"flag"
	"log"
	"net/http"
	"os"
	"time"

	sluice "sluice/deploy/clients/go"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:9000", "the shop's address")
	cluster := flag.String("sluice", "http://127.0.0.1:8080", "the URL of Sluice")
	flag.Parse()
	log.SetFlags(0)
	client, err := sluice.New(sluice.Config{Nodes: []string{*cluster}, Key: read("shop.key"), Timeout: 10 * time.Second})
	if err != nil {
		log.Fatal(err)
	}

	// Sluice passes these paths on.
	http.HandleFunc("GET /forecast", forecast)
	http.HandleFunc("POST /v1/chat/completions", chat)

	// Sluice has no route to these paths, so they are private.
	b := &billing{sluice: client, webhookSecret: read("webhook.secret")}
	http.Handle("POST /customers", handler(b.signUp))
	http.Handle("POST /payments", handler(b.payment))
	http.Handle("POST /events", handler(b.event))
	http.Handle("GET /invoices", handler(b.invoices))

	log.Fatal((&http.Server{Addr: *listen, ReadHeaderTimeout: 10 * time.Second}).ListenAndServe())
}

func read(name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		log.Fatal(err)
	}
	return string(text)
}

// handler answers an error with a 500, so that the sender tries again.
type handler func(http.ResponseWriter, *http.Request) error

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h(w, r); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}
