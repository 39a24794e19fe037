# Go: each main package that serves or works is a service.

- when: {language: go}
  load: {libraries: go.mod}
  set:
    # This glob leaves out the files that end with _test.go.
    go_files: '{?,*[!t],*[!s]t,*[!e]st,*[!t]est,*[!_]test}.go'
    routers: 'gin\.(New|Default)|echo\.New|fiber\.New|(chi|mux)\.New(Router|Mux)|httprouter\.New|NewServeMux'
    starts_server: 'ListenAndServe|\.Serve\(|net\.Listen\(|grpc\.NewServer\(|\b(gin|echo|fiber|iris)\.(New|Default)\(|\.(Run|Start|Listen)\(":'
  then:
    - when: {libraries: '^module "?([A-Za-z0-9_./~-]+)'}
      set: {import_path: '{{1}}'}
    - each_file: '**/{{go_files}}'
      unless: {file: '(^|/)_'}
      set: {go_file: '{{file}}'}
      file: {'{{go_file}}': '^func main\(\)|^//go:embed '}
      load: {text: '{{go_file}}'}
      first:
        # A package below another go.mod belongs to that module.
        - when: {go_file: '^([^/]+/)([^/]+/)?([^/]+/)?'}
          file: '{{1}}{,{{2}},{{2}}{{3}}}go.mod'
        - each: {text: '^//go:embed (.*)'}
          set: {patterns: '{{1}}'}
          then: [{each: {patterns: '(^| )"?(all:)?([A-Za-z0-9_.][A-Za-z0-9_./-]*[A-Za-z0-9_])'}, add: {embeds: '{{dir}}{{go_file|dir}}{{3}}'}}]
        - when: {text: '^func main\(\)'}
          unless: {go_file: '{{project.not_modules}}|(^|/)testing/', text: '^//(go:build| \+build) .*\b(ignore|tools|mage|js)\b|\`(//.*\n)*package ([^m]|m[^a]|ma[^i])'}
          add: {main_packages: './{{go_file|dir}}'}
    - replace: [main_packages, '/$', '']
    # A Procfile names the binary by the last part of its package's path.
    - when: {command: '^(\./)?(bin/)?([A-Za-z0-9_-][A-Za-z0-9_.-]*)( .*)?$'}
      set: {binary: '{{3}}', arguments: '{{4}}'}
      first:
        - when: {main_packages: '^(.*/{{binary}})$'}
          set: {main_package: '{{1}}'}
        - when: {import_path: '(^|/){{binary}}(/v[0-9]+)?$', main_packages: '^\.$'}
          set: {main_package: .}
        - unless: {binary: '^(sh|bash|go|make|env)$|\.'}
          when: {main_packages: '^(\.)$|\`(.*)\'''}
          set: {main_package: '{{1}}{{2}}'}
    - when: {command: '^go run (\.[A-Za-z0-9_./-]*|([A-Za-z0-9_./-]*/)?[a-z_]+\.go)( .*)?$'}
      set: {main_package: '{{1}}', arguments: '{{3}}'}
      replace: [main_package, '^(\./)?(.*/)?[a-z_]+\.go$', './{{2}}']
    - replace: [main_package, '/$', '']

- when: {language: go}
  unless: main_package
  first:
    # A script finds the module's commands in bin, as it does on Heroku.
    - when: {command: '^((sh|bash) +|(exec|env) +|[A-Z_]+=[^ ]* +)*([A-Za-z0-9_./-]+)'}
      first: [{file: '{{4}}'}, {when: {'4': '^(\./)?bin/'}}, {set: {is_missing: 'yes'}}]
      unless: is_missing
      set: {description: a Go project, template: plain.yaml, command: 'PATH=$PWD/bin:$PATH && {{command}}'}
      add: {build: '{{cd}}GOOS=linux GOARCH=$FLOTILLA_ARCH go build -o bin/ ./...', include: bin}
    - when: command
      set: {problem: 'the Procfile runs "{{command}}", which is not one of its main packages.'}
    - unless: main_packages
      no_file: '**/*.go'
      set: {main_package: .}
    - then:
        - each: {main_packages: '^(.*/)?(.+)$'}
          set: {candidate: '{{1}}{{2}}', binary: '{{2}}'}
          then:
            - when: {binary: '^(\.|cmd|main|src)$'}
              set: {binary: '{{folder}}'}
              then: [{when: {candidate: '([^/.]+)/(cmd|main|src)$'}, set: {binary: '{{1}}'}}]
            # The source of a command is its package, and the packages of the module that it imports.
            - &load_source
              set: {imported: '{{candidate}}', pending: '{{candidate}}', source: '', depths: '123456'}
              each: {depths: .}
              when: {pending: .}
              replace: [pending, '\n', ',']
              load: {text: '{{{pending}}}/{{go_files}}'}
              unset: pending
              then:
                - replace: [text, '^[[:blank:]]*//.*\n', '']
                - set: {source: '{{source}}{{text}}'}
                - each: {text: '"{{import_path}}((/[A-Za-z0-9_][A-Za-z0-9_.-]*)*)"$'}
                  set: {package_dir: '.{{1}}'}
                  unless: {imported: '^{{package_dir}}$'}
                  add: {imported: '{{package_dir}}', pending: '{{package_dir}}'}
          first:
            - when: {main_packages: '\`.*\''', is_top: ''}
              unless: {binary: '(worker|consumer|bot)$'}
              add: {servers: '{{candidate}}'}
            - when: {binary: '(cli|ctl)$|migrat|(^|[-_])(seed(er)?|gen(erate|erator)?|tools?|bench(mark)?|examples?|tests?|lint|healthcheck)($|[-_])'}
              add: {tools: '{{dir}}{{candidate}}'}
            - when: {binary: 'worker|consumer|scheduler|cron|(^|[-_])bot$'}
              unless: {source: '{{starts_server}}'}
              add: {workers: '{{candidate}}'}
            - when: {binary: 'worker|consumer|scheduler|cron', main_packages: '\n'}
              add: {workers: '{{candidate}}'}
            # A tool may import the server's packages too, but does not start anything.
            - when: {source: '{{starts_server}}'}
              file: {'{{candidate}}/{{go_files}}': '\.(Run|Start|Listen|Serve|Execute|Main)[A-Za-z]*\(|{{starts_server}}'}
              add: {servers: '{{candidate}}'}
            - when: {candidate: '/({{folder}}|[^/]*(serve|service|gateway)[^/]*|([^/]*[-_])?(api|web|app|http))$'}
              add: {servers: '{{candidate}}'}
            - when: {main_packages: '\`.*\'''}
              add: {servers: '{{candidate}}'}
            - add: {tools: '{{dir}}{{candidate}}'}
        - when: tools
          replace: [tools, '\./|/\.$', '']
          add: {project.notes: 'These Go commands start no server, and are not deployed: {{tools|list}}.'}
        - add: {commands: ['{{servers}}', '{{workers}}']}
          each: {commands: '(.+)'}
          set: {candidate: '{{1}}'}
          first:
            - unless: main_package
              set: {main_package: '{{candidate}}'}
            - copy: {main_package: '{{candidate}}'}
        - unless: main_package
          first:
            - when: is_inner
              set: {is_library: 'yes'}
            - when: is_parent
              set: {is_library: 'yes'}
            - set: {problem: it has no main package that starts a server.}

- when: main_package
  set: {description: a Go project, template: go.yaml, cgo: '', candidate: '{{main_package}}', prepare_note: Builds the package for the nodes' architectures.}
  group: 'go {{dir}} {{main_package}}'
  add: {support: prepare.go, include: .flotilla, private_paths: [/debug/pprof, /debug/vars]}
  why: 'The main package is "{{main_package}}".'
  then:
    - *load_source
    - when: {commands: '.\n.'}
      replace: [candidate, '/(cmd|main|src)$', '']
      then: [{when: {candidate: '/([^/]+)$'}, set: {name: '{{1|name}}'}}]
    - when: {workers: '^{{main_package}}$'}
      set: {worker: 'yes'}
      why: Its name is that of a worker, so it gets no port.
    - when: {libraries: 'mattn/go-sqlite3|gorm.io/driver/sqlite|confluent-kafka-go'}
      unless: {source: '"(github.com/glebarez|modernc.org)/sqlite"'}
      set: {cgo: 'CGO_ENABLED=1 '}
      why: One of its libraries needs cgo, and therefore a C compiler on this machine.
    - when: {source: '"github.com/lib/pq"'}
      first: [{when: {libraries: 'lib/pq v1\.([0-9]|1[01])\.'}, set: {ssl_mode: disable}}, {set: {ssl_mode: prefer}}]
      add: {env: ['# Without this, lib/pq requires TLS, which the server of flotilla add postgres does not offer.', 'PGSSLMODE: {{ssl_mode}}']}
    - each: {source: '`.*\benv(config)?:"([A-Z][A-Z0-9_]*)(,required|,notEmpty|".*required:"true)'}
      add: {required: '{{2}}'}
    - file: '**/*.templ'
      when: {libraries: 'github.com/a-h/templ (v[0-9.]+)$'}
      no_file: '**/*_templ.go'
      add: {build: '{{cd}}go run github.com/a-h/templ/cmd/templ@{{1}} generate'}
      why: The Go code of its templ files is generated first.
    # The imports count, because go.mod also lists the libraries of other commands, and its "indirect" may be outdated.
    - replace: [libraries, '.*// indirect', '']
    - when: {commands: '.\n.'}
      set: {libraries: ''}
    - each: {source: '^(import|[[:blank:]]) *([A-Za-z0-9_]+ )?"([a-z.]+\.[a-z]+/[^" ]+)"$'}
      unless: {'3': '^{{import_path}}/'}
      add: {libraries: '{{3}}'}
    - each: {source: '(Getenv|LookupEnv)\("([A-Z0-9_]*(SECRET|TOKEN|KEY|PASSWORD|URI|DSN))"'}
      add: {mentioned: '{{2}}'}
    - unless: [has_procfile, worker]
      first:
        - when: {source: 'pocketbase\.New'}
          set: {arguments: ' serve --http $HOST:$PORT --dir pb_data', data_dir: pb_data}
        - when: {source: 'cobra\.Command\{[[:space:]]*Use: *"(serve|server|start|web|api|http|run)[" ]'}
          unless: {source: '\broot[A-Za-z]* *:?= *&?cobra\.Command\{[[:space:]]*Use: *"{{1}}[" ]'}
          set: {arguments: ' {{1}}'}
          why: 'The subcommand "{{1}}" starts the server.'
        - when: {source: '\bName: *"(serve|server|web)",', libraries: urfave/cli}
          unless: {source: 'cli\.App\{[[:space:]]*Name: *"{{1}}"'}
          set: {arguments: ' {{1}}'}
          why: 'The subcommand "{{1}}" starts the server.'
    - unless: {arguments: ., worker: ''}
      file: {'{{main_package}}/*.go': '\.(String|Int|Uint)(Var)?P?\((&[A-Za-z.]+, *)?"port",'}
      set: {arguments: ' --port $PORT'}
      why: '{{file}} defines the flag "port".'
    # A gRPC server often has a second port for metrics and probes.
    - when: {source: 'grpc\.NewServer\('}
      unless: worker
      set: {routes: '{{source}}'}
      replace: [routes, '.*"/(metrics|health|ready|live|debug).*|http\.NewServeMux', '']
      then:
        - unless: {routes: '{{routers}}|\.Handle(Func)?\('}
          set: {protocol: h2, server_kind: ' grpc'}
          why: It starts a gRPC server and has no web pages, so its protocol is h2.
          then: [{when: {source: RegisterHealthServer}, set: {grpc_health: 'yes'}}]
    # A path is known only if the program has one router, and the function that creates it also adds the route.
    - unless: [worker, protocol]
      then:
        - each: {source: '^.*({{routers}})\('}
          set: {router_count: '{{router_count}}1'}
        - unless: router_count
          set: {root_routes: '{{source}}', router: http}
        - when: {router_count: '^1$', source: '^[[:blank:]]([A-Za-z.]+) :?= [a-z.]*({{routers}})\(.*\n(([[:blank:]].*\n)*)'}
          unless: {source: 'StripPrefix\("/(api|v1)'}
          set: {root_routes: '{{6}}', router: '{{1}}'}
        - set: {root_route: '^[[:blank:]]{{router}}\.(GET|Get|Handle|HandleFunc)\("(GET )?'}
          when: router
          then:
            - when: {root_routes: '{{root_route}}(/(readyz|healthz|health))"'}
              set: {health: '{{3}}'}
              why: 'It has a route for {{health}}, which is its readiness probe.'
            - when: {root_routes: '{{root_route}}/metrics"', libraries: prometheus}
              set: {metrics: /metrics}
              why: It has a Prometheus client and a route for /metrics, which is scraped.
        - when: {source: '"(GET )?/metrics"', libraries: prometheus}
          add: {private_paths: /metrics}
    - set: {command: '.flotilla/build/server-$(uname -m){{arguments}}'}
      add: {bundle: '{{cd}}{{cgo}}go run .flotilla/prepare.go {{main_package}}{{server_kind}}'}
    - first: [{program: go}, {add: {steps: 'Install Go on this machine, where the project is built'}}]
