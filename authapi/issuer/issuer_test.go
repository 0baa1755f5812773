package issuer

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/limiter/base/longtest"
)

type m = issuertest.M

func settingsOf(i *issuertest.Issuer) Settings {
	return Settings{
		Issuer: i.Name, Audience: []string{"other", issuertest.Audience}, Claims: Claims{Organization: "org_id"},
		Introspection: Introspection{URL: i.IntrospectionURL, ClientID: issuertest.ClientID, ClientSecret: issuertest.ClientSecret, Prefix: "op_"},
	}
}

// fixture is a Registry with a clock that stands still.
type fixture struct {
	*Registry
	t  testing.TB
	at time.Time
}

func open(t testing.TB, dir string, list ...Settings) *fixture {
	f := &fixture{New(Config{Own: "sluice", Dir: dir}), t, time.Now()}
	t.Cleanup(f.Close)
	f.Configure(list)
	// A request would wait for the first fetch only briefly, and a stall can take longer.
	pending := func(c Count) bool { return c.Keys == 0 && c.Fetches == 0 }
	longtest.WaitUntil(t, time.Minute, "the first fetch of each issuer's keys", func() bool { return !slices.ContainsFunc(f.Counts(), pending) })
	return f
}

func (f *fixture) ask(token string) (*Token, error) {
	return f.Ask([]byte(token), sha256.Sum256([]byte(token)), f.at)
}

func (f *fixture) valid(token string) *Token {
	f.t.Helper()
	got, err := f.ask(token)
	if err != nil {
		f.t.Fatalf("refused: %v", err)
	}
	return got
}

func (f *fixture) refused(token, why string) {
	f.t.Helper()
	if _, err := f.ask(token); err == nil || !strings.Contains(err.Error(), why) {
		f.t.Errorf("got %v, want %q", err, why)
	}
}

// The tokens are signed by a different library from the one that checks them.
func TestAlgorithms(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Entra)
	keys := map[string]crypto.Signer{"RS256": i.Key, "RS384": i.Key, "RS512": i.Key, "PS256": i.Key, "PS384": i.Key, "PS512": i.Key}
	for name, curve := range map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()} {
		keys[name], _ = ecdsa.GenerateKey(curve, rand.Reader)
	}
	_, keys["EdDSA"], _ = ed25519.GenerateKey(rand.Reader)
	for name, key := range keys {
		i.Publish(name, key, m{"alg": name})
	}
	s := settingsOf(i)
	f := open(t, "", s)
	for name, key := range keys {
		for _, id := range []string{name, ""} {
			signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(name), Key: jose.JSONWebKey{Key: key, KeyID: id}}, nil)
			if err != nil {
				t.Fatal(err)
			}
			signed, _ := signer.Sign([]byte(i.JSON(i.Claims(nil))))
			token, _ := signed.CompactSerialize()
			if first := f.valid(token); f.valid(token) != first {
				t.Errorf("%s: the signature was checked twice", name)
			}
		}
	}
	claims := i.JSON(i.Claims(nil))
	sign := func() string { return i.Sign("ES256", keys["ES256"], m{"kid": "ES256"}, claims) }
	if a, b := f.valid(sign()), f.valid(sign()); a.ID != b.ID {
		t.Error("a token's id depends on its signature")
	}
	s.Algorithms = []string{"ES256"}
	f.Configure([]Settings{s})
	f.refused(i.Token(nil), "expected one of ES256")
}

