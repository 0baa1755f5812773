package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/fxamacker/cbor/v2"

	"sluice/raftfsm/state"
)

const (
	maxSettingsRequest = state.MaxSettingsText + 4<<10
	maxSettingsAnswer  = 64 << 10
	// maxToldMistakes bounds what a node says about settings that do not go with its configuration.
	maxToldMistakes = 20
)

// settingsRequest asks whether settings go with a node's configuration. Keys are on the wire between versions: never reuse a
// number.
type settingsRequest struct {
	Source string `cbor:"1,keyasint"` // what mistakes call the document
	Text   string `cbor:"2,keyasint"`
}

// settingsReply says what does not, a line each.
type settingsReply struct {
	Mistakes []string `cbor:"1,keyasint"`
}

func (p *peerCalls) serveSettings(req settingsRequest) (settingsReply, error) {
	n := (*Node)(p)
	_, err := n.settingsBase().withSettings(clipText(req.Source, maxSettingsSource), req.Text)
	var wrong *ConfigError
	if !errors.As(err, &wrong) {
		return settingsReply{}, err
	}
	var reply settingsReply
	for _, m := range wrong.Mistakes[:min(len(wrong.Mistakes), maxToldMistakes)] {
		reply.Mistakes = append(reply.Mistakes, clipText(m.String(), 500))
	}
	return reply, nil
}

// settingsBase is this node's own configuration as it is now.
func (n *Node) settingsBase() Config {
	n.settings.mu.Lock()
	defer n.settings.mu.Unlock()
	return n.settings.base
}

// checkSettings asks a peer whether settings go with its configuration. errNoSuchCall: it is older than that question.
func (c *rpcClient) checkSettings(ctx context.Context, target string, req settingsRequest) (settingsReply, error) {
	var reply settingsReply
	body, err := cbor.Marshal(req)
	if err != nil {
		return reply, fmt.Errorf("%w: %w", errNotSent, err)
	}
	text, err := c.call(ctx, target, http.MethodPost, pathSettings, body, maxSettingsAnswer)
	if err != nil {
		return reply, err
	}
	if err := rpcDecoding.Unmarshal(text, &reply); err != nil {
		return reply, fmt.Errorf("call peer: %w", err)
	}
	return reply, nil
}

const pathSettings = "/v1/settings"

func (p *peerCalls) serveApplied(ctx context.Context, index uint64) error {
	if err := p.fsm.WaitApplied(ctx, index); err != nil {
		return err
	}
	(*Node)(p).takeUpSettings() // whoever waits for a change wants it to be in force
	return nil
}
