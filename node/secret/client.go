package secret

import (
	"cmp"
	"encoding/json"
	"strings"

	"sluice/node/base/tomlfile"
)

// ClientSecretIn finds the secret of a client in a file that holds it alone, or in the JSON that Google's console hands out.
func ClientSecretIn(data []byte) (secret, problem string) {
	const wanted = "want one line with the secret alone, or the JSON file of Google's console"
	text := strings.TrimSpace(string(data))
	if strings.HasPrefix(text, "{") {
		type client struct {
			Secret string `json:"client_secret"`
		}
		var file struct {
			client
			Web       client `json:"web"`
			Installed client `json:"installed"`
		}
		if err := json.Unmarshal([]byte(text), &file); err != nil {
			return "", "it is damaged JSON: " + wanted
		}
		if text = cmp.Or(file.Web.Secret, file.Installed.Secret, file.client.Secret); text == "" {
			return "", "it is JSON without a client_secret: " + wanted
		}
	}
	if text == "" || strings.ContainsAny(text, "\r\n") {
		return "", wanted
	}
	return text, ClientSecretProblem(text)
}

// ClientSecretProblem returns why text cannot be a client secret, or "". It never quotes the secret.
func ClientSecretProblem(text string) string {
	odd := func(r rune) bool { return r < ' ' || r >= 0x7f } // RFC 6749, appendix A.2
	if strings.TrimSpace(text) != text || strings.ContainsFunc(text, odd) || strings.Contains(text, "client_secret") || Labelled.MatchString(text) {
		return "there is something other than the secret, such as a space at its end: copy the secret alone"
	}
	if tomlfile.Quoted(text) {
		return "there are quotes around the secret: take them out"
	}
	return ""
}