func TestWrongTokens(t *testing.T) {
	t.Parallel()
	i, other := issuertest.Start(t, issuertest.Auth0), issuertest.Start(t, issuertest.Okta)
	wrong := i.Wrong(other)
	f := open(t, "", settingsOf(i), settingsOf(other))
	f.valid(i.Token(nil))
	for name, token := range wrong {
		if _, err := f.ask(token); err == nil || errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A valid signature does not excuse claims that are not JSON, even in a member that is never used.
func TestSignedText_MustBeJSON(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	f := open(t, "", settingsOf(i))
	claims := func(members string) string {
		return i.Sign("RS256", i.Key, nil, "{"+members+","+i.JSON(i.Claims(m{"exp": nil}))[1:])
	}
	f.valid(claims(` "exp" : 4e9 , "x" : [ { "y" : -0.5E+1 } , [ ] , "\u00e9\ud83d\ude00" , null ] `))
	for _, exp := range []string{"+4e9", "04e9", "4.e9", ".4e10", "4e", "4e9e1", "-"} {
		f.refused(claims(`"exp":`+exp), "must be a JSON object")
	}
	for _, unused := range []string{"+1", "[1,]", `{"y":1,}`, `{"y":01}`, `"\x"`, `"\u12"`, "\"\n\"", "\"\xff\"", "nul"} {
		f.refused(claims(`"exp":4e9,"x":`+unused), "must be a JSON object")
	}
}

func TestOwnIDsInAnyCase(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	f := open(t, "", settingsOf(i))
	for claim, prefix := range map[string]string{"sub": "USR_", "org_id": "ORG_"} {
		f.refused(i.Token(m{claim: prefix + strings.Repeat("A", 26)}), "own ids")
	}
}

func TestClaims(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s := settingsOf(i)
	s.Claims.Plan, s.Headers = "https://a.example/app.plan", map[string]string{"x-groups": "groups"}
	f := open(t, "", s)
	for want, change := range map[string]m{
		"alice||a b not%20admin 1|[]|":    {"scope": " a  b", "scp": []any{"b", "not admin", 1}, "permissions": []string{"c"}},
		"9007199254740993|7||[]|":         {"scp": nil, "sub": 9007199254740993, "org_id": 7, "exp": 4e9 + 0.5},
		"zoë<|||[]|a,b%2Cadmin,c%0A,true": {"scp": nil, "sub": "zoë<", "org_id": []string{"a", "b"}, "groups": []any{"a", "b,admin", "c\n", true}},
		"alice|||[nested]|":               {"scp": nil, "https://a.example/app": m{"plan": "nested"}},
		"alice|||[exact]|":                {"scp": nil, "https://a.example/app": m{"plan": "nested"}, "https://a.example/app.plan": "exact"},
	} {
		k := f.valid(i.Token(change))
		if got := fmt.Sprintf("%s|%s|%s|%v|%s", k.Subject, k.Organization, k.ScopeText, k.Plans, k.Header("X-Groups")); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// Twenty times the scopes take about twenty times as long. Comparing each with all others would take 400 times as long.
func TestScopes_CostIsLinear(t *testing.T) {
	t.Parallel()
	fastest := func(n int) time.Duration {
		scopes, best := make([]string, n), time.Hour
		for k := range scopes {
			scopes[k] = fmt.Sprintf("s%05d", k)
		}
		claims := object{{"scope", value(`"` + strings.Join(scopes, " ") + " " + scopes[0] + `"`)}}
		for range 20 {
			token, began := Token{entry: &entry{Settings: Settings{}.withDefaults()}}, time.Now()
			token.readScopes(claims)
			if best = min(best, time.Since(began)); len(token.Scopes) != n {
				t.Fatalf("%d scopes, want %d", len(token.Scopes), n)
			}
		}
		return best
	}
	if few, many := fastest(200), fastest(4000); many > 120*few {
		t.Errorf("200 scopes take %v, and 4000 take %v", few, many)
	}
}

func TestClaims_BoundsAreNamed(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	many, deep := m{}, m{}
	for n := range maxMembers {
		many[fmt.Sprint(n)] = n
	}
	for range maxDepth + 1 {
		deep = m{"a": deep}
	}
	f := open(t, "", settingsOf(i))
	f.refused(i.Token(many), "at most 256 members")
	f.refused(i.Token(deep), "32 levels")
	for n, name := range []string{"header", "payload", "signature"} {
		parts := strings.Split(i.Token(nil), ".")
		parts[n] += "="
		f.refused(strings.Join(parts, "."), name+" is not base64url without padding")
	}
}

func TestKeys_RotationOutageRestart(t *testing.T) {
	t.Parallel()
	i, dir := issuertest.Start(t, issuertest.Keycloak), t.TempDir()
	under := func(id string) string { return i.Sign("RS256", i.Key, m{"kid": id}, i.JSON(i.Claims(nil))) }
	f := open(t, dir, settingsOf(i))
	f.refused(under("early"), "not among") // waits for the first fetch
	old := i.Token(nil)
	cached, before := f.valid(old), i.Fetches.Load()

	i.Publish("second", i.Key, nil)
	f.at = f.at.Add(demandPause)
	var wg sync.WaitGroup
	for n := range 20 {
		wg.Go(func() { f.refused(under(fmt.Sprint(n)), "not among") })
	}
	f.valid(under("second"))
	wg.Wait()
	if got := i.Fetches.Load() - before; got != 1 || cached.Withdrawn() {
		t.Errorf("%d fetches, want 1; withdrawn: %v", got, cached.Withdrawn())
	}

	i.Withdraw("first")
	f.at = f.at.Add(demandPause)
	f.refused(under("third"), "not among")
	f.refused(old, "not among")

	i.Down.Store(true)
	f.Close()
	f = open(t, dir, settingsOf(i))
	f.refused(old, ErrUnavailable.Error())
	f.valid(under("second"))

	f.Configure(nil)
	f.Configure([]Settings{settingsOf(i)})
	f.refused(under("second"), ErrUnavailable.Error())
}

func TestDiscovery(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	keys := m{"keys": []any{jose.JSONWebKey{Key: i.Key.Public()}}}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const known = "/.well-known/openid-configuration"
		base := "https://" + r.Host
		answer := map[string]m{
			"/keys": keys,
			"/.well-known/oauth-authorization-server/rfc8414": {"issuer": base + "/rfc8414", "jwks_uri": base + "/keys"},
			"/other" + known:    {"issuer": base, "jwks_uri": base + "/keys"},
			"/plain" + known:    {"issuer": base + "/plain", "jwks_uri": i.JWKSURL},
			"/redirect" + known: {"issuer": base + "/redirect", "jwks_uri": base + "/moved"},
		}[r.URL.Path]
		if answer == nil {
			http.Redirect(w, r, i.JWKSURL, http.StatusFound)
			return
		}
		json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(server.Close)
	ca := x509.NewCertPool()
	ca.AddCert(server.Certificate())
	for path, want := range map[string]error{"/rfc8414": nil, "/other": ErrUnavailable, "/plain": ErrUnavailable, "/redirect": ErrUnavailable} {
		f := open(t, "", Settings{Issuer: server.URL + path, Audience: []string{issuertest.Audience}, CA: ca})
		if _, err := f.ask(i.Token(m{"iss": server.URL + path})); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
	}
}

func TestIntrospection(t *testing.T) {
	t.Parallel()
	i, other := issuertest.Start(t, issuertest.Okta), issuertest.Start(t, issuertest.Okta)
	rest := settingsOf(other)
	rest.Introspection.Prefix = ""
	f := open(t, "", rest, settingsOf(i))
	token, lasting, endless := i.Opaque(nil), i.Opaque(nil), i.Opaque(m{"exp": nil})
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() { f.ask(token) })
		wg.Go(func() { f.refused("op_unknown", "not active") })
	}
	wg.Wait()
	f.valid(token)
	f.valid(i.Token(nil))
	if own, others := i.Introspections.Load(), other.Introspections.Load(); own != 2 || others != 0 {
		t.Errorf("%d requests to the issuer and %d to the other, want 2 and 0", own, others)
	}
	for why, change := range map[string]m{
		"not a boolean": {"active": "true"}, "audience is": {"aud": "web", "client_id": "other"}, "no audience": {"aud": nil}, "expired": {"exp": 1},
		"issuer is": {"iss": other.Name}, "not an access token": {"token_use": "refresh_token"}, "does not respond": {"active": nil},
	} {
		f.refused(i.Opaque(change), why)
	}
	f.valid(i.Opaque(m{"iss": nil}))
	f.valid(lasting)
	f.valid(endless)
	i.Withdraw(token)
	f.at = f.at.Add(DefaultCacheTime)
	f.refused(token, "not active")

	i.Down.Store(true)
	f.valid(lasting)
	f.refused(endless, "does not respond")
	f.at = f.at.Add(2 * time.Hour)
	f.refused(lasting, "does not respond")
}

func TestIntrospection_ProlongsOnlyInAnOutage(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	var status atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(status.Load()))
		json.NewEncoder(w).Encode(i.Claims(m{"active": true}))
	}))
	t.Cleanup(server.Close)
	s := settingsOf(i)
	s.Introspection.URL = server.URL
	for first, want := range map[int64]error{429: nil, 500: nil, 400: ErrUnavailable, 401: ErrUnavailable, 404: ErrUnavailable} {
		f := open(t, "", s)
		status.Store(200)
		f.valid("op_known")
		for _, next := range []int64{first, 503} { // an outage does not bring a forgotten token back
			status.Store(next)
			f.at = f.at.Add(DefaultCacheTime + refusalTime)
			if _, err := f.ask("op_known"); !errors.Is(err, want) {
				t.Errorf("%d, now %d: got %v, want %v", first, next, err, want)
			}
		}
	}
}

