package shell

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Ask reports whether the user answers a question with yes. It asks on standard error, so that standard output has the result alone.
// If ctx ends first, as at Ctrl-C, the answer is no.
func Ask(ctx context.Context, env Env, question string) (bool, error) {
	word, err := Prompt(ctx, env, question+" [y/N]")
	return word == "y" || word == "yes", err
}

// Prompt prints a question on standard error, and returns the answer in lower case. It returns "" if ctx ends first.
func Prompt(ctx context.Context, env Env, question string) (string, error) {
	fmt.Fprintf(Escaping(env.Stderr), "%s ", question)
	type reply struct {
		line string
		err  error
	}
	replies := make(chan reply, 1)
	go func() { // nothing interrupts a read from a terminal
		line, err := bufio.NewReader(io.LimitReader(env.Stdin, 4<<10)).ReadString('\n')
		replies <- reply{line, err}
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(env.Stderr)
		return "", nil
	case r := <-replies:
		if r.err != nil && !errors.Is(r.err, io.EOF) {
			return "", fmt.Errorf("read the answer: %w", r.err)
		}
		return strings.ToLower(strings.TrimSpace(r.line)), nil
	}
}
