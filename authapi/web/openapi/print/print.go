// Command print writes the OpenAPI document of the public API to standard output, for scripts that have no node to ask.
package main

import (
	"log"
	"os"

	"sluice/authapi/web/openapi"
)

func main() {
	if _, err := os.Stdout.Write(openapi.Document()); err != nil {
		log.Fatal(err)
	}
}
