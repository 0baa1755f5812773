package organization

import (
	"fmt"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
)

// RateLimitBody is a key's own limit in JSON. It has either WindowSeconds or Window. Answers use Window only for calendar windows.
type RateLimitBody struct {
	Limit         int64  `json:"limit"`
	WindowSeconds int64  `json:"window_seconds,omitempty"`
	Window        string `json:"window,omitempty"` // a length such as "1m", or "day", "week", "month" or "year"
	TimeZone      string `json:"time_zone,omitempty"`
	AnchorDay     int64  `json:"anchor_day,omitempty"`
}

// RateLimitOf returns the body for a key's stored limit and window.
func RateLimitOf(limit, window int64) *RateLimitBody {
	if c := calendar.Window(window); c.Valid() {
		return &RateLimitBody{Limit: limit, Window: c.Period(), TimeZone: c.TimeZone(), AnchorDay: c.AnchorDay()}
	}
	return &RateLimitBody{Limit: limit, WindowSeconds: window}
}

// RateWindow returns the window of a valid body as a key stores it.
func (r RateLimitBody) RateWindow() int64 {
	if c, err := calendar.New(r.Window, r.TimeZone, r.AnchorDay); err == nil {
		return int64(c)
	}
	if seconds, ok := policy.WindowSeconds([]byte(r.Window)); ok {
		return seconds
	}
	return r.WindowSeconds
}

// String returns the limit as text for people.
func (r RateLimitBody) String() string {
	if c := calendar.Window(r.RateWindow()); c.Valid() {
		return fmt.Sprintf("%d a %v", r.Limit, c)
	}
	return fmt.Sprintf("%d in %ds", r.Limit, r.RateWindow())
}

// CheckRateLimit returns what is wrong with a key's own limit.
func CheckRateLimit(r RateLimitBody) (wrong []web.FieldError) {
	add := func(field, detail string) {
		wrong = append(wrong, web.FieldError{Field: "rate_limit." + field, Detail: detail})
	}
	if r.Limit < 1 || r.Limit > policy.MaxLimit {
		add("limit", fmt.Sprintf("must be from 1 to %d", policy.MaxLimit))
	}
	switch _, err := calendar.New(r.Window, r.TimeZone, r.AnchorDay); {
	case r.Window == "" && r.TimeZone == "" && r.AnchorDay == 0:
		if r.WindowSeconds < 1 || r.WindowSeconds > policy.MaxWindow {
			add("window_seconds", fmt.Sprintf("must be from 1 to %d", policy.MaxWindow))
		}
	case r.WindowSeconds != 0:
		add("window_seconds", "must not be given with window, time_zone or anchor_day")
	case !calendar.IsPeriod(r.Window) && (r.TimeZone != "" || r.AnchorDay != 0):
		add("window", policy.NoCalendarWindow)
	case !calendar.IsPeriod(r.Window):
		if _, ok := policy.WindowSeconds([]byte(r.Window)); !ok {
			add("window", policy.WrongWindow)
		}
	case err != nil:
		add(err.Field, err.Problem)
	}
	return wrong
}
