package web

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// Setting names the setting that made Sluice refuse or cut a request, with its value as a file would have it:
// `routes.app.timeout = "30s"`. Several are joined by "; ". The zero value names none.
//
// Only operators see a Setting, in `sluice why` and in the request's record. It never goes into a response.
type Setting string

// maxSettingValue bounds a value, in bytes, because the record of each refused request has a copy.
const maxSettingValue = 200

// NewSetting returns the Setting with this key. value is a string, number, boolean, duration or fmt.Stringer, a list of them, or a
// Setting that stands for a table.
func NewSetting(key string, value any) Setting {
	text := settingValue(value)
	if len(text) > maxSettingValue {
		text = strings.ToValidUTF8(text[:maxSettingValue], "") + "..."
	}
	return Setting(key + " = " + text)
}

func settingValue(value any) string {
	switch v := value.(type) {
	case Setting:
		return "{ " + string(v) + " }"
	case time.Duration:
		return strconv.Quote(strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(v.String()))
	case string, fmt.Stringer:
		return fmt.Sprintf("%q", v)
	}
	list := reflect.ValueOf(value)
	if list.Kind() != reflect.Slice {
		return fmt.Sprint(value)
	}
	texts := make([]string, list.Len())
	for i := range texts {
		texts[i] = settingValue(list.Index(i).Interface())
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

// And returns a Setting that names both. Either may be empty.
func (s Setting) And(other Setting) Setting {
	if s == "" || other == "" {
		return s + other
	}
	return s + "; " + other
}

// CausedBy returns a copy of p that also names this setting as a cause.
func (p *Problem) CausedBy(s Setting) *Problem {
	caused := *p
	caused.setting = p.setting.And(s)
	return &caused
}

// Setting returns the settings that have caused p.
func (p *Problem) Setting() Setting { return p.setting }
