package backupcli

import (
	"bufio"
	"errors"
	"io"
	"slices"

	"filippo.io/age"

	"sluice/cmd/sluice/internal/shell"
	"sluice/raftfsm/backupfile"
)

// input is a backup that a command reads once, with the keys that may decrypt it.
type input struct {
	io.Reader
	io.Closer
	name       string // for messages
	size       int64  // 0 if it is not known
	identities []age.Identity
}

// openInput opens the backup at path, or standard input for "-". The key file "-" comes before the backup on standard input,
// because a container may have no other way to receive a file.
func openInput(env shell.Env, path string, keyFiles []string) (*input, error) {
	keyInPipe := slices.Contains(keyFiles, "-")
	if keyInPipe && path != "-" {
		return nil, shell.Usagef("--key-file - needs the backup on standard input too: cat KEY BACKUP | sluice ... - --key-file -")
	}
	if path == "-" && env.Terminal {
		return nil, shell.Usagef("standard input is a terminal: send the backup through a pipe, and give a container no terminal (-T, or no -t)")
	}
	identities, err := identitiesOf(slices.DeleteFunc(slices.Clone(keyFiles), func(file string) bool { return file == "-" }))
	if err != nil {
		return nil, err
	}
	from, size, err := shell.OpenInput(env, path)
	if err != nil {
		return nil, err
	}
	in := &input{Reader: from, Closer: from, name: path, size: size, identities: identities}
	if path != "-" {
		return in, nil
	}
	pipe := bufio.NewReaderSize(from, 64<<10)
	in.Reader, in.name = pipe, "standard input"
	if _, err := pipe.Peek(1); errors.Is(err, io.EOF) {
		return nil, shell.Usagef("standard input is empty: a container gets it only with -i")
	}
	if keyInPipe {
		key, err := backupfile.ReadLeadingKey(pipe)
		if err != nil {
			return nil, shell.Usagef("--key-file -: %v", err)
		}
		if len(key.Identities) == 0 {
			return nil, shell.Usagef("--key-file -: standard input contains only public keys, which cannot decrypt")
		}
		in.identities = append(in.identities, key.Identities...)
	}
	return in, nil
}
