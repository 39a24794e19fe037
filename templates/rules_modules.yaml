# Finds the modules of a repository, the language of each module, and the processes of its Procfile.

- set:
    project.manifests: '{pom.xml,build.gradle,build.gradle.kts,package.json,go.mod,requirements.txt,pyproject.toml,Pipfile,Cargo.toml,Gemfile,composer.json,*.csproj,Dockerfile,Containerfile}'
    project.not_modules: '(^|/)(node_modules|vendor|third_party|v?env|target|build|dist|docs?|examples?|samples?|tests?|testdata|e2e|cypress|benchmarks?|scripts?|tools?|hack|docker|deploy(ments?)?|infra|static|public|buildSrc|build-logic|load-?(gen|generator|tests?)|seeds?(-data)?)/'
    project.id: '{{project.folder|name}}'
    is_top: 'yes'

# A new module follows the current one, so this rule also finds the modules of modules.
- set: {top: '{{dir}}', path: ., cd: '', folder: '{{project.folder}}', ignore: ''}
  replace: [top, '[^/]+/', ../]
  load:
    pom: pom.xml
    gradle: build.gradle{,.kts}
    gradle_settings: settings.gradle{,.kts}
    package: package.json
    pnpm_workspace: pnpm-workspace.yaml
    pyproject: pyproject.toml
    procfile: Procfile
    go_work: go.work
  default: {build_dir: '{{dir}}'}
  group: 'module {{dir}}'
  then:
    - replace: [folder, '[^A-Za-z0-9_.-]|\n', '-']
    - when: {dir: '^(.*/)?([^/]+)/$'}
      set: {folder: '{{2}}', path: '{{1}}{{2}}', cd: 'cd {{1}}{{2}} && '}
    - when: {dir: '([^/]+)/src/$'}
      set: {folder: '{{1}}'}

    - each: {pom: '^project\.dependencies\.dependency\.(artifactId|scope)=(.*)'}
      set: {inherited: "{{inherited}}{{1}}={{2}}\n"}
    - each: {pom: '^project\.modules\.module=(\./)?(.*[^/])/?$'}
      set: {is_parent: 'yes'}
      module: {dir: '{{dir}}{{2}}/', member_of: the Maven build, build_dir: '{{build_dir}}', inherited: '{{inherited}}', parents: '{{parents}}{{pom}}'}

    - replace: [gradle_settings, '^[[:blank:]]*//.*\n', '']
      each: {gradle_settings: '^[[:blank:]]*include\b((.*[,(]\n)*.*)'}
      set: {included: '{{1}}'}
      then:
        - each: {included: '["'']:?([^"'']+)["'']'}
          set: {member: '{{1}}', is_parent: 'yes'}
          replace: [member, ':', /]
          module: {dir: '{{dir}}{{member}}/', member_of: the Gradle build, build_dir: '{{dir}}', parents: '{{gradle}}'}

    - each: {package: '^workspaces(\.packages)?=(.*)'}
      add: {members: '{{2}}'}
    - each: {pnpm_workspace: '^packages=(.*)'}
      add: {members: '{{1}}'}
    - each: {members: '(^|[ ,["''])(\./)?([A-Za-z0-9_*][A-Za-z0-9_./*-]*[A-Za-z0-9_*]|[A-Za-z0-9*])'}
      each_file: '{{3}}/package.json'
      unless: {file: '(^|/)node_modules/'}
      set: {is_parent: 'yes', is_workspace: 'yes'}
      module: {dir: '{{dir}}{{file|dir}}', member_of: the workspace, build_dir: '{{dir}}', workspace: '{{dir}}'}

    - file: nx.json
      each_file: '{apps,apps/*,packages}/*/project.json'
      set: {is_parent: 'yes', is_workspace: 'yes'}
      module: {dir: '{{dir}}{{file|dir}}', member_of: the workspace, build_dir: '{{dir}}', workspace: '{{dir}}'}

    - when: {pyproject: '^\[tool\.uv\.workspace]\n([^[].*\n)*members *= *\[(([^]]|\n)*)'}
      set: {uv_members: '{{2}}'}
      each: {uv_members: '["'']([A-Za-z0-9_*][A-Za-z0-9_./*-]*)["'']'}
      each_file: '{{1}}/pyproject.toml'
      set: {is_parent: 'yes', project.has_python_folder: 'yes'}
      module: {dir: '{{dir}}{{file|dir}}', member_of: the uv workspace}

    - each: {go_work: '^(use|[[:blank:]])[[:blank:]]*(\./)?([A-Za-z0-9_][A-Za-z0-9_./-]*[A-Za-z0-9_])/?( *//.*)?$'}
      set: {member: '{{3}}/', is_parent: 'yes'}
      unless: {member: '{{project.not_modules}}'}
      module: {dir: '{{dir}}{{member}}', member_of: the Go workspace}

    # Any other folder with a build file is a module too, unless it belongs to one.
    - when: is_top
      each_file: '{*,*/*,*/*/src}/{{project.manifests}}'
      set: {found: '{{file}}', outer: '{{file|dir}}'}
      replace: [outer, '[^/]+/(src/)?$', '']
      unless: {found: '{{project.not_modules}}'}
      first:
        - when: {outer: .}
          file: '{{outer}}{{project.manifests}}'
        - when: {found: '^[^/]*/[^/]*/src/(pom|build|package|go|req|py|Pip)'}
        - when: {is_parent: '', found: '/(pom\.xml|build\.gradle)'}
        - when: {is_workspace: '', found: '/package\.json'}
        - module: {dir: '{{found|dir}}', is_folder: 'yes'}
    - file: go.mod
      each_file: '{,*/,*/*/}{ui,web,webapp,frontend}/package.json'
      unless: {file: '{{project.not_modules}}'}
      module: {dir: '{{dir}}{{file|dir}}', is_folder: 'yes'}

