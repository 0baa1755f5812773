package manual

import (
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestManual_Mail_Long follows mail.md with a local mail server, and then with a wrong password.
func TestManual_Mail_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/operate/mail.md"
	server := authtest.StartMailServerFor(t, "robot@example.com", "SMTP-PASSWORD")
	address := server.URL[strings.LastIndex(server.URL, "@")+1:]
	commands := commandsWithMocks(t, page, map[string]string{"smtp.example.com:587": address})
	harness.StartReadersNode(t).Follow(t, append(commands,
		harness.ShownCommand{Place: page, Command: "echo wrong >/etc/sluice/mail.password; systemctl restart sluice; until sluice cluster ready; do sleep 1; done\n", Output: ""},
		harness.ShownCommand{Place: page, Command: "sluice mail test you@example.com # exits with 1\n", Output: "… did not accept the mail: sign in: the server replied 535 …"},
		harness.ShownCommand{Place: page, Command: "sluice cluster status\n", Output: "… the mail server " + address + " fails: sign in: …"},
	))
	if got := server.Messages(""); len(got) != 1 || got[0].To != "you@example.com" {
		t.Errorf("got %+v, want one mail", got)
	}
}
