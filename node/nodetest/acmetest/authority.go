// Package acmetest runs a certificate authority for tests.
package acmetest

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/core"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"

	"sluice/node/nodetest/dnstest"
)

// Authority is Pebble, Let's Encrypt's test server, on loopback. It really checks each name. Safe for concurrent use.
type Authority struct {
	Directory, CAFile string            // for [http.acme]
	Root              *x509.Certificate // of the certificates that it issues
	DNS               *dnstest.DNS      // the only name server that it asks

	Orders     atomic.Int64           // how many it was asked for
	Accounts   atomic.Int64           // how many it has created
	KeyChanges atomic.Int64           // of accounts
	Urgent     atomic.Bool            // it suggests renewing every certificate at once
	Checking   atomic.Pointer[func()] // runs once, when it is next asked to check a name

	server *httptest.Server
}

// NewAuthority starts an authority that checks names at this port instead of 443.
func NewAuthority(t *testing.T, port int, lifetime time.Duration) *Authority {
	t.Helper()
	// Pebble reads these only from the environment. By default it pauses, skips checks and refuses requests at random.
	os.Setenv("PEBBLE_VA_NOSLEEP", "1")
	os.Setenv("PEBBLE_AUTHZREUSE", "0")
	os.Setenv("PEBBLE_WFE_NONCEREJECT", "0")
	quiet, store := log.New(io.Discard, "", 0), db.NewMemoryStore()
	signer := ca.New(quiet, store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: uint64(lifetime / time.Second)}})
	a := &Authority{Root: signer.GetRootCert(0).Cert, DNS: dnstest.New(t), CAFile: filepath.Join(t.TempDir(), "directory.pem")}
	front := wfe.New(quiet, store, va.New(quiet, 0, port, true, a.DNS.ListenTCP(t), store), signer, []string{"pebble.test"}, true, false, 1, 1)
	a.server = httptest.NewUnstartedServer(a.watch(front.Handler()))
	a.server.Config.ErrorLog = quiet
	a.server.StartTLS()
	t.Cleanup(a.Stop)
	a.Directory = a.server.URL + wfe.DirectoryPath
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.server.Certificate().Raw})
	if err := os.WriteFile(a.CAFile, certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	return a
}

// accountCache is how long Let's Encrypt's servers keep an account's previous key. Pebble has no such cache.
const accountCache = 5 * time.Second

func (a *Authority) watch(pebble http.Handler) http.Handler {
	var accounts sync.Map
	var keyChanged atomic.Int64 // in Unix milliseconds
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Only the look-up of an account carries its key. All other signatures are checked against the cache.
		usesCache := r.Method == http.MethodPost && r.URL.Path != "/sign-me-up"
		switch {
		case usesCache && time.Since(time.UnixMilli(keyChanged.Load())) < accountCache:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"type": "urn:ietf:params:acme:error:malformed", "detail": "JWS verification error", "status": 400}`)
			return
		case r.URL.Path == "/order-plz":
			a.Orders.Add(1)
		case r.URL.Path == "/rollover-account-key":
			a.KeyChanges.Add(1)
			keyChanged.Store(time.Now().UnixMilli())
		case r.URL.Path == "/sign-me-up": // also looks an account up
			defer func() {
				account := w.Header().Get("Location")
				if _, known := accounts.LoadOrStore(account, true); account != "" && !known {
					a.Accounts.Add(1)
				}
			}()
		case strings.HasPrefix(r.URL.Path, "/chalZ/"):
			if run := a.Checking.Swap(nil); run != nil {
				(*run)()
			}
		case strings.Contains(r.URL.Path, "/renewalInfo/") && a.Urgent.Load():
			w.Header().Set("Content-Type", "application/json")
			json.NewEncoder(w).Encode(core.RenewalInfoImmediate(time.Now()))
			return
		}
		pebble.ServeHTTP(w, r)
	})
}

// Stop closes the authority's port.
func (a *Authority) Stop() { a.server.Close() }
