// Package shell contains the helpers with which commands use the shell that started them: arguments, standard input, signals,
// tables, progress bars and usage errors.
//
// A command gets an [Env] and uses no stream of the process directly, so that tests can run it in their own process. Text that
// users may have chosen goes through [Escaping], so that it cannot control the operator's terminal.
package shell

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// Env is what a command gets from outside.
type Env struct {
	Args           []string  // without the program's name
	Variables      []string  // as os.Environ returns them
	Stdin          io.Reader // nil if there is none
	Terminal       bool      // Stdin is a terminal, so the user can be asked
	Stdout, Stderr io.Writer
	Build          Build
}

// Build describes the running program.
type Build struct {
	Version string // the release, with the commit if that is known
	Commit  string // "" if it is not known
	Date    string // of the commit, or ""
}

// Variable returns the value of an environment variable, or "".
func (env Env) Variable(name string) string {
	for _, v := range slices.Backward(env.Variables) {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// InImage reports whether the program runs in Sluice's container image, which sets this variable. Names that begin with SLUICE_
// are taken by the settings.
func (env Env) InImage() bool { return env.Variable("IN_SLUICE_IMAGE") != "" }

// UsageError is a mistake in the command line that the parser cannot see. It ends the program with the code for wrong usage.
type UsageError struct{ err error }

func (e *UsageError) Error() string { return e.err.Error() }

func (e *UsageError) Unwrap() error { return e.err }

// Usagef returns a *[UsageError] with a formatted message. It wraps the operand of %w, as [fmt.Errorf] does.
func Usagef(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

// Warn prints a warning, unless it is "". It uses standard error, so that a script can still capture the command's result.
func Warn(env Env, warning string) {
	if warning != "" {
		fmt.Fprintln(Escaping(env.Stderr), "!", warning)
	}
}
