//go:build ignore

// Builds a package for the nodes' architectures into .flotilla/build. Run by flotilla deploy as:
//
//	go run .flotilla/prepare.go PACKAGE [grpc]
//
// If the program has one main server, the build adapts that server to the gateway: it listens on $HOST:$PORT, and sees
// the client's scheme, host and address. The changes are an overlay; the sources stay as they are.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sort"
	"strings"
)

// The gateway sets the forwarding headers, and removes those that a client sends.
const adapters = `

import (
	flotillaTLS "crypto/tls"
	flotillaNet "net"
	flotillaHTTP "net/http"
	flotillaOS "os"
	flotillaAtomic "sync/atomic"
)

var flotillaReadsPort int32

// One function may start several servers. After the program has chosen $PORT for one, the others keep their addresses.
func flotillaAddress(address string) string {
	if _, port, _ := flotillaNet.SplitHostPort(address); port == flotillaOS.Getenv("PORT") {
		flotillaAtomic.StoreInt32(&flotillaReadsPort, 1)
	} else if flotillaAtomic.LoadInt32(&flotillaReadsPort) == 1 {
		return address
	}
	return flotillaNet.JoinHostPort(flotillaOS.Getenv("HOST"), flotillaOS.Getenv("PORT"))
}

func flotillaHandler(next flotillaHTTP.Handler) flotillaHTTP.Handler {
	if next == nil {
		next = flotillaHTTP.DefaultServeMux
	}
	return flotillaHTTP.HandlerFunc(func(w flotillaHTTP.ResponseWriter, r *flotillaHTTP.Request) {
		if address := r.Header.Get("X-Real-IP"); address != "" {
			r.RemoteAddr = flotillaNet.JoinHostPort(address, "0")
			r.Header.Set("X-Forwarded-For", address)
		}
		if host := r.Header.Get("X-Forwarded-Host"); host != "" {
			r.Host = host
		}
		if r.Header.Get("X-Forwarded-Proto") == "https" {
			r.TLS = &flotillaTLS.ConnectionState{HandshakeComplete: true}
		}
		next.ServeHTTP(w, r)
	})
}

func flotillaServer(server *flotillaHTTP.Server) *flotillaHTTP.Server {
	server.Addr, server.Handler = flotillaAddress(server.Addr), flotillaHandler(server.Handler)
	return server
}

// The file .env is not uploaded, because the variables come from flotilla.yaml.
func flotillaOptionalFile(err error) error {
	if flotillaOS.IsNotExist(err) {
		return nil
	}
	return err
}
`

const build, scratch = ".flotilla/build", ".flotilla/build/overlay"

var (
	startFunction = regexp.MustCompile(`^(Run|Start|Listen|ListenAndServe)$`) // of net/http, Gin, Echo, Fiber and others
	addressName   = regexp.MustCompile(`^(addr|address|hostPort)$`)
	// A server with one of these words in its call, function or package must stay private.
	auxiliary = regexp.MustCompile(`(?i)metric|prom(etheus|http)|pprof|profil|debug|admin|health|probe|redirect|acme|callback|oauth|:6060`)
	goArch    = strings.NewReplacer("x86_64", "amd64", "aarch64", "arm64")
	files     = token.NewFileSet()
)

// A listedPackage is an entry in the output of go list.
type listedPackage struct {
	Dir, ImportPath, Name, Export string
	GoFiles, CgoFiles             []string
	Module                        *struct {
		Main    bool
		Replace *struct{ Version string }
	}
}

// A change puts a call to an adapter around an expression.
type change struct {
	file          *ast.File
	around        ast.Expr
	before, after string
}

// A server is a place where the program starts to listen.
type server struct {
	changes      []change
	position     token.Pos
	function     types.Object
	isListener   bool // It is a call of net.Listen, as a gRPC server has.
	isBackground bool
}

type analysis struct {
	info       *types.Info
	servers    []server
	changes    []change
	background map[types.Object]bool // The functions that go statements call.
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func goCommand(machine string, arguments ...string) *exec.Cmd {
	command := exec.Command("go", arguments...)
	// A static binary runs on every distribution. Set CGO_ENABLED=1 in "prepare" if a package needs cgo.
	command.Env = append(append([]string{"CGO_ENABLED=0"}, os.Environ()...), "GOOS=linux", "GOARCH="+goArch.Replace(machine))
	command.Stderr = os.Stderr
	return command
}

// listPackages compiles the package and its dependencies, and returns them with the package itself last.
func listPackages(machine, path string) (packages []listedPackage) {
	output, err := goCommand(machine, "list", "-deps", "-export", "-json", path).Output()
	check(err)
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); {
		var listed listedPackage
		check(decoder.Decode(&listed))
		packages = append(packages, listed)
	}
	if len(packages) == 0 || packages[len(packages)-1].Name != "main" {
		check(fmt.Errorf(`%s is not a main package. Name the server's package under "prepare" in flotilla.yaml`, path))
	}
	return packages
}

