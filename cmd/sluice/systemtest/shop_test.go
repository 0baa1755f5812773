package systemtest

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// startShop runs docs/shop until the end of the test, and returns its address.
func startShop(t *testing.T, c *cluster) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "shop")
	if out, err := exec.Command("go", "build", "-o", program, "sluice/docs/shop").CombinedOutput(); err != nil {
		t.Fatalf("build the shop: %v: %s", err, out)
	}
	cmd := exec.Command(program, "-listen", "127.0.0.1:0", "-sluice", c.urls[1], "-keys", c.dir)
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	line, _ := bufio.NewReader(out).ReadString('\n')
	return strings.TrimSpace(strings.TrimPrefix(line, "listening on"))
}

// TestShop_BehindNginx_Long runs the example in docs/keys.md as it stands there, and then is the shop's customers.
func TestShop_BehindNginx_Long(t *testing.T) {
	t.Parallel()
	nginx := needProgram(t, "nginx")
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(path...))
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(text))
	}
	c := startCluster(t, options{})
	front := runProxy(t, proxyConfig{example: "forward-auth/nginx.conf", nodes: c.urls, replace: []string{
		"127.0.0.1:9000", startShop(t, c), "proxy_read_timeout 2s", "proxy_read_timeout 60s", // a repeated check would count again
	}}, nginxCommand(nginx))
	eventually(t, usagePatience, "nginx listens", func() error {
		_, err := send(front, request{path: "/"})
		return err
	})
	began := time.Now().UTC().Add(-time.Minute)
	sameMonth := func() bool { return began.Month() == time.Now().UTC().Add(time.Minute).Month() }
	example := readPage(t, "docs/keys.md")
	writeExample(t, filepath.Join(c.dir, "shop.toml"), example.blocks("toml")[0].text)
	script := strings.NewReplacer("/tmp/shop", c.dir, "http://127.0.0.1:8080", c.urls[0], "http://127.0.0.1:8000", front, "sluice ", binary+" ").
		Replace(example.blocks("sh")[0].text)
	shell := exec.Command("sh", "-ec", script)
	shell.Env = append(cleanEnvironment(), "no_proxy=*")
	out, err := shell.CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?s)Sunny for acme.*acme: this month.* of 100000 forecasts.*owner,admitted,refused,failed`).Match(out) {
		t.Fatalf("the example's commands: %v\n%s", err, out)
	}

	ada := []string{read(c.dir, "ada.key"), read(c.dir, "ada-2.key")}
	answers, turn := map[int]int{}, 0
	ask := func(path string) response {
		turn++
		res, err := send(front, request{path: path, key: ada[turn%2], header: map[string]string{"X-Auth-Owner": "acme"}})
		if err != nil {
			t.Fatal(err)
		}
		answers[res.status]++
		return res
	}
	eventually(t, usagePatience, "the quota is used up", func() error {
		if res := ask("/forecast"); answers[http.StatusOK] < 20 || answers[http.StatusTooManyRequests] < 6 {
			return fmt.Errorf("got %v after %v", res, answers)
		}
		return nil
	})
	if answers[http.StatusOK] != 20 && sameMonth() {
		t.Errorf("two keys of one customer got %v, want 20 forecasts", answers)
	}
	must(t, front, request{path: "/forecast", key: read(c.dir, "bob.key")}, http.StatusOK)
	must(t, front, request{path: "/account", key: register(t, c.urls[0]).newKey(t, c.urls[0], 0, "*").secret}, http.StatusForbidden)
	eventually(t, usagePatience, "the page shows what the customer has counted", func() error {
		page := ask("/account").String()
		var sum, day used
		for _, row := range regexp.MustCompile(`(?m)<td>\d+<td>\d+<td>\d+$`).FindAllString(page, -1) {
			fmt.Sscanf(row, "<td>%d<td>%d", &day.Admitted, &day.Refused)
			sum.Admitted, sum.Refused = sum.Admitted+day.Admitted, sum.Refused+day.Refused
		}
		want := used{Admitted: answers[http.StatusOK], Refused: answers[http.StatusTooManyRequests]}
		if !strings.Contains(page, "<h1>ada:") || sameMonth() && (sum != want || !strings.Contains(page, "<p>0 of 20 forecasts")) {
			return fmt.Errorf("want %+v in %s", want, page)
		}
		return nil
	})
}
