package selling

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// The prices of one token in the example oneBalance.
const inputPrice, outputPrice = 3, 15

const (
	llamaPrompt = "Will it rain tomorrow?"
	// endless is more tokens than a call can get before its test ends. It is also the context of a server that must not overflow.
	endless = 200_000
)

var llamaFormats = []string{"chat", "responses", "messages"}

// llamaCall is a call of llama.test.js, with what it got.
type llamaCall struct {
	Key     string `json:"apiKey"`
	Owner   string `json:"owner"`
	Balance string `json:"balance"` // its path
	Format  string `json:"format"`
	Stream  bool   `json:"stream"`
	Tokens  int    `json:"tokens"` // the most that it asks for
	Choices int    `json:"choices"`

	Words        int    `json:"words"`
	Error        string `json:"error"`
	Milliseconds int    `json:"milliseconds"`
}

// llamaTrial sells one llama-server.
type llamaTrial struct {
	*weatherShop
	script func(string, ...string) *exec.Cmd
	server *exec.Cmd
	url    string // the server's
	input  int    // the tokens of llamaPrompt in the server's template
}

// TestLlamaServer_Long follows "Your own server" in docs/sell/prices.md with llama.cpp's server, and the clients openai and
// @anthropic-ai/sdk. Each of the server's tokens is one word, so a client can count what it got.
func TestLlamaServer_Long(t *testing.T) {
	longtest.Skip(t)
	program, script := harness.NeedProgram(t, "llama-server"), harness.InstallPrograms(t, "testdata/models")
	model := filepath.Join(t.TempDir(), "random.gguf")
	harness.WriteExample(t, model, string(randomModel()))
	shop := startPriceShop(t)
	for _, tt := range []struct {
		name    string
		context int // tokens, which the four slots share
		run     func(*llamaTrial)
	}{
		{"whole answers", 4096, (*llamaTrial).wholeAnswers},
		{"embeddings and free calls", 4096, (*llamaTrial).extras},
		{"four choices", 4096, (*llamaTrial).fourChoices},
		{"disguised streams", 4096, (*llamaTrial).disguisedStreams},
		{"the server is killed", endless, (*llamaTrial).killServer},
		{"the context overflows", 2048, (*llamaTrial).overflowContext},
		{"the upstream does not answer", 4096, (*llamaTrial).closeWithoutAnswer},
		{"four streams are aborted", endless, (*llamaTrial).abortStreams},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &llamaTrial{weatherShop: shop(t), script: script}
			s.startServer(program, model, tt.context)
			s.sellOwnServer(s.url)
			tt.run(s)
		})
	}
}

// startServer starts a server with one thread. It has no cache, so its metrics count every token of the input.
func (s *llamaTrial) startServer(program, model string, context int) {
	s.server = exec.CommandContext(s.T.Context(), program, "--model", model, "--alias", "random", "--chat-template", "chatml",
		"--offline", "--host", "127.0.0.1", "--port", "0", "--threads", "1", "--parallel", "4", "--kv-unified", "--ctx-size", fmt.Sprint(context),
		"--no-cache-prompt", "--cache-ram", "0", "--metrics", "--embeddings", "--pooling", "mean")
	s.url = harness.StartListening(s.T, s.server)
	question := harness.Object{"messages": []harness.Object{{"role": "user", "content": llamaPrompt}}}
	var counted struct {
		Tokens int `json:"input_tokens"`
	}
	s.decode(harness.Must(s.T, s.url, harness.Request{Method: "POST", Path: "/v1/messages/count_tokens", Body: question}, http.StatusOK).Body, &counted)
	s.input = counted.Tokens
}

func (s *llamaTrial) sellOwnServer(url string) {
	s.applySettings(strings.ReplaceAll(priceExample(s.T, oneBalance, url), "# cancel_on_disconnect", "cancel_on_disconnect"))
}

func (s *llamaTrial) decode(text []byte, into any) {
	s.T.Helper()
	if err := json.Unmarshal(text, into); err != nil {
		s.T.Fatalf("%v in %s", err, text)
	}
}

// newCall returns a call of a new customer.
func (s *llamaTrial) newCall(format string, stream bool, tokens int) llamaCall {
	c := llamaCall{Owner: harness.Unique(format), Format: format, Stream: stream, Tokens: tokens}
	c.Key, c.Balance = s.prepay(c.Owner)
	return c
}

// newCalls returns a call in each format.
func (s *llamaTrial) newCalls(stream bool, tokens int) (calls []llamaCall) {
	for _, format := range llamaFormats {
		calls = append(calls, s.newCall(format, stream, tokens))
	}
	return calls
}

