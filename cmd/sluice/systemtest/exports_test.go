package systemtest

import (
	"cmp"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// promisedPackages are the packages of the main module whose exported names have to stay usable.
var promisedPackages = []string{"sluice/authapi", "sluice/bench", "sluice/limiter", "sluice/node", "sluice/raftfsm", "sluice/raftfsm/state"}

// TestUpgrade_ExportedNames_Long writes a program that uses every exported name of the release with the type that it had there, and compiles
// it against this tree. apidiff cannot do this job: it reports each type that is defined behind an alias as changed.
func TestUpgrade_ExportedNames_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const client = "deploy/clients/go"
	// Each release has passed this test, so the newest one has all names of the releases in between.
	for name, release := range map[string]promise{
		"9294a04": {commit: "9294a04", module: ".", packages: promisedPackages, minUses: 2000},
		"e6929f1": {commit: "e6929f1", module: ".", packages: promisedPackages, minUses: 2000},
		"client":  {commit: "e6929f1", module: client, packages: []string{"sluice/" + client}, minUses: 150},
	} {
		t.Run(name, func(t *testing.T) { compileAgainst(t, release) })
	}
}

// promise names the packages of one module in one release.
type promise struct {
	commit   string
	module   string // its directory in the repository
	packages []string
	minUses  int // fewer uses mean that the release was not read properly
}

func compileAgainst(t *testing.T, release promise) {
	var sources string
	if release.module == "." {
		sources = sourcesOf(t, release.commit)
	} else {
		sources = filepath.Join(filesOf(t, release.commit, release.module), release.module)
	}
	program := &exportsProgram{imports: make(map[string]string), aliases: make(map[string]string)}
	for _, pkg := range loadPackages(t, sources, release.packages) {
		for _, name := range pkg.Scope().Names() {
			if object := pkg.Scope().Lookup(name); object.Exported() {
				program.use(object)
			}
		}
	}
	if len(program.lines) < release.minUses {
		t.Fatalf("only %d names were found in the release", len(program.lines))
	}
	file := filepath.Join(t.TempDir(), "exports.go")
	if err := os.WriteFile(file, []byte(program.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-gcflags=-e", file)
	build.Dir = filepath.Join("../../..", release.module)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("a program that was written against %s does not compile: %v\n%s", release.commit, err, out)
	}
	t.Logf("%d uses of exported names compile", len(program.lines))
}

// loadPackages compiles packages of the module in dir, and returns their types.
func loadPackages(t *testing.T, dir string, paths []string) (packages []*types.Package) {
	t.Helper()
	out := compileRelease(t, dir, "list", append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
	files := make(map[string]string)
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for _, path := range paths {
		pkg, err := compiled.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, pkg)
	}
	return packages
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
	written := strings.ReplaceAll(types.TypeString(typ, p.qualify), "#", "_") // the compiler names some results #rv1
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
		if named, ok := types.Unalias(typ).(*types.Named); ok && named.TypeArgs() == nil && !slices.Contains(promisedPackages, named.Obj().Pkg().Path()) {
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
