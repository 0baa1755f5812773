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

// question is a request in OpenAI's or Anthropic's format.
type question struct {
	Model    string
	Stream   bool
	Messages []struct{ Content string }

	input, output int // tokens
}

// model returns a handler that reads a question, and lets answer write the reply.
func model(answer func(http.ResponseWriter, question)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q := question{Model: "frog-1", output: len(strings.Fields(advice))}
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		price, ok := tokenPrices[q.Model]
		if !ok {
			http.Error(w, "There is no such model.", http.StatusNotFound)
			return
		}
		for _, m := range q.Messages {
			q.input += len(strings.Fields(m.Content))
		}
		log.Println("served", r.Header.Get("X-Auth-Owner"), "tokens", q.input+q.output, "of", q.Model, "worth", q.input*price.input+q.output*price.output)
		answer(w, q)
	}
}

// chat answers in OpenAI's format.
func chat(w http.ResponseWriter, q question) {
	message := object{"role": "assistant", "content": advice}
	usage := object{"prompt_tokens": q.input, "completion_tokens": q.output, "total_tokens": q.input + q.output}
	if !q.Stream {
		reply(w, object{"model": q.Model, "choices": []object{{"message": message}}, "usage": usage})
		return
	}
	stream(w,
		object{"id": "1", "model": q.Model, "choices": []object{{"index": 0, "delta": message, "finish_reason": "stop"}}},
		object{"id": "1", "model": q.Model, "choices": []object{}, "usage": usage})
	fmt.Fprint(w, "data: [DONE]\n\n")
}

// messages answers in Anthropic's format.
func messages(w http.ResponseWriter, q question) {
	message := func(content []object, output int) object {
		return object{"model": q.Model, "role": "assistant", "content": content, "usage": object{"input_tokens": q.input, "output_tokens": output}}
	}
	if !q.Stream {
		reply(w, message([]object{{"type": "text", "text": advice}}, q.output))
		return
	}
	stream(w,
		object{"type": "message_start", "message": message([]object{}, 1)},
		object{"type": "content_block_start", "index": 0, "content_block": object{"type": "text", "text": ""}},
		object{"type": "content_block_delta", "index": 0, "delta": object{"type": "text_delta", "text": advice}},
		object{"type": "content_block_stop", "index": 0},
		object{"type": "message_delta", "delta": object{"stop_reason": "end_turn"}, "usage": object{"output_tokens": q.output}},
		object{"type": "message_stop"})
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
		if name, ok := event["type"]; ok {
			fmt.Fprintf(w, "event: %s\n", name)
		}
		data, _ := json.Marshal(event) // texts and numbers always encode
		fmt.Fprintf(w, "data: %s\n\n", data)
		if http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}
