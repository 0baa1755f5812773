package cli

import (
	"fmt"
	"io"
	"reflect"
	"strings"

	"github.com/alecthomas/kong"

	"sluice/cmd/sluice/internal/shell"
)

// refuseEmpty returns a usage error for a text that is given but empty or blank, as a script's unset variable makes it. A command
// cannot tell such a text from one that was left out.
//
// The rule covers all required arguments. It also covers each optional argument or flag with the tag "omitted", which says what
// the command selects without it. Add that tag if the command changes more without the value than with it.
func refuseEmpty(command *kong.Context) error {
	for _, step := range command.Path {
		value := step.Positional
		if step.Flag != nil {
			value = step.Flag.Value
		}
		if value == nil {
			continue
		}
		text := reflect.Indirect(value.Target)
		if text.Kind() != reflect.String || strings.TrimSpace(text.String()) != "" {
			continue
		}
		name := "the argument <" + value.Name + ">"
		if step.Flag != nil {
			name = "--" + value.Name
		}
		switch {
		case value.Tag.Has("omitted"):
			return shell.Usagef("%s is empty: give a value, or leave it out to select %s", name, value.Tag.Get("omitted"))
		case value.Required && step.Flag == nil:
			return shell.Usagef("%s is empty: give a value", name)
		}
	}
	return nil
}

// tellIgnored names the flags that are given, but that the command cannot tell from flags that were left out. These are empty texts
// and lists, and the 0 of a flag with the tag "zero". Scripts may rely on them, so they are not refused.
func tellIgnored(stderr io.Writer, command *kong.Context) {
	told := map[string]bool{"note": true} // an empty note means what it says
	for _, step := range command.Path {
		flag := step.Flag
		if flag == nil || flag.HasDefault || flag.Required || told[flag.Name] {
			continue
		}
		told[flag.Name] = true
		switch kind := flag.Target.Kind(); {
		case flag.Tag.Has("zero") && flag.Target.IsZero():
			fmt.Fprintf(stderr, "sluice: --%s is 0, so it is read as left out, and its default applies\n", flag.Name)
		case (kind == reflect.String || kind == reflect.Slice || kind == reflect.Map) && flag.Target.Len() == 0:
			fmt.Fprintf(stderr, "sluice: --%s is empty, so it is read as left out, and its default applies\n", flag.Name)
		}
	}
}
