package assertions

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// conventions are methods by which the standard library lets any type offer more. Their signatures cannot change.
var conventions = []string{"CloseWrite", "NetConn", "Unwrap"}

// assertion is a type assertion, or a case of a type switch, from one interface to another.
type assertion struct {
	place    token.Position
	pkg      *types.Package
	from, to types.Type
}

// finds reports whether the assertion succeeds for a type or a pointer to it.
func (a assertion) finds(t types.Type) bool {
	return slices.ContainsFunc([]types.Type{t, types.NewPointer(t)}, func(t types.Type) bool {
		return types.AssignableTo(t, a.from) && types.AssignableTo(t, a.to)
	})
}

// findsPartOf reports whether a type embeds one that the assertion finds. Only the embedded type needs a declaration.
func (a assertion) findsPartOf(t types.Type) bool {
	s, ok := t.Underlying().(*types.Struct)
	return ok && slices.ContainsFunc(slices.Collect(s.Fields()), func(f *types.Var) bool { return f.Embedded() && a.finds(f.Type()) })
}

// declaration is a line such as var _ I = (*T)(nil), by which the compiler checks that T implements I.
type declaration struct{ iface, impl types.Type }

// product has what the check needs of a module without its tests and their helpers.
type product struct {
	module       string
	assertions   []assertion
	declarations []declaration
	concrete     []*types.TypeName
	generated    map[*types.TypeName]bool
}

func load(t *testing.T, dir string) *product {
	t.Helper()
	dir, err := filepath.Abs(dir)
	if err != nil {
		t.Fatal(err)
	}
	// Checking the types from source takes seconds, and compiling would take minutes without a cache.
	all, err := packages.Load(&packages.Config{
		Dir: dir, Mode: packages.LoadAllSyntax | packages.NeedModule, Env: append(os.Environ(), "CGO_ENABLED=0"),
		ParseFile: func(positions *token.FileSet, name string, text []byte) (*ast.File, error) {
			if strings.HasPrefix(name, dir+string(filepath.Separator)) {
				return parser.ParseFile(positions, name, text, parser.ParseComments|parser.SkipObjectResolution)
			}
			return parseDeclarations(positions, name, text)
		},
	}, "./...")
	if err != nil || len(all) == 0 {
		t.Fatalf("%d packages in %s: %v", len(all), dir, err)
	}
	p := &product{module: all[0].Module.Path, generated: map[*types.TypeName]bool{}}
	for _, pkg := range all {
		if len(pkg.Errors) > 0 {
			t.Fatal(pkg.Errors)
		}
		if strings.HasSuffix(pkg.PkgPath, "test") {
			continue
		}
		for _, file := range pkg.Syntax {
			p.read(pkg, file)
		}
	}
	return p
}

// parseDeclarations leaves out the bodies of functions. That causes errors, but only in the package of the file.
func parseDeclarations(positions *token.FileSet, name string, text []byte) (*ast.File, error) {
	file, err := parser.ParseFile(positions, name, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
	return file, nil
}

func (p *product) read(pkg *packages.Package, file *ast.File) {
	typeOf := pkg.TypesInfo.TypeOf
	assert := func(value, to ast.Expr) {
		if p.isOurInterface(typeOf(to)) {
			p.assertions = append(p.assertions, assertion{pkg.Fset.Position(to.Pos()), pkg.Types, typeOf(value), typeOf(to)})
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.TypeAssertExpr:
			if n.Type != nil && !ast.IsGenerated(file) {
				assert(n.X, n.Type)
			}
		case *ast.TypeSwitchStmt:
			for _, clause := range n.Body.List {
				for _, to := range clause.(*ast.CaseClause).List {
					assert(subjectOf(n), to)
				}
			}
		case *ast.ValueSpec:
			for _, value := range n.Values {
				if n.Type != nil {
					p.declarations = append(p.declarations, declaration{typeOf(n.Type), typeOf(value)})
				}
			}
		case *ast.TypeSpec:
			if name := pkg.TypesInfo.Defs[n.Name].(*types.TypeName); !name.IsAlias() && !types.IsInterface(name.Type()) {
				p.concrete, p.generated[name] = append(p.concrete, name), ast.IsGenerated(file)
			}
		}
		return true
	})
}

// subjectOf returns the x of x.(type).
func subjectOf(s *ast.TypeSwitchStmt) ast.Expr {
	if assign, ok := s.Assign.(*ast.AssignStmt); ok {
		return assign.Rhs[0].(*ast.TypeAssertExpr).X
	}
	return s.Assign.(*ast.ExprStmt).X.(*ast.TypeAssertExpr).X
}

// isOurInterface reports whether t is an interface, named or not, with a method that the module declares.
func (p *product) isOurInterface(t types.Type) bool {
	if _, isParameter := t.(*types.TypeParam); isParameter || !types.IsInterface(t) {
		return false
	}
	for m := range t.Underlying().(*types.Interface).Methods() {
		if m.Pkg() != nil && strings.HasPrefix(m.Pkg().Path()+"/", p.module+"/") && !slices.Contains(conventions, m.Name()) {
			return true
		}
	}
	return false
}

// finding is an assertion that the compiler does not check.
type finding struct {
	// name has the package of the assertion and the methods that it looks for, such as "broker/transport Parts".
	name, problem string
}

// unchecked returns the assertions that no type satisfies, or that a type satisfies without a declaration.
func (p *product) unchecked() (found []finding) {
	for _, a := range p.assertions {
		short := func(t types.Type) string {
			return types.TypeString(t, func(pkg *types.Package) string { return pkg.Name() })
		}
		report := func(format string, args ...any) {
			problem := fmt.Sprintf("%s:%d: ", filepath.Base(a.place.Filename), a.place.Line) + fmt.Sprintf(format, args...)
			found = append(found, finding{p.nameOf(a), problem})
		}
		isSatisfied := false
		for _, name := range p.concrete {
			if !a.finds(name.Type()) {
				continue
			}
			isSatisfied = true
			if !p.generated[name] && !a.findsPartOf(name.Type()) && !p.isDeclared(a.to, name) {
				report("nothing checks that %s implements %s", short(name.Type()), short(a.to))
			}
		}
		if !isSatisfied {
			report("no %s implements %s", short(a.from), short(a.to))
		}
	}
	return found
}

// isDeclared reports whether a declaration says that a type implements iface, or a larger interface.
func (p *product) isDeclared(iface types.Type, impl *types.TypeName) bool {
	return slices.ContainsFunc(p.declarations, func(d declaration) bool {
		isOfImpl := types.Identical(d.impl, impl.Type()) || types.Identical(d.impl, types.NewPointer(impl.Type()))
		return isOfImpl && types.IsInterface(d.iface) && types.AssignableTo(d.iface, iface)
	})
}

func (p *product) nameOf(a assertion) string {
	words := []string{strings.TrimPrefix(a.pkg.Path(), p.module+"/")}
	for m := range a.to.Underlying().(*types.Interface).Methods() {
		if has, _, _ := types.LookupFieldOrMethod(a.from, false, m.Pkg(), m.Name()); has == nil {
			words = append(words, m.Name())
		}
	}
	return strings.Join(words, " ")
}