// begin starts a scene of llama.test.js. The function that it returns waits for the results.
func (s *llamaTrial) begin(scene string, calls ...llamaCall) func() []llamaCall {
	dir, cmd := s.T.TempDir(), s.script("llama.test.js")
	cmd.Env = []string{"HOME=" + dir} // the libraries must not find a developer's own keys and addresses
	file := filepath.Join(dir, "results.json")
	facts := harness.Object{"scene": scene, "gateway": s.front, "server": s.url, "pid": s.server.Process.Pid, "prompt": llamaPrompt, "calls": calls, "resultFile": file}
	var clients sync.WaitGroup
	s.T.Cleanup(clients.Wait)
	clients.Go(func() { harness.RunNodeTests(s.T, cmd, facts) })
	return func() (results []llamaCall) {
		clients.Wait()
		s.decode(harness.ReadFile(s.T, file), &results)
		return results
	}
}

func (s *llamaTrial) play(scene string, calls ...llamaCall) []llamaCall {
	return s.begin(scene, calls...)()
}

// llamaBill is a customer's row in the usage report.
type llamaBill struct {
	Owner                             string
	Admitted, Failed, Units, Unstated int
	UnstatedUnits                     int `json:"unstated_units"`
}

// bill waits until the seller's report has the customer's requests, and the balance agrees with it.
func (s *llamaTrial) bill(c llamaCall, requests int) (bill llamaBill) {
	s.T.Helper()
	harness.Eventually(s.T, harness.UsagePatience, "the report and the balance of "+c.Owner+" agree", func() error {
		var report struct{ Data []llamaBill }
		s.decode([]byte(s.Operate(s.T, 1, "key", "usage", "--by", "owner", "--policy", "credits", "--output", "json")), &report)
		for _, row := range report.Data {
			if row.Owner == c.Owner {
				bill = row
			}
		}
		var balance invoiceRow
		s.decode(harness.Must(s.T, s.front, harness.Request{Path: c.Balance, Key: s.key}, http.StatusOK).Body, &balance)
		if bill.Admitted+bill.Failed != requests || balance != (invoiceRow{Owner: c.Owner, Spent: bill.Units}) {
			return fmt.Errorf("the report has %+v and the balance %+v, want %d requests, the same units and nothing held", bill, balance, requests)
		}
		return nil
	})
	return bill
}

func (s *llamaTrial) worth(output int) int { return s.input*inputPrice + output*outputPrice }

// checkBroken checks the bill of a stream without a final cost. The server has written at most this many tokens for it.
func (s *llamaTrial) checkBroken(c llamaCall, written int) {
	s.T.Helper()
	bill, whole := s.bill(c, 1), s.worth(written)
	least, most := c.Words*outputPrice/2, whole+max(whole/10, 20*outputPrice)
	s.T.Logf("%s got %d words worth %d, or %d with the input, and paid %d; its error is %q", c.Owner, c.Words, c.Words*outputPrice, s.worth(c.Words), bill.Units, c.Error)
	if c.Words == 0 {
		s.T.Errorf("%s got no words, want some", c.Owner)
	}
	if bill.Units < least || bill.Units > most {
		s.T.Errorf("%s paid %d for %d words, want %d to %d", c.Owner, bill.Units, c.Words, least, most)
	}
	if bill.Unstated != 1 || bill.UnstatedUnits != bill.Units {
		s.T.Errorf("the report has %+v, want the request and all its units as unstated", bill)
	}
}

// checkWhole checks that a call got these words and has stated its cost. It returns that cost.
func (s *llamaTrial) checkWhole(c llamaCall, words int) int {
	s.T.Helper()
	bill := s.bill(c, 1)
	if c.Words != words || c.Error != "" {
		s.T.Errorf("%s got %d words and the error %q, want %d words and no error", c.Owner, c.Words, c.Error, words)
	}
	if bill.Unstated != 0 || bill.UnstatedUnits != 0 {
		s.T.Errorf("the report has %+v, want nothing unstated", bill)
	}
	return bill.Units
}

// checkUnanswered checks the bill of a call that got a 502 three times.
func (s *llamaTrial) checkUnanswered(c llamaCall) {
	s.T.Helper()
	if !strings.HasPrefix(c.Error, "502") {
		s.T.Errorf("%s got the error %q, want a 502", c.Owner, c.Error)
	}
	bill := s.bill(c, 3)
	s.T.Logf("unanswered: %+v", bill)
	if bill.Units != 0 || bill.UnstatedUnits != 0 {
		s.T.Errorf("the report has %+v, want no units", bill)
	}
	if bill.Unstated == 0 {
		s.T.Errorf("the report has %+v, want unstated requests", bill)
	}
}

