# Go: each main package that serves or works is a service.

- when: {language: go}
  unless: main_package
  load: {libraries: go.mod}
  then:
    - each_file: '{,cmd/,cmd/*/,cmd/*/*/,services/*/,services/*/cmd/,apps/*/,*/}*.go'
      unless: {file: '_test\.go$|{{project.not_modules}}'}
      file: {'{{file}}': '^func main\(\)'}
      no_file: {'{{file}}': '^//(go:build| \+build) .*\b(ignore|tools|mage)\b'}
      add: {main_packages: './{{file|dir}}'}
    - replace: [main_packages, '/$', '']
    # A Procfile names the binary by the last part of its package's path.
    - when: {command: '^(\./)?(bin/)?([A-Za-z0-9_-]+)( .*)?$'}
      set: {binary: '{{3}}', arguments: '{{4}}'}
      first:
        - when: {main_packages: '^(.*/{{binary}})$'}
          set: {main_package: '{{1}}'}
        - unless: {binary: '^(sh|bash|go|make|env)$'}
          when: {main_packages: '^(\.)$|\`(.*)\'''}
          set: {main_package: '{{1}}{{2}}'}
    - when: {command: '^go run (\.[A-Za-z0-9_./-]*|([A-Za-z0-9_./-]*/)?[a-z_]+\.go)( .*)?$'}
      set: {main_package: '{{1}}', arguments: '{{3}}'}
      replace: [main_package, '^(\./)?(.*/)?[a-z_]+\.go$', './{{2}}']
  first:
    - when: main_package
    - when: command
      set: {problem: 'the Procfile runs "{{command}}", which is not one of its main packages.'}
    - when: {main_packages: '\`(.*)\'''}
      set: {main_package: '{{1}}'}
    - unless: main_packages
      no_file: '**/*.go'
      set: {main_package: .}
    - then:
        - each: {main_packages: '^(.*/)?(.+)$'}
          set: {candidate: '{{1}}{{2}}', binary: '{{2}}'}
          first:
            - when: {binary: 'cli$|ctl$|migrat|seed|^gen|gen$|tool|bench|example|test|lint'}
              add: {tools: '{{dir}}{{candidate}}'}
            - when: {binary: 'worker|consumer|scheduler|cron'}
              add: {workers: '{{candidate}}'}
            - when: {binary: '^(\.|{{folder}})$|serve|api|web|app|gateway'}
              add: {servers: '{{candidate}}'}
            - file: {'{{candidate}}/*.go': 'Listen|Serve|[sS]erver|\.(Run|Start)\(":'}
              add: {servers: '{{candidate}}'}
            - add: {tools: '{{dir}}{{candidate}}'}
        - when: tools
          replace: [tools, '\./', '']
          add: {project.notes: 'These Go commands start no server, and are not deployed: {{tools|list}}.'}
        - set: {commands: "{{servers}}\n{{workers}}"}
          each: {commands: '^(.*/)?(.+)$'}
          set: {candidate: '{{1}}{{2}}', binary: '{{2}}'}
          first:
            - unless: main_package
              set: {main_package: '{{candidate}}'}
            - copy: {main_package: '{{candidate}}'}
        - unless: main_package
          first:
            - when: is_inner
              set: {is_library: 'yes'}
            - set: {problem: it has no main package that starts a server.}

- when: main_package
  set: {description: a Go project, template: go.yaml, cgo: '', prepare_note: Builds the package for the nodes' architectures.}
  group: 'go {{dir}} {{main_package}}'
  add: {support: prepare.go, include: .flotilla, private_paths: [/debug/pprof, /debug/vars]}
  load: {source: '{{main_package}}/*.go'}
  then:
    - when: {commands: '.\n.', main_package: '/([^/]+)$'}
      set: {name: '{{1|name}}'}
    - when: {workers: '^{{main_package}}$'}
      set: {worker: 'yes'}
    - unless: commands
      load: {source: '**/*.go'}
    - when: {libraries: 'mattn/go-sqlite3|gorm.io/driver/sqlite'}
      set: {cgo: 'CGO_ENABLED=1 '}
      why: Its SQLite driver needs cgo.
    - replace: [libraries, '.*// indirect', '']
    - unless: {arguments: ., worker: ''}
      file: {'{{main_package}}/*.go': '\.(String|Int|Uint)(Var)?P?\((&[A-Za-z.]+, *)?"port",'}
      set: {arguments: ' --port $PORT'}
      why: '{{file}} defines the flag "port".'
    - set: {command: '.flotilla/build/server-$(uname -m){{arguments}}'}
      add: {bundle: '{{cd}}{{cgo}}go run .flotilla/prepare.go {{main_package}}'}
      why: 'The main package is "{{main_package}}".'
