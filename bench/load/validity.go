package load

import (
	"cmp"
	"errors"
	"fmt"

	"sluice/bench/option"
	"sluice/bench/report"
)

// Beyond these bounds, a step did not have the load that was asked for. Smaller disturbances are only remarked on.
const (
	maxUnsentShare = 0.1
	maxPauseShare  = 0.25
	minPauseMillis = 2000
)

// Err returns why the report does not show what was asked for, or nil.
func (r *Report) Err() error {
	if why := cmp.Or(r.Invalid, r.Incomplete); why != "" {
		return errors.New("the run is not valid: " + why)
	}
	return nil
}

// invalid returns why the steps measured something other than what was asked for, or "".
func (l *Load) invalid(r *Report) string {
	for i := range r.Steps {
		s := &r.Steps[i]
		why := l.unwantedRefusals(s)
		if r.Max == nil { // a search overloads the targets on purpose
			why = cmp.Or(s.failures(), why, s.missingLoad())
		}
		if why != "" && len(r.Steps) > 1 {
			return fmt.Sprintf("in step %d, %s", i+1, why)
		}
		if why != "" {
			return why
		}
	}
	return ""
}

// unwantedRefusals describes the refusals of a step, unless they are few or come from the limit that was asked for.
func (l *Load) unwantedRefusals(s *Step) string {
	if b := s.Beside; b != nil && mostlyRefused(b.Admitted, b.Refused) {
		return fmt.Sprintf("a limit refused %s of the %s requests of %s", report.Count(b.Refused), report.Count(b.Requests), b.Name)
	}
	if float64(s.Refused) <= DecisiveShare*float64(s.Requests) {
		return ""
	}
	scenario, _ := findScenario(l.Scenario)
	asked := l.Limit != option.MaxLimit || l.Window != 1
	if asked && (!scenario.needs.manyKeys || s.Limit == l.Limit && s.Window == l.Window) {
		return ""
	}
	limit, cure := "a limit", "raise that limit"
	if s.Limit > 0 && l.Scenario != Mixed {
		limit = fmt.Sprintf("a limit of %s in %d s", report.Count(s.Limit), s.Window)
	}
	switch {
	case scenario.needs.keys && len(l.Operators) == 0 && len(l.APIKeys) == 0:
		cure = "pass --admin so that the bench can raise the limits of its keys"
	case scenario.needs.tokens:
		cure = "raise limits.user"
	case scenario.needs.addresses:
		cure = "raise --addresses, add this machine to trusted_proxies, and avoid a balancer that ends TLS"
	}
	return fmt.Sprintf("%s refused %s of %s requests; send fewer, or %s", limit, report.Count(s.Refused), report.Count(s.Requests), cure)
}

func (s *Step) failures() string {
	if float64(s.Failed) <= DecisiveShare*float64(s.Requests) {
		return ""
	}
	return fmt.Sprintf("%s of %s requests failed (%s)", report.Count(s.Failed), report.Count(s.Requests), cmp.Or(s.Errors[0].Example, s.Errors[0].Kind))
}

func (s *Step) missingLoad() string {
	due, pause := s.Requests+s.Unsent, s.Client.StoodStillMillis
	switch {
	case s.stoodStill() && pause > max(minPauseMillis, maxPauseShare*s.Seconds*1e3):
		return fmt.Sprintf("the bench was stalled for %s of %s s; run it on an idle machine", report.Seconds(pause/1e3), report.Seconds(s.Seconds))
	case float64(s.Unsent) > max(maxUnsentShare*float64(due), s.Rate): // a hiccup at the end leaves less than a second's requests
		return fmt.Sprintf("%s of %s requests were never sent; %s", report.Count(s.Unsent), report.Count(due),
			cmp.Or(s.HeldBack, "the cluster cannot keep up with this --rate"))
	}
	return ""
}
