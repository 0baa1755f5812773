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
	fmt.Fprintf(Escaping(env.Stderr), "%s [y/N] ", question)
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
		return false, nil
	case r := <-replies:
		if r.err != nil && !errors.Is(r.err, io.EOF) {
			return false, fmt.Errorf("read the answer: %w", r.err)
		}
		word := strings.ToLower(strings.TrimSpace(r.line))
		return word == "y" || word == "yes", nil
	}
}
