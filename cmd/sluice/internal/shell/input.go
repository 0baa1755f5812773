package shell

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"unicode/utf8"

	"sluice/node/base/tomlfile"
	"sluice/raftfsm/base/textfile"
)

// ReadText reads a text of at most so many bytes from a file, or from standard input for "-". It also returns what to call it.
func ReadText(env Env, path string, most int64) (text []byte, source string, err error) {
	in, _, err := OpenInput(env, path)
	if err != nil {
		return nil, "", Usagef("%v", err)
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
		return nil, source, Usagef("%s is larger than %d KiB", source, most>>10)
	}
	text, err = textfile.Decode(text)
	if wrong, ok := errors.AsType[*textfile.Error](err); ok {
		err = &tomlfile.Error{Mistakes: []tomlfile.Problem{{Source: source, Line: wrong.Line, Column: wrong.Column, Message: wrong.Problem}}}
	}
	return text, source, err
}

// Argument returns an argument without white space around it, or for "-" the first line of standard input.
func Argument(env Env, text string) (string, error) {
	if text == "-" {
		if env.Stdin == nil {
			return "", Usagef("there is no standard input to read")
		}
		line, err := bufio.NewReader(io.LimitReader(env.Stdin, 48<<10)).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", fmt.Errorf("read standard input: %w", err)
		}
		decoded, err := textfile.Decode([]byte(line))
		if err != nil {
			return "", Usagef("standard input: %v", err)
		}
		text = string(decoded)
	}
	if text = strings.TrimSpace(text); text == "" {
		return "", Usagef("an argument or the first line of standard input is empty")
	}
	return text, nil
}

// CheckArguments refuses words that are not UTF-8. The parser would put another character in the place of what it cannot read, in names of
// files too.
func CheckArguments(args []string) error {
	for _, arg := range args {
		if !utf8.ValidString(arg) {
			return Usagef("the argument %q is not UTF-8: set the terminal to UTF-8", strings.ToValidUTF8(arg, "?"))
		}
	}
	return nil
}

// OpenInput opens a file, or standard input for -; size is 0 if it is not known.
func OpenInput(env Env, path string) (io.ReadCloser, int64, error) {
	if path == "-" {
		if env.Stdin == nil {
			return nil, 0, Usagef("there is no standard input")
		}
		return io.NopCloser(env.Stdin), 0, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	var size int64
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		size = info.Size()
	}
	return file, size, nil
}

// OneFile returns the file that either an argument or the flag with this name gives.
func OneFile(argument, flag, name string) (string, error) {
	switch {
	case argument != "" && flag != "":
		return "", Usagef("give the file either as an argument or with --%s, not both", name)
	case argument == "" && flag == "":
		return "", Usagef("name a file")
	}
	return argument + flag, nil
}

// CheckBinaryOutput refuses the output file "-" if standard output is a terminal. A container's terminal changes line ends, so
// a file that is redirected outside the container would be damaged without an error.
func CheckBinaryOutput(env Env, path string) error {
	if path == "-" && IsTerminal(env.Stdout) {
		return Usagef("standard output is a terminal: redirect it to a file, and give a container no terminal (-T, or no -t)")
	}
	return nil
}

// Readable passes on the results of loading a configuration. A missing or unreadable file becomes wrong usage, because
// the command line named it.
func Readable[T any](cfg T, err error) (T, error) {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return cfg, Usagef("%v", err)
	}
	return cfg, err
}
