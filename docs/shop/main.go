// Shop is the example of docs/keys.md: a service that sells API access and shows each customer's use.
//
// It has no database and checks no key. It trusts the X-Auth headers, so only the proxy may be able to reach it.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"html/template"
	"io/fs"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

var (
	listen = flag.String("listen", "127.0.0.1:9000", "the shop's address")
	sluice = flag.String("sluice", "http://127.0.0.1:8080", "the URL of Sluice")
	keys   = flag.String("keys", ".", "a directory with a key for each organization, in a file named by its id")
)

var page = template.Must(template.New("").Parse(`<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Your use</title>
<h1>{{.Owner}}: this month</h1>
{{range .Quotas}}<p>{{.Remaining}} of {{.Limit}} forecasts are left until {{.ResetAt.Format "2 January"}}.</p>
{{end}}<table>
<tr><th>day<th>admitted<th>refused<th>failed
{{range .Data}}<tr><td>{{.Day}}<td>{{.Admitted}}<td>{{.Refused}}<td>{{.Failed}}
{{end}}</table>
`))

type usage struct {
	Owner string
	Data  []struct {
		Day                       string
		Admitted, Refused, Failed int64
	}
	Quotas []struct {
		Limit, Remaining int64
		ResetAt          time.Time `json:"reset_at"`
	}
}

func main() {
	flag.Parse()
	http.HandleFunc("GET /forecast", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintf(w, "Sunny for %s.\n", r.Header.Get("X-Auth-Owner"))
	})
	http.HandleFunc("GET /account", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		u, err := thisMonth(r.Header.Get("X-Auth-Organization"), r.Header.Get("X-Auth-Owner"))
		if err == nil {
			err = page.Execute(w, u)
		}
		if err != nil {
			log.Print(err)
			http.Error(w, "Your use cannot be shown now.", http.StatusBadGateway)
		}
	})
	ln, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", ln.Addr())
	log.Fatal((&http.Server{ReadHeaderTimeout: 10 * time.Second}).Serve(ln))
}

// thisMonth asks Sluice what a customer has used. Sluice refuses an empty owner, so no caller sees the use of all.
func thisMonth(organization, owner string) (*usage, error) {
	key, err := fs.ReadFile(os.DirFS(*keys), organization)
	if err != nil {
		return nil, err
	}
	query := url.Values{"owner": {owner}, "by": {"day"}, "since": {time.Now().UTC().Format("2006-01") + "-01"}}
	req, err := http.NewRequest(http.MethodGet, *sluice+"/api/v1/organizations/"+organization+"/usage?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-API-Key", strings.TrimSpace(string(key)))
	res, err := (&http.Client{Timeout: 10 * time.Second}).Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("read usage: %s", res.Status)
	}
	u := &usage{Owner: owner}
	return u, json.NewDecoder(res.Body).Decode(u)
}
