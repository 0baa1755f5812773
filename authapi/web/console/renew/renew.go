// Command renew copies the console's libraries out of their npm packages. It needs npm, and runs at the root of the repository:
//
//	go run ./authapi/web/console/renew                  # the pinned versions; fails if a package's hash has changed
//	go run ./authapi/web/console/renew preact@11.3.0   # pins another version
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// library is an entry of libraries.json.
type library struct {
	Name      string `json:"name"`
	Version   string `json:"version"`
	License   string `json:"license"`
	Integrity string `json:"integrity"` // of the package, as npm writes it
	Files     []file `json:"files"`
}

type file struct {
	From      string `json:"from"`             // in the package
	To        string `json:"to"`               // in static/lib
	Append    string `json:"append,omitempty"` // turns a script into a module
	Integrity string `json:"integrity"`        // of the file as it is written
}

func main() {
	log.SetFlags(0)
	if err := renew(filepath.Join("authapi", "web", "console"), os.Args[1:], pack); err != nil {
		log.Fatal("renew: ", err)
	}
}

func readLibraries(path string) ([]library, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var libraries []library
	err = json.Unmarshal(text, &libraries)
	return libraries, err
}

var exactVersion = regexp.MustCompile(`^\d+\.\d+\.\d+$`)

// renew writes nothing until it has read all packages.
func renew(console string, wanted []string, fetch func(spec string) ([]byte, error)) error {
	pins := filepath.Join(console, "renew", "libraries.json")
	libraries, err := readLibraries(pins)
	if err != nil {
		return err
	}
	for _, spec := range wanted {
		name, version, _ := strings.Cut(spec, "@")
		i := slices.IndexFunc(libraries, func(l library) bool { return l.Name == name })
		if i < 0 || !exactVersion.MatchString(version) {
			return fmt.Errorf("%q: want a name from %s and an exact version, such as htm@3.1.1", spec, pins)
		}
		if libraries[i].Version != version {
			libraries[i].Version, libraries[i].Integrity = version, ""
		}
	}
	out := map[string][]byte{}
	for i := range libraries {
		l := &libraries[i]
		archive, err := fetch(l.Name + "@" + l.Version)
		if err != nil {
			return err
		}
		sum := integrity(archive)
		if l.Integrity != "" && l.Integrity != sum {
			return fmt.Errorf("%s@%s has the hash %s, but %s is pinned", l.Name, l.Version, sum, l.Integrity)
		}
		l.Integrity = sum
		for j, f := range l.Files {
			text, err := extract(archive, "package/"+f.From)
			if err != nil {
				return fmt.Errorf("%s: look for %s: %w", l.Name, f.From, err)
			}
			text = append(forBrowsers(text), f.Append...)
			l.Files[j].Integrity = integrity(text)
			out[filepath.Join(console, "static", "lib", f.To)] = text
		}
	}
	text, err := json.MarshalIndent(libraries, "", "  ")
	if err != nil {
		return err
	}
	out[pins] = append(text, '\n')
	for path, text := range out {
		if err := os.WriteFile(path, text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// forBrowsers drops the link to a source map, and imports by path. Importing by name needs an import map, which is an inline script.
func forBrowsers(text []byte) []byte {
	text, _, _ = bytes.Cut(text, []byte("//# sourceMappingURL="))
	return bytes.ReplaceAll(text, []byte(`from"preact"`), []byte(`from"./preact.js"`))
}

func integrity(data []byte) string {
	sum := sha512.Sum512(data)
	return "sha512-" + base64.StdEncoding.EncodeToString(sum[:])
}

// pack downloads a package with npm, which knows the user's registry and proxy.
func pack(spec string) ([]byte, error) {
	dir, err := os.MkdirTemp("", "sluice-renew-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	npm := exec.Command("npm", "pack", "--ignore-scripts", "--loglevel=error", spec)
	npm.Dir, npm.Stderr = dir, os.Stderr
	name, err := npm.Output()
	if err != nil {
		return nil, fmt.Errorf("npm pack %s: %w", spec, err)
	}
	return os.ReadFile(filepath.Join(dir, string(bytes.TrimSpace(name))))
}

func extract(archive []byte, name string) ([]byte, error) {
	unzipped, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	files := tar.NewReader(unzipped)
	for {
		header, err := files.Next()
		if err != nil {
			return nil, err
		}
		if header.Name == name {
			return io.ReadAll(files)
		}
	}
}