func (s *llamaTrial) wholeAnswers() {
	invoiced := 0
	for _, c := range s.play("together", append(s.newCalls(false, 70), s.newCalls(true, 230)...)...) {
		invoiced += s.checkWhole(c, c.Tokens)
	}
	metrics := harness.Must(s.T, s.url, harness.Request{Path: "/metrics"}, http.StatusOK).Body
	input, output := harness.SumOfMetric(metrics, "llamacpp:prompt_tokens_total"), harness.SumOfMetric(metrics, "llamacpp:tokens_predicted_total")
	s.T.Logf("the server has counted %d tokens of input and %d of output, and %d units are invoiced", input, output, invoiced)
	if want := input*inputPrice + output*outputPrice; invoiced != want {
		s.T.Errorf("%d units are invoiced, want %d", invoiced, want)
	}
}

func (s *llamaTrial) extras() {
	c := s.play("extras", s.newCall("chat", false, 0))[0]
	paid, want := s.bill(c, 3).Units, (c.Words*13+99)/100 // 13 cents for a million
	s.T.Logf("embeddings of %d tokens have cost %d", c.Words, paid)
	if paid != want {
		s.T.Errorf("embeddings of %d tokens have cost %d, want %d", c.Words, paid, want)
	}
}

// fourChoices fails if the page's warning about n is no longer true.
func (s *llamaTrial) fourChoices() {
	calls := []llamaCall{s.newCall("chat", false, 200), s.newCall("chat", true, 200)}
	for i := range calls {
		calls[i].Choices = 4
	}
	for _, c := range s.play("together", calls...) {
		if paid := s.checkWhole(c, 4*c.Tokens); paid != s.worth(c.Tokens) {
			s.T.Errorf("%s paid %d for four choices, want %d as for one", c.Owner, paid, s.worth(c.Tokens))
		}
	}
}

