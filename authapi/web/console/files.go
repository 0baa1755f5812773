package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
)

// This file reads the embedded files, and writes their addresses into the page.

//go:embed static
var static embed.FS

const (
	pageName = "index.html"
	// pageMarker is the place in the page for the tags that load the other files.
	pageMarker = "<!-- files -->\n"
	// recoveryName is a script that becomes a part of the page, because it has to run when files cannot be loaded.
	recoveryName = "recovery.js"
)

// contentTypes replaces package mime, whose answers depend on the machine.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".json": "application/json",
	".svg":  "image/svg+xml",
}

type file struct {
	contentType, hash string
	plain             []byte
	gzipped           func() []byte // compresses the file when it is first requested
}

func newFile(name string, plain []byte) *file {
	sum := sha256.Sum256(plain)
	return &file{
		contentType: cmp.Or(contentTypes[path.Ext(name)], "text/plain; charset=utf-8"),
		hash:        base64.RawURLEncoding.EncodeToString(sum[:12]),
		plain:       plain,
		gzipped:     sync.OnceValue(func() []byte { return compress(plain) }),
	}
}

// compress works in memory, so it cannot fail.
func compress(plain []byte) []byte {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	_, _ = w.Write(plain)
	_ = w.Close()
	return packed.Bytes()
}

// site is all that the console serves.
type site struct {
	files  map[string]*file // by their paths in URLs
	policy string           // the Content-Security-Policy
}

var served = sync.OnceValue(func() site {
	byName := map[string]*file{}
	_ = fs.WalkDir(static, "static", func(name string, entry fs.DirEntry, err error) error { // embedded files can always be read
		if err == nil && !entry.IsDir() {
			plain, _ := static.ReadFile(name)
			byName[strings.TrimPrefix(name, "static/")] = newFile(name, plain)
		}
		return err
	})
	recovery := byName[recoveryName].plain
	delete(byName, recoveryName)
	tags, importMap := pageTags(byName, recovery)
	byName[pageName] = newFile(pageName, bytes.Replace(byName[pageName].plain, []byte(pageMarker), tags, 1))

	s := site{files: map[string]*file{Path: byName[pageName]}}
	for name, f := range byName {
		s.files[Path+name] = f
	}
	s.policy = fmt.Sprintf("default-src 'self'; script-src 'self' %s %s; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'",
		hashSource(importMap), hashSource(recovery))
	return s
})

// pageTags returns the tags that load the files, and the import map among them. The import map adds each module's hash to the
// imports of that module. All modules are preloaded, because a browser would otherwise need a round trip for each level of imports.
func pageTags(byName map[string]*file, recovery []byte) (tags, importMap []byte) {
	address := func(name string) string { return "./" + name + "?" + VersionParameter + "=" + byName[name].hash }
	imports := map[string]string{}
	var preloads []byte
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if path.Ext(name) == ".js" {
			imports["./"+name] = address(name)
			preloads = fmt.Appendf(preloads, "<link rel=\"modulepreload\" href=\"%s\">\n", address(name))
		}
	}
	importMap, _ = json.Marshal(map[string]any{"imports": imports}) // strings can always be encoded
	return fmt.Appendf(nil, `<script type="importmap">%s</script>
<link rel="icon" href="%s">
<link rel="stylesheet" href="%s">
%s<script type="module" src="%s"></script>
<script type="module">%s</script>
`, importMap, address("icon.svg"), address("style.css"), preloads, address("main.js"), recovery), importMap
}

// hashSource returns the source of a Content-Security-Policy that allows one inline script.
func hashSource(script []byte) string {
	sum := sha256.Sum256(script)
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
