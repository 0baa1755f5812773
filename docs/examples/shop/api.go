package main

import (
	"fmt"
	"log"
	"net/http"
)

var weather = map[string]string{"oslo": "Snow", "rome": "Sun"}

// forecast costs one unit of the policy "forecasts", unless it fails.
func forecast(w http.ResponseWriter, r *http.Request) {
	sky, ok := weather[r.FormValue("city")]
	if !ok {
		http.Error(w, "No weather station answers.", http.StatusBadGateway)
		return
	}
	log.Println("served", r.Header.Get("X-Auth-Owner"), "forecasts", 1)
	fmt.Fprintln(w, sky, "tomorrow.")
}
