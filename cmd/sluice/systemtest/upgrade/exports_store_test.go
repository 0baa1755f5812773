package upgrade

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// storeProgram writes the program that uses the client's exported names at a commit.
func storeProgram(t *testing.T, commit string) {
	sources := filepath.Join(harness.FilesOf(t, commit, clientDir), clientDir)
	program := &exportsProgram{imports: make(map[string]string), aliases: make(map[string]string)}
	scope := loadPackages(t, sources, []string{clientPackage})[clientPackage].Scope()
	for _, name := range scope.Names() {
		if object := scope.Lookup(name); object.Exported() {
			program.use(object)
		}
	}
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	fmt.Fprint(w, program)
	w.Close()
	if err := os.WriteFile(programFile(commit[:7]), zipped.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

// loadedPackages are packages by their import paths.
type loadedPackages map[string]*types.Package

// Import implements [types.Importer]. The standard library has its dependencies below vendor.
func (l loadedPackages) Import(path string) (*types.Package, error) {
	pkg := cmp.Or(l[path], l["vendor/"+path])
	if pkg == nil {
		return nil, fmt.Errorf("%s is not loaded", path)
	}
	return pkg, nil
}

// loadPackages reads the declarations of packages of the module in dir, and of their dependencies. That is much faster than compiling.
func loadPackages(t *testing.T, dir string, paths []string) loadedPackages {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps", "-json=ImportPath,Dir,GoFiles"}, paths...)...)
	list.Dir, list.Env, list.Stderr = dir, append(os.Environ(), "CGO_ENABLED=0"), t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	loaded, positions := loadedPackages{"unsafe": types.Unsafe}, token.NewFileSet()
	for listing := json.NewDecoder(bytes.NewReader(out)); listing.More(); { // each package follows its dependencies
		var listed struct {
			ImportPath, Dir string
			GoFiles         []string
		}
		if err := listing.Decode(&listed); err != nil {
			t.Fatal(err)
		}
		if loaded[listed.ImportPath] != nil {
			continue
		}
		var files []*ast.File
		for _, name := range listed.GoFiles {
			file, err := parser.ParseFile(positions, filepath.Join(listed.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		config := types.Config{Importer: loaded, IgnoreFuncBodies: true}
		pkg, err := config.Check(listed.ImportPath, positions, files, nil)
		if err != nil {
			t.Fatal(err)
		}
		loaded[listed.ImportPath] = pkg
	}
	return loaded
}

// exportsProgram is the text of a package that has one declaration for each use of a name.
type exportsProgram struct {
	imports map[string]string // paths, by their names in the program
	aliases map[string]string // the promised names of types that other packages define
	lines   []string
}

var (
	notInNames     = regexp.MustCompile(`\W`)
	qualifiedName  = regexp.MustCompile(`\bp_\w+\.\w+`)
	unexportedType = regexp.MustCompile(`\w\.[a-z]`)
	internalType   = regexp.MustCompile(`var _ .*\bp_\w+_internal_.* = `)
)

func (p *exportsProgram) qualify(pkg *types.Package) string {
	name := "p_" + notInNames.ReplaceAllString(pkg.Path(), "_")
	p.imports[name] = pkg.Path()
	return name
}

// assign declares a variable of a type with a value. If other packages cannot write the type, it is left out.
func (p *exportsProgram) assign(typ types.Type, value string) {
	written := types.TypeString(typ, p.qualify)
	if unexportedType.MatchString(written) {
		written = ""
	}
	p.lines = append(p.lines, fmt.Sprintf("var _ %s = %s", written, value))
}

func (p *exportsProgram) use(object types.Object) {
	name := p.qualify(object.Pkg()) + "." + object.Name()
	switch object := object.(type) {
	case *types.Const:
		p.lines = append(p.lines, "const _ = "+name)
		if basic, ok := object.Type().(*types.Basic); !ok || basic.Info()&types.IsUntyped == 0 {
			p.assign(object.Type(), name)
		}
	case *types.Var:
		p.assign(types.NewPointer(object.Type()), "&"+name)
	case *types.Func:
		p.assign(instantiate(object.Type(), name))
	case *types.TypeName:
		typ := object.Type()
		if named, ok := types.Unalias(typ).(*types.Named); ok && named.TypeArgs() == nil && named.Obj().Pkg().Path() != clientPackage {
			p.aliases[types.TypeString(named, p.qualify)] = name
		}
		p.useType(instantiate(typ, name))
	}
}

// instantiate gives a type or function with one type parameter the argument string. It returns any other unchanged.
func instantiate(typ types.Type, name string) (types.Type, string) {
	if generic, ok := typ.(interface{ TypeParams() *types.TypeParamList }); ok && generic.TypeParams().Len() == 1 {
		typ, _ = types.Instantiate(nil, typ, []types.Type{types.Typ[types.String]}, false) // without validation it cannot fail
		name += "[string]"
	}
	return typ, name
}

func (p *exportsProgram) useType(typ types.Type, name string) {
	value := "func() (v " + name + ") { return }()" // not addressable, so it has no methods of the pointer
	p.assign(typ, value)
	ofValue := types.NewMethodSet(typ)
	for method := range ofValue.Methods() {
		if method.Obj().Exported() {
			p.assign(method.Type(), value+"."+method.Obj().Name())
		}
	}
	for method := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
		if method.Obj().Exported() && ofValue.Lookup(nil, method.Obj().Name()) == nil {
			p.assign(method.Type(), "new("+name+")."+method.Obj().Name())
		}
	}
	if fields, ok := typ.Underlying().(*types.Struct); ok {
		for field := range fields.Fields() {
			if field.Exported() {
				// A literal cannot name a field that has moved into an embedded struct.
				p.assign(types.NewPointer(field.Type()), fmt.Sprintf("&(&%[1]s{%[2]s: new(%[1]s).%[2]s}).%[2]s", name, field.Name()))
			}
		}
	}
}

func (p *exportsProgram) String() string {
	// A type may move between packages that are not promised, so the program knows it by its alias.
	body := qualifiedName.ReplaceAllStringFunc(strings.Join(p.lines, "\n"), func(name string) string { return cmp.Or(p.aliases[name], name) })
	body = internalType.ReplaceAllString(body, "var _ = ") // without an alias, no other program can write such a type
	var head strings.Builder
	for _, name := range slices.Sorted(maps.Keys(p.imports)) {
		if strings.Contains(body, name+".") {
			fmt.Fprintf(&head, "import %s %q\n", name, p.imports[name])
		}
	}
	return "package exports\n" + head.String() + body + "\n"
}