func TestIntrospection_IsBounded(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	f, cache := open(t, "", settingsOf(i)), map[[32]byte]int{}
	i.Hangs.Store(true)
	for n := range 3 * maxQuestions {
		f.AskLater([]byte("op_x"), [32]byte{byte(n)}, f.at)
		putBounded(cache, [32]byte{byte(n)}, n, 10)
	}
	in := f.now.Load().entries[0].opaque
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.questions) > maxQuestions || len(cache) != 10 {
		t.Errorf("%d questions, %d cached answers", len(in.questions), len(cache))
	}
}

func TestReadObject_AllowsHalfOfASurrogatePair(t *testing.T) {
	t.Parallel()
	for written, want := range map[string]string{
		`Ada \ud83d`: "Ada \ufffd", `\ude00 Ada`: "\ufffd Ada", `\ud83d\u0041`: "\ufffdA", `\ud83d\ud83d\ude00`: "\ufffd\U0001f600",
	} {
		claims, ok := readObject(nil, `{"name":"`+written+`","sub":"alice"}`)
		if name, _ := claims.get("name").text(); !ok || name != want || claims.get("sub") != `"alice"` {
			t.Errorf("%s: got %q, %v; want the name %q", written, claims, ok, want)
		}
	}
}

// FuzzReadObject compares with encoding/json, and gives the text to everything that reads an issuer's or a client's bytes.
func FuzzReadObject(f *testing.F) {
	f.Add(`{"iss":"i","aud":["a"],"sub":"\\\"\u00e9","exp":4e9,"o":{"p":[1, {"q":null}]}, "scp" : [ ]}`)
	f.Add(`{"exp":+2e9}`)
	f.Add(`{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`)
	s := Settings{Issuer: "i", Audience: []string{"a"}, Claims: Claims{Organization: "o", Plan: "o.p"}, Headers: map[string]string{"X-P": "o.p"}}
	s.Require = map[string][]string{"o": {"*"}}
	e := &entry{Settings: s.withDefaults(), keys: newKeySet(&s, new(store), New(Config{}).cfg, nil)}
	issuers := &inForce{entries: []*entry{e}}
	f.Fuzz(func(t *testing.T, text string) {
		keys, _ := ReadKeys([]byte(text))
		keys.Verify(text)
		part := strictBase64.EncodeToString([]byte(text))
		for _, raw := range []string{text, part + "." + part + "."} {
			isJWT([]byte(raw))
			if _, err := issuers.verifyJWT([]byte(raw), "", time.Unix(1, 0), false); err == nil {
				t.Fatal("valid without a key")
			}
		}
		got, ok := readObject(nil, text)
		e.token(got, false, time.Unix(1, 0))
		var want map[string]json.RawMessage
		if !ok {
			return
		}
		if err := json.Unmarshal([]byte(text), &want); err != nil {
			t.Fatalf("%q was read, but is not JSON: %v", text, err)
		}
		for name, v := range want {
			if len(got) != len(want) || string(got.get(name)) != string(v) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}

func TestClaims_EverySettingReadsTheSameValues(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s := settingsOf(i)
	s.Claims.Scopes, s.Claims.Plan = []string{"roles"}, "roles"
	s.Headers, s.Require = map[string]string{"X-Roles": "roles"}, map[string][]string{"roles": {"admin"}}
	f := open(t, "", s)
	for want, roles := range map[string]any{
		"admin|admin|[admin]|false": m{"admin": m{"1": "a.example"}, "root": false},
		"admin|admin|[admin]|true":  []any{"admin", m{"name": "root"}},
		"admin B%C3%BCro CN=a,DC=b|admin,Büro,CN=a%2CDC=b|[admin Büro CN=a,DC=b]|false": []string{"admin", "Büro", "CN=a,DC=b"},
	} {
		k := f.valid(i.Token(m{"roles": roles}))
		if got := fmt.Sprintf("%s|%s|%v|%v", k.ScopeText, k.Header("X-Roles"), k.Plans, k.LeftOut != nil); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f.refused(i.Token(m{"roles": m{"admin": false}}), "does not accept")
	many := "admin" + strings.Repeat(",0b6a1c2e-7f3d-4e5a-9b8c-1d2e3f4a5b6c", 230)
	if got := f.valid(i.Token(m{"roles": strings.Split(many, ",")})).Header("X-Roles"); got != many {
		t.Errorf("the header has %d of %d bytes", len(got), len(many))
	}
}

func TestKeys_AreReadOrNamed(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	i.Publish("first", i.Key, m{"n": base64.StdEncoding.EncodeToString(i.Key.N.Bytes())})
	i.Publish("second", i.Key, m{"use": "enc"})
	f := open(t, "", settingsOf(i))
	f.valid(i.Token(nil))
	f.refused(i.Sign("RS256", i.Key, m{"kid": "second"}, i.JSON(i.Claims(nil))), "does not allow signatures")
}