func (a *analysis) function(expression ast.Expr) *types.Func {
	if selector, ok := expression.(*ast.SelectorExpr); ok {
		expression = selector.Sel
	}
	name, _ := expression.(*ast.Ident)
	function, _ := a.info.Uses[name].(*types.Func)
	return function
}

// httpServerAt recognizes the method ListenAndServe of an http.Server, which may be embedded in another type.
func (a *analysis) httpServerAt(file *ast.File, method *ast.SelectorExpr) *server {
	if function := a.function(method); function == nil || function.FullName() != "(*net/http.Server).ListenAndServe" {
		return nil
	}
	wrap, receiver := change{file, method.X, "flotillaServer(", ")"}, a.info.TypeOf(method.X)
	if field, _, _ := types.LookupFieldOrMethod(receiver, true, nil, "Server"); field != nil {
		wrap.after, receiver = ".Server)", field.Type()
	}
	if receiver.String() == "net/http.Server" {
		wrap.before += "&"
	} else if receiver.String() != "*net/http.Server" {
		return &server{}
	}
	return &server{changes: []change{wrap}}
}

// callAt recognizes a call of a library's function that listens at the address in its arguments.
func (a *analysis) callAt(file *ast.File, call *ast.CallExpr, isOwn map[string]bool) *server {
	function := a.function(call.Fun)
	if function == nil || function.Pkg() == nil || isOwn[function.Pkg().Path()] {
		return nil
	}
	if function.FullName() == "github.com/joho/godotenv.Load" {
		a.changes = append(a.changes, change{file, call, "flotillaOptionalFile(", ")"})
	}
	parameters := function.Type().(*types.Signature).Params()
	for i := 0; i < parameters.Len() && startFunction.MatchString(function.Name()); i++ {
		if !addressName.MatchString(parameters.At(i).Name()) || !strings.HasSuffix(parameters.At(i).Type().String(), "string") {
			continue
		}
		found := &server{isListener: i > 0 && parameters.At(i-1).Name() == "network"}
		if found.isListener && (len(call.Args) <= i || !strings.HasPrefix(types.ExprString(call.Args[i-1]), `"tcp`)) {
			return nil
		}
		if len(call.Args) > i && a.info.TypeOf(call.Args[i]) == types.Typ[types.String] {
			found.changes = []change{{file, call.Args[i], "flotillaAddress(", ")"}}
		}
		if function.FullName() == "net/http.ListenAndServe" && len(call.Args) == 2 {
			found.changes = append(found.changes, change{file, call.Args[1], "flotillaHandler(", ")"})
		}
		return found
	}
	return nil
}

func (a *analysis) search(file *ast.File, declaration *ast.FuncDecl, isOwn map[string]bool) {
	backgroundEnd := token.NoPos
	ast.Inspect(declaration, func(node ast.Node) bool {
		var found *server
		switch node := node.(type) {
		case *ast.GoStmt:
			a.background[a.function(node.Call.Fun)] = true
			if node.End() > backgroundEnd {
				backgroundEnd = node.End()
			}
		case *ast.SelectorExpr:
			found = a.httpServerAt(file, node)
		case *ast.CallExpr:
			found = a.callAt(file, node, isOwn)
		}
		if found == nil {
			return true
		}
		found.position, found.function, found.isBackground = node.Pos(), a.info.Defs[declaration.Name], node.Pos() < backgroundEnd
		text := file.Name.Name + " " + declaration.Name.Name + " " + types.ExprString(node.(ast.Expr))
		// Libraries such as pprof add their pages to the default handler.
		if found.isBackground && strings.HasSuffix(text, ", nil)") {
			for _, imported := range file.Imports {
				text += imported.Path.Value
			}
		}
		if !auxiliary.MatchString(text) {
			a.servers = append(a.servers, *found)
		}
		return true
	})
}

