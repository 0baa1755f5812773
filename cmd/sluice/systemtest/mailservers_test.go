package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// postfixMain checks each greeting at once, and asks no DNS server.
const postfixMain = `compatibility_level = 3.6
myhostname = mail.example.com
mydestination = example.com
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
queue_directory = %[1]s/queue
data_directory = %[1]s/data
maillog_file = /dev/stdout
alias_maps =
local_recipient_maps =
smtpd_peername_lookup = no
smtpd_delay_reject = no
smtpd_helo_required = yes
smtpd_helo_restrictions = reject_invalid_helo_hostname, reject_non_fqdn_helo_hostname
smtpd_relay_restrictions = reject_unauth_destination
smtpd_tls_security_level = encrypt
smtpd_tls_chain_files = %[1]s/tls.key, %[1]s/tls.crt
`

// postfixMaster has no queue manager and no delivery agent, so no mail leaves the queue.
const postfixMaster = `127.0.0.1:8000 inet n - n - - smtpd
cleanup unix n - n - 0 cleanup
rewrite unix - - n - - trivial-rewrite
tlsmgr unix - - n - 1 tlsmgr
anvil unix - - n - 1 anvil
postlog unix-dgram n - n - 1 postlogd
`

// startPostfix runs a private instance, and returns its address and its certificate's file.
func startPostfix(t *testing.T) (address, certificate string) {
	master := harness.NeedProgram(t, "/usr/lib/postfix/sbin/master")
	if os.Geteuid() != 0 {
		t.Skip("only root can start Postfix")
	}
	state := t.TempDir()
	harness.SelfSigned(t, state)
	prepare := exec.Command("sh", "-ec", "chmod 755 .. .; install -d queue/pid; install -d -o postfix data queue/incoming queue/private queue/public")
	prepare.Dir = state
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("create the directories: %v: %s", err, out)
	}
	files := map[string]string{"main.cf": fmt.Sprintf(postfixMain, state), "master.cf": postfixMaster}
	url := harness.RunProxy(t, harness.ProxyConfig{Example: "main.cf", Beside: []string{"master.cf"}, Texts: files}, func(dir, _ string) *exec.Cmd {
		cmd := exec.Command(master, "-c", dir, "-d", "-s")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the master stops its children by signalling its group
		return cmd
	})
	return harness.WaitListening(t, url), filepath.Join(state, "tls.crt")
}

// startMailingNode starts a node from `sluice init` that must use TLS for its mail.
func startMailingNode(t *testing.T, url, certificate string, variables ...string) harness.ReadersNode {
	return harness.StartReadersNode(t, append(variables, "SLUICE_MAIL__URL="+url, "SLUICE_MAIL__CA_FILE="+certificate,
		"SLUICE_MAIL__FROM=accounts@example.com", "SLUICE_MAIL__LINK=https://app.example.com/")...)
}

func TestMailServers_Postfix_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	address, certificate := startPostfix(t)
	startMailingNode(t, "smtp://"+address, certificate).Follow(t, []harness.ShownCommand{
		{Place: t.Name(), Command: "sluice mail test you@example.com\n", Output: "… accepted the mail: 250 2.0.0 Ok: queued as …"},
		{Place: t.Name(), Command: "sluice mail test jörg@example.com\n", Output: "… accepted the mail: 250 2.0.0 Ok: queued as …"},
		{Place: t.Name(), Command: "sluice mail test you@other.test # exits with 1\n", Output: "… name the recipient: the server replied 554 5.7.1 …"},
	})
}

// aiosmtpdServer requires STARTTLS and AUTH LOGIN, and discards the mail.
const aiosmtpdServer = `import signal, ssl
from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Sink
from aiosmtpd.smtp import AuthResult

def check(server, session, envelope, mechanism, given):
    return AuthResult(success=(mechanism, given.login, given.password) == ("LOGIN", rb"CORP\robot", b"pass word"), handled=False)

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("%[1]s/tls.crt", "%[1]s/tls.key")
host, port = "127.0.0.1:8000".split(":")
Controller(Sink(), hostname=host, port=int(port), server_hostname="mail.example.com", ready_timeout=60, tls_context=tls,
           require_starttls=True, auth_required=True, auth_exclude_mechanism=["PLAIN"], authenticator=check).start()
signal.pause()
`

func TestMailServers_Aiosmtpd_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	python := filepath.Join(filepath.Dir(harness.NeedProgram(t, "aiosmtpd")), "python3") // the one that has the module
	dir := t.TempDir()
	harness.SelfSigned(t, dir)
	password := filepath.Join(dir, "password")
	harness.WriteExample(t, password, "pass word\n")
	address := harness.StartServer(t, fmt.Sprintf(aiosmtpdServer, dir), python)
	n := startMailingNode(t, "smtp://CORP%5Crobot@"+address, filepath.Join(dir, "tls.crt"), "SLUICE_MAIL__PASSWORD_FILE="+password)
	n.Follow(t, []harness.ShownCommand{{Place: t.Name(), Command: "sluice mail test you@example.com\n", Output: "… accepted the mail: 250 OK"}})
}
