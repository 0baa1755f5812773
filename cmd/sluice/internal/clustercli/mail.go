package clustercli

import (
	"context"
	"fmt"
	"io"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// MailCommand is `sluice mail`.
type MailCommand struct {
	Test mailTestCommand `cmd:"" help:"Send a test mail from the node that handles this command, and show the mail server's reply."`
}

// mailTestTimeout is longer than the node waits for a mail server.
const mailTestTimeout = 40 * time.Second

type mailTestCommand struct {
	Address string `arg:"" help:"The recipient's e-mail address."`
	adminclient.Flags
}

// Run prints the server's reply. It fails unless the server has accepted the mail.
func (c *mailTestCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.TestMail, adminapi.MailTest{Address: c.Address}, mailTestTimeout)
	tested, err := adminclient.FetchAndPrint(ctx, &c.Flags, env, req, func(w io.Writer, tested adminapi.MailTested) (err error) {
		if tested.Error == "" {
			_, err = fmt.Fprintf(w, "%s accepted the mail: %s\n", tested.Server, tested.Reply)
		}
		return err
	})
	if tested.Error != "" {
		return fmt.Errorf("%s did not accept the mail: %s", tested.Server, tested.Error)
	}
	return err
}
