package applications

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestToolLimit_Long follows the guide's limit for one tool.
func TestToolLimit_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/mcp")
	c, newKey := harness.StartSelling(t, recipe(t, "docs/protect/tools.md", "renders", "http://127.0.0.1:9000", harness.StartListening(t, script("server.js"))))
	harness.RunNodeTests(t, script("tools.test.js"), harness.Object{"nodes": c.URLs, "keys": []string{newKey("acme"), newKey("globex")}})
}

// modelsInGo is like the servers of testdata/values.
func modelsInGo(w http.ResponseWriter, r *http.Request) {
	var call struct{ Params struct{ Model any } }
	models := []string{}
	if r.URL.Path == "/query" {
		models = append(models, r.URL.Query()["model"]...)
	} else if json.NewDecoder(r.Body).Decode(&call) == nil && call.Params.Model != nil {
		models = append(models, fmt.Sprint(call.Params.Model))
	}
	json.NewEncoder(w).Encode(models)
}

// spelledRequest returns a request that names a model in one of many ways, some of which servers read differently.
func spelledRequest(random *rand.Rand) harness.Request {
	usually := func(usual string, others ...string) string {
		if random.IntN(5) > 0 {
			return usual
		}
		return others[random.IntN(len(others))]
	}
	some := func(separator string, one func() string) string {
		if random.IntN(5) > 0 {
			return one()
		}
		return one() + separator + one()
	}
	r := harness.Request{Method: "POST", Raw: "{}", Header: map[string]string{"Content-Type": "application/json"}}
	if random.IntN(3) == 0 {
		r.Path = "/query?" + usually("", "a=1&", "a=1;", "&", "?", strings.Repeat("a&", 1000)) + some(usually("&", ";"), func() string {
			return usually("model", "%6dodel", "Model", "model[]", "+model", "models", "model%00") + "=" + usually("large", "small", "l%61rge", "large%", "7", "large;", "%ff")
		})
		return r
	}
	member := func() string {
		return usually(`"model"`, `"m\u006fdel"`, `"MODEL"`, `"model\u0000"`, `"mo_del"`, `"models"`, `'model'`) + usually(":", " :\n") +
			usually(`"large"`, `"small"`, `"l\u0061rge"`, `["large"]`, `7`, `7.0`, `0.7e1`, `"7"`, `null`, `NaN`, `"x&model=large&"`, `{"model":"large"}`)
	}
	call := func() string {
		return "{" + usually("", `"model":"small",`, `"a":"\"params\":{}",`, `"a":"\ud800",`, `"a":"`+strings.Repeat("x", 70_000)+`",`) + some(",", func() string {
			return usually(`"params"`, `"PARAMS"`, `"paramſ"`, `"p\u0061rams"`) + ":{" + some(",", member) + "}"
		}) + "}"
	}
	r.Path, r.Raw = "/json", usually("", "\ufeff", " \n")+fmt.Sprintf(usually("%s", "[%s]", "%s\n{}", "%s\x00"), call())
	switch usually("", "gzip", "utf-16", "form", "text") {
	case "gzip":
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		w.Write([]byte(r.Raw))
		w.Close()
		r.Raw, r.Header["Content-Encoding"] = packed.String(), "gzip"
	case "utf-16":
		wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(r.Raw)))
		r.Raw, r.Header["Content-Type"] = string(wide), usually("application/json", "application/json; charset=utf-16le")
	case "form":
		r.Raw, r.Header["Content-Type"] = `{"a":"&model=large&"}`, "application/x-www-form-urlencoded"
	case "text":
		r.Header["Content-Type"] = "text/plain"
	}
	return r
}

// TestSpellings_NoServerActsOnAnUncountedValue_Long gives each value its own policy, so the headers say which was counted.
func TestSpellings_NoServerActsOnAnUncountedValue_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	start := func(program, script string) string {
		return harness.StartListening(t, exec.CommandContext(t.Context(), harness.NeedProgram(t, program), "testdata/values/"+script))
	}
	values := []string{"large", "small", "7"}
	for language, upstream := range map[string]string{
		"Go": harness.Serve(t, http.HandlerFunc(modelsInGo)).URL, "Node.js": start("node", "server.mjs"), "Python": start("python3", "server.py"),
	} {
		var routes, policies []string
		for place, choice := range map[string]string{"json": "json:params.model", "query": "query:model"} {
			routes = append(routes, fmt.Sprintf(`{ name = %q, path = "/%[1]s", upstream = %q, rules = [{ methods = ["POST"], anonymous = true }] }`, place, upstream))
			for _, value := range values {
				policies = append(policies, fmt.Sprintf(`{ name = "%s-%s", by = ["route"], routes = [%[1]q], when = { %[3]q = %[2]q }, limit = 99999, window = "1m" }`, place, value, choice))
			}
		}
		c := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{
			"SLUICE_LIMITS__ANONYMOUS__LIMIT=99999", "SLUICE_ROUTES=[" + strings.Join(routes, ",") + "]", "SLUICE_LIMITS__POLICIES=[" + strings.Join(policies, ",") + "]",
		}})
		random, statuses, acted := rand.New(rand.NewPCG(16, 0)), map[int]int{}, 0
		for range 3000 {
			request := spelledRequest(random)
			res, err := harness.Send(c.URLs[0], request)
			var models []string
			if err != nil || !slices.Contains([]int{400, 415}, res.Status) && json.Unmarshal(res.Body, &models) != nil {
				t.Fatalf("%s, %.200q: got %v, %v", language, request.Path+request.Raw, res, err)
			}
			statuses[res.Status]++
			for _, model := range models {
				if !slices.Contains(values, model) {
					continue
				}
				if acted++; !strings.Contains(res.Header.Get("RateLimit"), "-"+model+`"`) {
					t.Errorf("%s has acted on %s in %.200q, and Sluice has counted %s", language, model, request.Path+request.Raw, res.Header.Get("RateLimit"))
				}
			}
		}
		if t.Logf("%s: acted on %d values; statuses: %v", language, acted, statuses); acted < 900 || len(statuses) != 3 {
			t.Errorf("%s: too few of the requests test anything", language)
		}
	}
}
