package webhook

import (
	"context"
	"fmt"
	"net/http"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Skip takes the first event from a webhook's queue without delivering it, and returns that event. The caller names the event, so
// that a repeated call cannot skip a second one.
func (s *Service) Skip(ctx context.Context, name, eventID string) (*state.AuditEvent, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*clusterTimeout)
	defer cancel()
	switch _, first, err := s.queueOf(ctx, name); {
	case err != nil:
		return nil, err
	case first == nil:
		return nil, web.NewProblem(http.StatusConflict, "conflict", "nothing was skipped, because the webhook has no pending events")
	case first.ID != eventID:
		return nil, web.NewProblem(http.StatusConflict, "conflict",
			fmt.Sprintf("only the first pending event can be skipped, which is %s (%s)", first.ID, first.Event))
	default:
		return first, s.propose(ctx, state.AckWebhook{Name: name, EventID: eventID})
	}
}
