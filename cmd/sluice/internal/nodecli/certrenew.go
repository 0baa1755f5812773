package nodecli

import (
	"context"
	"fmt"
	"io"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// renewTimeout is longer than the node waits for an order.
const renewTimeout = 4 * time.Minute

type certRenewCommand struct {
	Name string `arg:"" help:"One of the names in http.acme.domains."`
	adminclient.Flags
}

// Run waits for the order, and fails unless the cluster has a new certificate.
func (c *certRenewCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.RenewCertificate, adminapi.CertificateRenewal{Name: c.Name}, renewTimeout)
	d, err := adminclient.FetchAndPrint(ctx, &c.Flags, env, req, func(w io.Writer, d adminapi.Domain) error {
		_, err := fmt.Fprintln(w, DomainLine(d))
		return err
	})
	if d.Error != "" {
		return fmt.Errorf("the order failed: %s. Likely cure: %s", d.Error, d.Cure)
	}
	return err
}

// DomainLine describes a name's certificate for people.
func DomainLine(d adminapi.Domain) string {
	has, next := "none yet", "next order at "+d.NextOrderAt.Format(time.RFC3339)
	switch {
	case d.ExpiresAt == nil:
	case time.Now().After(*d.ExpiresAt):
		has = "expired at " + d.ExpiresAt.Format(time.RFC3339)
	default:
		has = "valid until " + d.ExpiresAt.Format(time.RFC3339)
	}
	if d.WaitsFor != "" {
		next = "orders are on hold"
	}
	return fmt.Sprintf("certificate of %s: %s; %s", d.Name, has, next)
}