// disguisedStreams sends bodies with which a customer may try to get a stream without its usage. The server takes some for requests
// without a stream.
func (s *llamaTrial) disguisedStreams() {
	const tokens, stream = 20, `"stream":true`
	ask := func(members string) string {
		return fmt.Sprintf(`{%s,"messages":[{"role":"user","content":%q}],"max_tokens":%d}`, members, llamaPrompt, tokens)
	}
	options := func(value string) string { return ask(stream + `,"stream_options":` + value) }
	long, calls := strings.Repeat(" ", 100_000), map[string]llamaCall{}
	for name, r := range map[string]harness.Request{
		"options of false":     {Raw: options(`false`)},
		"options of null":      {Raw: options(`null`)},
		"options as a string":  {Raw: options(`"a"`)},
		"options as an array":  {Raw: options(`[]`)},
		"options twice":        {Raw: options(`{"include_usage":true},"stream_options":false`)},
		"options with escapes": {Raw: options(`{"include_usage":true},"stream_\u006fptions":{}`)},
		"options in capitals":  {Raw: ask(stream + `,"STREAM_OPTIONS":{"include_usage":true}`)},
		"long options":         {Raw: options(`"` + long + `"`)},
		"usage declined":       {Raw: options(`{"include_usage":false}`)},
		"usage twice":          {Raw: options(`{"include_usage":true,"include_usage":false}`)},
		"stream as a number":   {Raw: ask(`"stream":1`)},
		"stream as a string":   {Raw: ask(`"stream":"true"`)},
		"stream twice":         {Raw: ask(`"stream":false,` + stream)},
		"stream with escapes":  {Raw: ask(`"str\u0065am":true`)},
		"a byte-order mark":    {Raw: "\ufeff" + ask(stream)},
		"leading blanks":       {Raw: long + ask(stream)},
		"text after a NUL":     {Raw: ask(stream) + "\x00a"},
		"gzip":                 {Raw: string(fasthttp.AppendGzipBytes(nil, []byte(ask(stream)))), Header: map[string]string{"Content-Encoding": "gzip"}},
		"deflate":              {Raw: string(fasthttp.AppendDeflateBytes(nil, []byte(ask(stream)))), Header: map[string]string{"Content-Encoding": "deflate"}},
		"curl's Content-Type":  {Raw: ask(stream), Header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"}},
		"another Content-Type": {Raw: ask(stream), Header: map[string]string{"Content-Type": "text/plain"}},
	} {
		calls[name] = s.newCall("chat", true, tokens)
		r.Method, r.Path, r.Key = "POST", "/v1/chat/completions", calls[name].Key
		harness.Must(s.T, s.front, r, http.StatusOK)
	}
	for name, c := range calls {
		if bill := s.bill(c, 1); bill.Units != s.worth(tokens) || bill.Unstated != 0 {
			s.T.Errorf("%s: the report has %+v, want %d stated units", name, bill, s.worth(tokens))
		}
	}
}

func (s *llamaTrial) killServer() {
	results := s.play("kill", append(s.newCalls(true, endless), s.newCall("chat", false, endless))...)
	for _, c := range results[:len(llamaFormats)] {
		s.checkBroken(c, c.Words)
	}
	s.checkUnanswered(results[len(llamaFormats)])
}

// overflowContext pauses the server until it has all requests. A stream that is alone ends properly when the context is full.
func (s *llamaTrial) overflowContext() {
	calls := s.newCalls(true, endless)
	s.server.Process.Signal(syscall.SIGSTOP)
	defer s.server.Process.Signal(syscall.SIGCONT)
	results := s.begin("together", calls...)
	harness.Eventually(s.T, harness.UsagePatience, "the gateway has forwarded all requests", func() error {
		if got := harness.SumOfMetric(harness.Scrape(s.T, s.Cluster, 1), "sluice_gateway_requests"); got != len(calls) {
			return fmt.Errorf("%d are in flight, want %d", got, len(calls))
		}
		return nil
	})
	s.server.Process.Signal(syscall.SIGCONT)
	for _, c := range results() {
		if !strings.Contains(c.Error, "Context size has been exceeded") {
			s.T.Errorf("%s got the error %q, want one about the context", c.Owner, c.Error)
		}
		s.checkBroken(c, c.Words)
	}
}

// closeWithoutAnswer refunds no 502, because such a request is free anyway.
func (s *llamaTrial) closeWithoutAnswer() {
	var tries atomic.Int64
	upstream := harness.Serve(s.T, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		tries.Add(1)
		panic(http.ErrAbortHandler)
	}))
	before, after, found := strings.Cut(priceExample(s.T, oneBalance, upstream.URL), `refund = ["4xx", "5xx"]`)
	if !found {
		s.T.Fatal("the example has no refund to remove")
	}
	s.applySettings(before + after)
	calls := append(s.newCalls(false, 100), s.newCalls(true, 100)...)
	for _, c := range s.play("together", calls...) {
		s.checkUnanswered(c)
	}
	if got, want := int(tries.Load()), 3*len(calls); got != want {
		s.T.Errorf("the upstream got %d requests, want %d", got, want)
	}
}

// abortStreams cancels in all formats, also in those that then lose their input.
func (s *llamaTrial) abortStreams() {
	settings := priceExample(s.T, oneBalance, s.url)
	for _, route := range llamaFormats {
		name := fmt.Sprintf("name = %q", route)
		if !strings.Contains(settings, name) {
			s.T.Fatalf("the example has no route %s", route)
		}
		settings = strings.Replace(settings, name, "cancel_on_disconnect = true\n"+name, 1)
	}
	s.applySettings(settings)
	results := s.play("abort", append(s.newCalls(true, endless), s.newCall("chat", true, endless), s.newCall("chat", false, 5))...)
	leavers, next := results[:4], results[4]
	took := time.Duration(next.Milliseconds) * time.Millisecond
	s.T.Logf("after %v, the next customer had its answer and the server was idle", took)
	if most := 2*time.Second + longtest.Stall; took > most {
		s.T.Errorf("the next customer's answer and the end of the streams took %v, want at most %v", took, most)
	}
	if paid := s.checkWhole(next, next.Tokens); paid != s.worth(next.Tokens) {
		s.T.Errorf("the next customer paid %d, want %d", paid, s.worth(next.Tokens))
	}

	// The gateway may have read more than a client. The server ran the streams in step, so none has more tokens than it made steps.
	steps := harness.SumOfMetric(harness.Must(s.T, s.url, harness.Request{Path: "/metrics"}, http.StatusOK).Body, "llamacpp:n_decode_total")
	s.T.Logf("the server wrote at most %d tokens for each stream", steps)
	for _, c := range leavers {
		s.checkBroken(c, steps)
		if paid := s.bill(c, 1).Units; c.Format == "messages" && paid < s.worth(c.Words) {
			s.T.Errorf("%s paid %d for %d words and its input, want at least %d", c.Owner, paid, c.Words, s.worth(c.Words))
		}
	}
}
