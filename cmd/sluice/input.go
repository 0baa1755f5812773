package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"sluice/authapi/textfile"
	"sluice/node"
)

// readText reads a text of at most so many bytes from a file, or from standard input for "-". It also returns what to call it.
func readText(env environment, path string, most int64) (text []byte, source string, err error) {
	in, _, err := openInput(env, path)
	if err != nil {
		return nil, "", usagef("%v", err)
	}
	defer in.Close()
	if source = path; path == "-" {
		source = "standard input"
	}
	text, err = io.ReadAll(io.LimitReader(in, most+1))
	if err != nil {
		return nil, source, fmt.Errorf("read %s: %w", source, err)
	}
	if int64(len(text)) > most {
		return nil, source, usagef("%s is larger than %d KiB", source, most>>10)
	}
	text, err = textfile.Decode(text)
	var wrong *textfile.Error
	if errors.As(err, &wrong) {
		err = &node.ConfigError{Mistakes: []node.Mistake{{Source: source, Line: wrong.Line, Column: wrong.Column, Message: wrong.Problem}}}
	}
	return text, source, err
}

// argument returns an argument without white space around it, or for "-" the first line of standard input.
func argument(env environment, text string) (string, error) {
	if text == "-" {
		if env.stdin == nil {
			return "", usagef("there is no standard input to read")
		}
		line, err := bufio.NewReader(io.LimitReader(env.stdin, 48<<10)).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", fmt.Errorf("read standard input: %w", err)
		}
		decoded, err := textfile.Decode([]byte(line))
		if err != nil {
			return "", usagef("standard input: %v", err)
		}
		text = string(decoded)
	}
	if text = strings.TrimSpace(text); text == "" {
		return "", usagef("an argument is empty, or the first line of standard input")
	}
	return text, nil
}

// moment reads a time as in RFC 3339, or how long ago it was: "10m", "1h30m", "3d".
func moment(flag, text string, now time.Time) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.Atoi(days); err == nil && n >= 0 && n < 100_000 {
			return now.AddDate(0, 0, -n), nil
		}
	}
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	return time.Time{}, usagef("%s: want a time as in 2026-01-31T12:00:00Z, or how long ago as in 10m or 3d, not %q", flag, text)
}

// checkArguments refuses words that are not UTF-8. The parser would put another character in the place of what it cannot read, in names of
// files too.
func checkArguments(args []string) error {
	for _, arg := range args {
		if !utf8.ValidString(arg) {
			return usagef("the argument %q is not UTF-8: set the terminal to UTF-8", strings.ToValidUTF8(arg, "?"))
		}
	}
	return nil
}
