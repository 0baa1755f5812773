package gossip

import (
	"errors"
	"log/slog"
	"net"
	"strings"

	"github.com/oklog/ulid/v2"

	"sluice/node/secret"
)

func newNodeID() string { return secret.NodeIDPrefix + strings.ToLower(ulid.Make().String()) }

func discard() *slog.Logger { return slog.New(slog.DiscardHandler) }

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}