- when: is_folder
  file: '{requirements.txt,pyproject.toml,Pipfile}'
  set: {project.has_python_folder: 'yes'}

# A Python application may be one directory below its module, unless that directory is a module itself.
- first:
    - when: [is_top, project.has_python_folder]
      set: {inner: ''}
    - set: {inner: '{,app/,*/,src/*/}'}

- first:
    - file: '{pom.xml,build.gradle,build.gradle.kts}'
      set: {language: java}
    - when: {member_of: Gradle}
      set: {language: java}
    - when: {gradle_settings: include}
      set: {language: java}
    - file: go.mod
      set: {language: go}
    - file: Cargo.toml
      set: {language: rust}
    - file: '{{inner}}manage.py'
      set: {language: python}
    - when: {procfile: '^web[[:blank:]]*:.*\b(python3?|gunicorn|uvicorn|daphne|hypercorn|waitress-serve|streamlit|flask)\b'}
      set: {language: python}
    - unless: {procfile: '^web[[:blank:]]*:.*\b(node|npm|yarn|pnpm)\b'}
      file: {'{{inner}}*.py': '\b(FastAPI|Flask)\('}
      first: [{when: {file: /, '1': Flask, package: '^scripts\.start=.*\b(next |nest |node(mon)? ([^s]|s[^c]))'}}, {set: {language: python}}]
      when: language
    # A Gemfile is often only for tools, or for the preview of a site that needs no build.
    - file: [Gemfile, index.html]
      no_file: '{_config.yml,config.ru,package.json,Procfile}'
    - file: '{Gemfile,composer.json,mix.exs,*.csproj}'
      unless: {package: '^scripts\.start=.*\b(node|nodemon|next|nest|tsx)\b', procfile: '^[A-Za-z]'}
      no_file: '{main,app,server}.py'
      set: {language: other, problem: 'flotilla init has no rules for {{file}}. Add a Dockerfile.'}
      load: {source: '**/*.{cs,rb,php,ex}'}
    - file: [package.json, '{server,index,app,main}.{js,mjs}']
      set: {language: node}
    - file: '{main,app,server}.py'
      unless: {package: '^scripts\.(start=|build=.*\b(next|vite|nux[ti]|astro|ng) )|^main=.*/|^workspaces'}
      set: {language: python}
    - when: {package: '^(scripts\.(start|build)|main|dependencies\..*)='}
      set: {language: node}
    - file: '{requirements.txt,pyproject.toml,Pipfile,main.py,app.py,server.py}'
      set: {language: python}
    - file: package.json
      set: {language: node}
    - when: workspace
      set: {language: node}
    - when: {procfile: '^[A-Za-z0-9_-]+[[:blank:]]*:.'}
      set: {language: other, description: a Procfile, template: plain.yaml}
      add: {steps: Build the project and install its dependencies in its directory}

# A Procfile names the commands, and each of its processes is a service. The build stays that of the language.
- unless: process
  then:
    - when: {procfile: '^release[[:blank:]]*:[[:blank:]]*(.+)'}
      set: {release: '{{1}}', has_own_release: 'yes'}
    - when: {procfile: '^web[[:blank:]]*:[[:blank:]]*(.+)'}
      set: {command: '{{1}}', has_procfile: 'yes'}
    - each: {procfile: '^([A-Za-z0-9_-]+)[[:blank:]]*:[[:blank:]]*(.+)'}
      set: {type: '{{1}}', line: '{{2}}'}
      unless: {type: '^(web|release)$'}
      first:
        - when: {type: '^(console|shell|test|postdeploy)$'}
          add: {project.notes: 'The Procfile''s "{{type}}" is not a service. Run such commands with flotilla exec.'}
        - unless: command
          set: {command: '{{line}}', has_procfile: 'yes', worker: 'yes'}
        - copy: {process: '{{type}}', command: '{{line}}', worker: 'yes'}

- then:
    - when: process
      unset: [release, has_own_release]
    - unless: is_top
      set: {is_inner: 'yes'}
    - when: member_of
      why: '{{path}} is a module of {{member_of}}.'
    - when: has_procfile
      why: The Procfile names the command.
    - when: has_own_release
      why: The Procfile names the release command.

- when: {language: rust}
  load: {cargo: Cargo.toml}
  set: {binary: '{{folder|name}}'}
  first:
    - when: {cargo: '^\[\[bin]].*\n([^[].*\n)*name *= *["'']([A-Za-z0-9_][A-Za-z0-9_.-]*)["'']'}
      set: {binary: '{{2}}'}
    - when: {cargo: '^\[package].*\n([^[].*\n)*name *= *["'']([A-Za-z0-9_][A-Za-z0-9_.-]*)["'']'}
      set: {binary: '{{2}}'}
  then:
    - default: {command: 'target/release/{{binary}}'}
      set: {description: a Rust project, template: plain.yaml, ignore: ', target/debug, target/release/build, target/release/deps'}
      add: {build: '{{cd}}cargo build --release', include: 'target/release/{{binary}}'}
