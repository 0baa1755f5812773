package local

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestAppendKey(t *testing.T) {
	t.Parallel()
	for _, i := range []int{0, 7, 10, 99_999_999} {
		if got, want := string(AppendKey([]byte("x"), i)), fmt.Sprintf("xbench-%034d", i); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestLoop_EachSendsEveryRequestToEveryTarget(t *testing.T) {
	t.Parallel()
	type visit struct{ host, key string }
	var mu sync.Mutex
	visits := map[visit]int{}
	loop := Loop{Connections: 7, Request: Get("/", "X-Key", AppendKey), Want: "fine"}
	for i := range 3 {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			key := r.Header.Get("X-Key")
			mu.Lock()
			visits[visit{fmt.Sprint(i), key}]++
			mu.Unlock()
			switch key {
			case string(AppendKey(nil, 10)):
				w.WriteHeader(http.StatusUnauthorized)
			case string(AppendKey(nil, 29)):
				return // a 200 with the wrong body
			}
			fmt.Fprint(w, "fine")
		}))
		defer server.Close()
		loop.Targets = append(loop.Targets, server.URL)
	}
	r, err := loop.Each(t.Context(), 10, 30)
	switch {
	case err != nil:
		t.Errorf("error is %v, want nil\n%+v", err, r)
	case r.Good != 54:
		t.Errorf("Good is %v, want 54\n%+v", r.Good, r)
	case r.Failed != 6:
		t.Errorf("Failed is %v, want 6\n%+v", r.Failed, r)
	case r.Failure == "":
		t.Errorf("Failure is empty, want a description\n%+v", r)
	case r.P99 < r.P50:
		t.Errorf("P99 is %v, want at least P50, %v\n%+v", r.P99, r.P50, r)
	case r.P50 <= 0:
		t.Errorf("P50 is %v, want more than 0\n%+v", r.P50, r)
	}
	mu.Lock()
	defer mu.Unlock()
	if len(visits) != 60 {
		t.Errorf("got %d pairs of target and key, want 60: %v", len(visits), visits)
	}
}

func TestProcess_ReportsWhyItEnded(t *testing.T) {
	t.Parallel()
	p, err := Start("sh", nil, "-c", "echo no such setting")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	if _, err := p.AwaitLine(t.Context()); err == nil || !strings.Contains(err.Error(), "no such setting") {
		t.Errorf("got %v, want the output of the process", err)
	}
}

func TestUsage_OfAChild(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	p, err := Start("sh", nil, "-c", "echo ready now; exec tail -f /dev/null")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	if words, err := p.AwaitLine(t.Context()); err != nil || !slices.Equal(words, []string{"now"}) {
		t.Fatalf("got %q and %v", words, err)
	}
	if all := WithDescendants(os.Getpid()); !slices.Contains(all, p.Pid()) {
		t.Errorf("got %v, which lacks the child %d", all, p.Pid())
	}
	if u := UsageOf(os.Getpid()); u.Private <= 0 || u.Resident <= u.Private {
		t.Errorf("this process: got %+v", u)
	}
	p.Stop()
	if u := UsageOf(p.Pid()); u != (Usage{}) {
		t.Errorf("a process that has ended: got %+v", u)
	}
}

func TestFind_SaysWhatToInstall(t *testing.T) {
	t.Parallel()
	_, err := Find("no-such-server", "no-such-package")
	if _, ok := errors.AsType[*MissingError](err); !ok || !strings.Contains(err.Error(), "apt-get install no-such-package") {
		t.Errorf("got %v", err)
	}
}

func TestParseLimits(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]Limit{"none": nil, "100/minute+7/month+5/balance": {{100, "minute"}, {7, "month"}, {5, Balance}}} {
		if got, err := ParseLimits(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v and %v", text, got, err)
		}
	}
	for _, text := range []string{"", "100", "0/day", "1e3/day", "1000000001/day", "1/fortnight", "1/day+", "1/day+2/day", "none+1/day"} {
		if got, err := ParseLimits(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}
