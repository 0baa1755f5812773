package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"strings"
	"time"
)

// This file stands in for two language models, with one token for each word. Sluice reads the cost from the answers.

const advice = "Take an umbrella."

// tokenPrices are in millionths of a dollar. The shop only logs them, so that you can check Sluice's figures.
var tokenPrices = map[string]struct{ input, output int }{"frog-1": {1, 5}, "owl-1": {3, 15}}

type object = map[string]any

// question is a request in OpenAI's chat format.
type question struct {
	Model    string
	Stream   bool
	Messages []struct{ Content string }
}

// chat answers a question, and states its tokens.
func chat(w http.ResponseWriter, r *http.Request) {
	q := question{Model: "frog-1"}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	price, ok := tokenPrices[q.Model]
	if !ok {
		http.Error(w, "There is no such model.", http.StatusNotFound)
		return
	}
	input, output := 0, len(strings.Fields(advice))
	for _, m := range q.Messages {
		input += len(strings.Fields(m.Content))
	}
	log.Println("served", r.Header.Get("X-Auth-Owner"), "tokens", input+output, "of", q.Model, "worth", input*price.input+output*price.output)

	message := object{"role": "assistant", "content": advice}
	usage := object{"prompt_tokens": input, "completion_tokens": output, "total_tokens": input + output}
	if !q.Stream {
		reply(w, object{"model": q.Model, "choices": []object{{"message": message}}, "usage": usage})
		return
	}
	stream(w,
		object{"id": "1", "model": q.Model, "choices": []object{{"index": 0, "delta": message, "finish_reason": "stop"}}},
		object{"id": "1", "model": q.Model, "choices": []object{}, "usage": usage})
	fmt.Fprint(w, "data: [DONE]\n\n")
}

func reply(w http.ResponseWriter, answer object) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // fails only if the client has gone
}

// stream sends server-sent events, as slowly as a model does.
func stream(w http.ResponseWriter, events ...object) {
	w.Header().Set("Content-Type", "text/event-stream")
	for _, event := range events {
		time.Sleep(100 * time.Millisecond)
		data, _ := json.Marshal(event) // texts and numbers always encode
		fmt.Fprintf(w, "data: %s\n\n", data)
		if http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}
