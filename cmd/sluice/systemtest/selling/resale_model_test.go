package selling

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// slowAnswer is longer than the timeouts that balancers and service managers usually have.
const slowAnswer = 62 * time.Second

// modelPrices is the provider's own list, in millionths of a dollar for a token.
var modelPrices = map[string]struct{ input, output int }{
	"gpt-5": {3, 15}, "gpt-5-mini": {1, 5}, "claude-sonnet-5": {3, 15}, "claude-haiku-4-5": {1, 5},
}

// meteredModel is a provider with OpenAI's chat format and Anthropic's. It adds up what its answers cost, and fails one stream in
// twenty. The first message says how long an answer takes: see think.
type meteredModel struct {
	t        *testing.T
	released chan struct{}
	thinking atomic.Int64 // answers that are waiting now
	cut      atomic.Int64 // answers whose request was cancelled

	mu       sync.Mutex
	accounts map[string]modelAccount // by owner
}

type modelAccount struct{ worth, streams, failed int }

type modelQuestion struct {
	Model    string
	Stream   bool
	Options  map[string]bool `json:"stream_options"`
	Messages []struct{ Content any }
}

// modelReply is an answer in one provider's format.
type modelReply struct {
	plain            string
	opening, closing []string // the events of a stream, before and after the model thinks
	failure          string   // the event that replaces closing
	cost, failedCost int      // failedCost is what the answer has stated, and one token for its event with output
}

func (q *modelQuestion) chatReply(input, output int) modelReply {
	price := modelPrices[q.Model]
	usage := fmt.Sprintf(`"usage":{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d}`, input, output, input+output)
	head := fmt.Sprintf(`{"id":"1","model":%q,"choices":`, q.Model)
	reply := modelReply{
		plain:      head + `[{"message":{"content":"Hello"}}],` + usage + "}",
		opening:    []string{head + `[{"index":0,"delta":{"role":"assistant","content":"Hello"}}]}`},
		closing:    []string{head + `[{"index":0,"delta":{},"finish_reason":"stop"}]}`},
		failure:    `{"error":{"message":"The model has failed","type":"server_error","param":null,"code":null}}`,
		cost:       input*price.input + output*price.output,
		failedCost: price.output,
	}
	if q.Options["include_usage"] {
		reply.closing = append(reply.closing, head+"[],"+usage+"}")
	}
	reply.closing = append(reply.closing, "[DONE]")
	return reply
}

func (q *modelQuestion) messagesReply(input, output int) modelReply {
	const message = `{"model":%q,"role":"assistant","content":[%s],"usage":{"input_tokens":%d,"output_tokens":%d}}`
	price := modelPrices[q.Model]
	return modelReply{
		plain: fmt.Sprintf(message, q.Model, `{"type":"text","text":"Hello"}`, input, output),
		opening: []string{
			fmt.Sprintf(`{"type":"message_start","message":`+message+"}", q.Model, "", input, 1),
			`{"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}`,
			`{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"Hello"}}`,
		},
		closing: []string{
			`{"type":"content_block_stop","index":0}`,
			fmt.Sprintf(`{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":%d}}`, output),
			`{"type":"message_stop"}`,
		},
		failure:    `{"type":"error","error":{"type":"overloaded_error","message":"The model has failed"}}`,
		cost:       input*price.input + output*price.output,
		failedCost: input*price.input + 2*price.output,
	}
}

func (m *meteredModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q modelQuestion
	body, _ := io.ReadAll(r.Body)
	err := json.Unmarshal(body, &q)
	strayOptions := q.Options != nil && !q.Stream // OpenAI refuses these
	if err != nil || strayOptions || r.Header["Anthropic-Beta"] != nil {
		m.t.Errorf("the model got %.200s with %v, want a valid request without a beta: %v", body, r.Header, err)
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	input, output := 300+len(body)%101, 500+len(body)%97
	reply := q.chatReply(input, output)
	if strings.HasSuffix(r.URL.Path, "/messages") {
		reply = q.messagesReply(input, output)
	}
	if q.Stream {
		sendEvents(w, reply.opening...)
	}
	if !m.think(r, q.Messages[0].Content) {
		m.cut.Add(1)
		return
	}
	switch fails := m.book(r.Header.Get("X-Auth-Owner"), q.Stream, &reply); {
	case fails:
		sendEvents(w, reply.failure)
	case q.Stream:
		sendEvents(w, reply.closing...)
	default:
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, reply.plain)
	}
}

// think takes the time that the prompt asks for. It returns false if the request is cancelled first.
func (m *meteredModel) think(r *http.Request, prompt any) bool {
	m.thinking.Add(1)
	defer m.thinking.Add(-1)
	var done <-chan time.Time
	var released chan struct{}
	switch prompt {
	case "slow":
		done = time.After(slowAnswer)
	case "steady":
		done = time.After(3 * time.Second) // longer than http.drain_delay
	case "held":
		released = m.released
	default:
		done = time.After(300 * time.Millisecond) // so that calls overlap
	}
	select {
	case <-done:
	case <-released:
	case <-r.Context().Done():
	}
	return r.Context().Err() == nil
}

// book adds an answer to its owner's account, and reports whether it is to fail.
func (m *meteredModel) book(owner string, stream bool, reply *modelReply) (fails bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	account := m.accounts[owner]
	if stream {
		account.streams++
		fails = account.streams%20 == 10
	}
	if fails {
		account.failed++
		account.worth += reply.failedCost
	} else {
		account.worth += reply.cost
	}
	m.accounts[owner] = account
	return fails
}

func (m *meteredModel) account(owner string) modelAccount {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.accounts[owner]
}
