package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"strings"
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

// chat stands in for a language model, with one token for each word. Sluice reads the cost from the answer.
func chat(w http.ResponseWriter, r *http.Request) {
	var question struct{ Messages []struct{ Content string } }
	if err := json.NewDecoder(r.Body).Decode(&question); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	const answer = "Take an umbrella."
	tokens := len(strings.Fields(answer))
	for _, m := range question.Messages {
		tokens += len(strings.Fields(m.Content))
	}
	log.Println("served", r.Header.Get("X-Auth-Owner"), "tokens", tokens)
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"model":"frog-1","choices":[{"message":{"role":"assistant","content":%q}}],"usage":{"total_tokens":%d}}`+"\n", answer, tokens)
}