// analyze searches the packages of the repository itself.
func analyze(packages []listedPackage) *analysis {
	exports, isOwn, checked := map[string]string{}, map[string]bool{}, map[string]*types.Package{}
	compiled := importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	// The compiler has accepted the code, so only the names of cgo cause errors.
	config := types.Config{FakeImportC: true, Error: func(error) {}, Importer: importerFunc(func(path string) (*types.Package, error) {
		if isOwn[path] {
			return checked[path], nil
		}
		return compiled.Import(path)
	})}
	a := &analysis{background: map[types.Object]bool{}, info: &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}}
	for _, listed := range packages {
		exports[listed.ImportPath] = listed.Export
		module := listed.Module
		if module == nil || !module.Main && (module.Replace == nil || module.Replace.Version != "") {
			continue
		}
		var parsed []*ast.File
		for _, name := range append(listed.GoFiles, listed.CgoFiles...) {
			file, err := parser.ParseFile(files, filepath.Join(listed.Dir, name), nil, 0)
			check(err)
			parsed = append(parsed, file)
		}
		checked[listed.ImportPath], _ = config.Check(listed.ImportPath, files, parsed, a.info)
		isOwn[listed.ImportPath] = true
		for _, file := range parsed {
			for _, declaration := range file.Decls {
				if function, ok := declaration.(*ast.FuncDecl); ok {
					a.search(file, function, isOwn)
				}
			}
		}
	}
	return a
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// mainServers prefers the servers of the service's protocol, and among them those that run in the foreground.
func (a *analysis) mainServers(isGRPC bool) (best []server) {
	bestRank := 0
	for _, found := range a.servers {
		rank := 1
		if found.isListener == isGRPC {
			rank += 2
		}
		if !found.isBackground && !a.background[found.function] {
			rank++
		}
		if rank > bestRank {
			best, bestRank = nil, rank
		}
		if rank == bestRank {
			best = append(best, found)
		}
	}
	return best
}

// writeOverlay writes the changed files into scratch, and returns the path of their list.
func writeOverlay(changes []change) string {
	insertions := map[*ast.File]map[int]string{}
	for _, c := range changes {
		if insertions[c.file] == nil {
			insertions[c.file] = map[int]string{}
		}
		insertions[c.file][files.Position(c.around.Pos()).Offset] += c.before
		insertions[c.file][files.Position(c.around.End()).Offset] += c.after
	}
	replaced := map[string]string{}
	replace := func(path, text string) {
		if replaced[path] == "" {
			replaced[path] = fmt.Sprintf("%s/%d.go", scratch, len(replaced))
		}
		check(os.WriteFile(replaced[path], []byte(text), 0o600))
	}
	for file, texts := range insertions {
		path := files.File(file.Pos()).Name()
		source, err := os.ReadFile(path)
		check(err)
		var offsets []int
		for offset := range texts {
			offsets = append(offsets, offset)
		}
		sort.Sort(sort.Reverse(sort.IntSlice(offsets)))
		text := string(source)
		for _, offset := range offsets {
			text = text[:offset] + texts[offset] + text[offset:]
		}
		replace(path, text)
		replace(filepath.Dir(path)+"/flotilla_adapters.go", "package "+file.Name.Name+adapters)
	}
	overlay, err := json.Marshal(map[string]interface{}{"Replace": replaced})
	check(err)
	check(os.WriteFile(scratch+"/overlay.json", overlay, 0o600))
	return scratch + "/overlay.json"
}

func main() {
	path, machines := os.Args[1], strings.Fields(os.Getenv("FLOTILLA_ARCHITECTURES"))
	if len(machines) == 0 {
		check(fmt.Errorf("$FLOTILLA_ARCHITECTURES is not set. This program is run by flotilla deploy"))
	}
	a := analyze(listPackages(machines[0], path))
	if servers := a.mainServers(len(os.Args) > 2); len(servers) == 1 && len(servers[0].changes) > 0 {
		a.changes = append(a.changes, servers[0].changes...)
		fmt.Printf("The server at %s will listen on $PORT.\n", files.Position(servers[0].position))
	} else {
		fmt.Println("The program's addresses are not changed. If it is a server, it must listen on $PORT.")
	}
	check(os.RemoveAll(build))
	check(os.MkdirAll(scratch, 0o777))
	defer os.RemoveAll(scratch)
	overlay := writeOverlay(a.changes)
	for _, machine := range machines {
		check(goCommand(machine, "build", "-overlay", overlay, "-ldflags", "-w", "-o", build+"/server-"+machine, path).Run())
		fmt.Printf("Built %s for %s.\n", path, machine)
	}
}
