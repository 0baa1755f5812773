package config

import (
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

// publicJWK is the example of RFC 8037.
const publicJWK = `{"kid": "k", "kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}`

const keylessIssuer = "[[auth.issuers]]\nissuer = 'jobs'\naudience = 'api'\n"

func pastedKeys(text string) string { return keylessIssuer + "jwks = '''\n" + text + "\n'''\n" }

func TestJWKS_AsPeoplePasteIt(t *testing.T) {
	t.Parallel()
	with := func(members string) string { return "{" + members + ", " + publicJWK[1:] }
	for _, text := range []string{
		publicJWK, "[" + publicJWK + "]", "\ufeff{\r\n\t\"keys\": [\r\n" + publicJWK + "]}  ", strings.Replace(publicJWK, "URo", "URo=", 1),
		with(`"d": null, "k": "", "oth": [], "x5c": ["a\/b"]`), `{"keys": [` + with(`"use": "enc"`) + "," + publicJWK + "]}",
	} {
		live, err := Default().WithSettings("s.toml", pastedKeys(text))
		if err != nil || live.Level() != state.Floor {
			t.Errorf("%s: got level %d and %v, want the floor", text, live.Level(), err)
		}
	}
	for text, want := range map[string]string{
		pastedKeys(""):                                           "jwks: want the public keys as JSON",
		pastedKeys("https://a.example/keys"):                     "put a URL into jwks_url",
		pastedKeys("-----BEGIN PUBLIC KEY-----"):                 "END line is missing",
		pastedKeys("[\n\u00a0" + publicJWK + "]"):                "line 2: U+00A0 is a no-break space",
		pastedKeys(`{"keys": []}`):                               "has no keys",
		pastedKeys(`{"jwks_uri": "x"}`):                          "has no keys",
		pastedKeys("[\n" + publicJWK + ",]"):                     "not valid JSON in its line 2",
		pastedKeys("{\"kty\": \"OKP\n}"):                         "not valid JSON in its line 1",
		pastedKeys(with(`"use": "enc"`)):                         "does not allow signatures",
		pastedKeys(publicJWK) + "jwks_url = 'https://a.example'": "remove one of the two",
	} {
		if _, err := Default().WithSettings("s.toml", text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestJWKS_SecretsAreRefusedAndNeverQuoted(t *testing.T) {
	t.Parallel()
	const secret = "c2VjcmV0"
	texts := []string{secret, "-----BEGIN PRIVATE KEY-----\n" + secret, `{"pem": "BEGIN PRIVATE KEY ` + secret + `", "keys": [` + publicJWK + "]}"}
	for _, name := range []string{"d", "D", `\u0064`, "p", "q", "dp", "dq", "qi", "k", "priv"} {
		for _, form := range []string{
			"{MEMBER, REST", "{MEMBER", "\x01{MEMBER, REST", `{"keys": [{REST, {"use": "enc", MEMBER}]}`, `{"keys": [{MEMBER}], "keys": [{REST]}`,
			`{"size": 1e999, "private": {MEMBER}, "keys": [{REST]}`, "{REST\n{MEMBER}",
		} {
			texts = append(texts, strings.NewReplacer("MEMBER", `"`+name+`" : "`+secret+`"`, "REST", publicJWK[1:]).Replace(form))
		}
	}
	for _, text := range texts {
		errs := map[string]error{}
		_, errs["live settings"] = Default().WithSettings("s.toml", pastedKeys(text))
		_, errs["without quotes"] = Default().WithSettings("s.toml", keylessIssuer+"jwks = "+text)
		_, errs["in the wrong quotes"] = Default().WithSettings("s.toml", keylessIssuer+`jwks = "`+text+`"`)
		_, errs["file"] = LoadUnchecked(write(t, pastedKeys(text)), nil)
		_, errs["variable"] = DefaultsWith([]string{"SLUICE_AUTH__ISSUERS__0__JWKS=" + text})
		for way, err := range errs {
			if err == nil || strings.Contains(err.Error(), secret) {
				t.Errorf("%s, %s: got %v, want an error without the secret", text, way, err)
			}
		}
	}
}

func TestJWKS_ARefusedSetIsNotCalledMissing(t *testing.T) {
	t.Parallel()
	_, err := Default().WithSettings("s.toml", pastedKeys(`{"kty": "oct", "k": "c2VjcmV0"}`))
	if got := strings.Count(fmt.Sprint(err), "s.toml:"); got != 1 {
		t.Errorf("got %d mistakes, want 1: %v", got, err)
	}
}
