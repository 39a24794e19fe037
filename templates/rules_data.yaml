# Data in any language: SQLite files, and servers whose host names are fixed in the code.

- when: service
  # sitecustomize.py moves the SQLite files of Python's frameworks, whose paths are often computed.
  unless: {site: '', template: 'python|django', data_dir: ''}
  first:
    # Where DATABASE_URL can name a server, SQLite is only the default for development.
    - when: {source: 'DATABASE_UR[LI]', libraries: 'postgres|psycopg|asyncpg|\.pg=|lib/pq|pgx|[mM]y[sS][qQ][lL]|[sS][qQ][lL][aA]lchemy'}
    - when: {source: 'sqlite3?["'':]|^(import|from) .*sqlite3'}
      set: {has_sqlite: 'yes'}
    - when: {libraries: '[sS]qlite'}
      unless: {language: go}
      set: {has_sqlite: 'yes'}
    - file: {prisma/schema.prisma: 'provider *= *"sqlite'}
      set: {has_sqlite: 'yes'}

# A path may start at the working directory or at its source file.
- when: has_sqlite
  set: {sqlite_file: '((\.\.?/)*([A-Za-z0-9_-]+/)*[A-Za-z0-9_][A-Za-z0-9_.-]*\.(db3?|sqlite3?))(["''`?]|$)'}
  each_file: '**/*.{go,py,js,mjs,cjs,ts,java,kt,properties,toml,yaml,yml}'
  unless: {file: '(^|[/_.])(tests?|spec|conftest)[/_.]|compose'}
  set: {source_file: '{{file}}'}
  file: {'{{source_file}}': '\.(db3?|sqlite3?)(["''`?]|$)'}
  load: {text: '{{source_file}}'}
  then:
    - replace: [text, '^[[:blank:]]*(//|#|\*|import |from ).*|.*require\(["''][./A-Za-z_]*\.db["''].*', '']
    - replace: [text, '(__dirname|__file__\)+(\.resolve\(\))?(\.parent)?|[bB](ase|ASE)_?(dir|DIR))[}]?(, *| *[+/] *)?["'']?/?', '__dirname "']
    - set: {depths: '123'}
      each: {depths: .}
      replace: [text, '(__dirname "[^"'']*)["''] *[,/] *["'']', '{{1}}/']
    - each: {text: '^(.*)(["''`]|sqlite:///|sqlite:|file:|^[A-Za-z.-]+=){{sqlite_file}}'}
      set: {before: '{{1}}', sqlite_path: '{{3}}'}
      unless: {sqlite_path: '(^|[/_.-])test[_.-]'}
      first:
        - when: {before: '__dirname $'}
          add: {sqlite_paths: '{{below}}{{source_file|dir}}./{{sqlite_path}}'}
          then: [{when: {language: python}, add: {sqlite_paths: '{{below}}./{{sqlite_path}}'}}]
        - when: {before: '([jJ]oin|resolve)\(.*, *$|[+/] *$'}
          unless: {before: 'cwd\(\), *$'}
        - when: {sqlite_path: '\.\./\.\./'}
        - add: {sqlite_paths: '{{below}}{{sqlite_path}}'}

# The commands of one module share its volume.
- when: service
  set: {volume_name: '{{project.id}}'}
  then: [{when: {dir: .}, set: {volume_name: '{{path|name}}'}}, {replace: [volume_name, '^(.{58}).+', '{{1}}']}]
  first:
    - when: data_dir
      unless: uses_dockerfile
      set: {volume: '{{volume_name}}-data', data_volume: '{{volume_name}}-data:{{data_dir}}'}
      why: 'It keeps its data in {{data_dir}}, which is the volume {{volume}}.'
    - when: data_dir
      add: {steps: '{{name}} keeps its data in {{data_dir}}, which is lost with each container: add a volume for that directory under "volumes"'}
    - when: [sqlite_paths, command]
      unless: [uses_dockerfile, is_next]
      set: {volume: '{{volume_name}}-data', data_volume: '{{volume_name}}-data:.flotilla/data', shown: '{{sqlite_paths}}', paths: '{{sqlite_paths}}'}
      add: {support: sqlite.sh, include: '{{below}}.flotilla'}
      then:
        - replace: [paths, '\n', ' ']
        - set: {enter_copy: 'sh {{below}}.flotilla/sqlite.sh {{paths}} && cd $STATE_DIRECTORY/release/app && '}
        - set: {command: '{{enter_copy}}{{command}}'}
        - when: release
          set: {release: '{{enter_copy}}{{release}}'}
        - each: {shown: '(.*\./)?(.+)'}
          why: 'It keeps the SQLite database {{2}}, which is stored on the volume {{volume}}.'
    - when: has_sqlite
      add: {steps: '{{name}} uses SQLite, and its file has no volume yet: add one under "volumes", and configure the database''s path in it'}
    # A directory with such a name that the code creates holds the application's data.
    - when: {template: node, source: ['\b(mkdir(Sync)?|multer)\(', '(\|\||\?\?|[=:]|mkdir(Sync)?\() *["''](\./(data|uploads|storage)/?|(uploads)/)["'']']}
      set: {data_dir: '{{4}}{{5}}'}
      no_file: '{{data_dir}}/*'
      set: {volume: '{{volume_name}}-data', data_volume: '{{volume_name}}-data:{{below}}{{data_dir}}'}
      why: 'It keeps its data in {{data_dir}}, which is the volume {{volume}}.'

# These paths are computed, so the user must name the directory.
- when: service
  unless: [site, process, volume, django]
  then:
    - when: {source: '\bUPLOADS?_(FOLDER|DIR)'}
      unless: {steps: stores uploaded files}
      add: {steps: '{{name}} has a directory for uploaded files, which needs a volume: add one for that directory under "volumes"'}
    - when: {source: 'os\.User(Home|Config)Dir\(|\bgap\.User\b|xdg\.Data|\bhomedir\(\)|Path\.home\(|expanduser\(["'']~|user_data_(dir|path)|"user\.home"'}
      add: {steps: '{{name}} uses its home directory, which is emptied with each release: if it keeps data there, add a volume under "volumes" and configure that path'}

# "flotilla add" chooses its own names and passwords, so a host in the code gets the server that Compose defines for it.
- when: is_top
  file: '{compose,docker-compose}.{yaml,yml}'
  load: {project.compose: '{{file}}'}
  set: {project.compose_file: '{{file}}'}

- when: service
  unless: site
  each: {project.compose: '^services\.([a-z][a-z0-9-]{0,40})\.image=((postgres|mysql|mariadb|redis|mongo)(:[A-Za-z0-9_.-]+)?)$'}
  set: {server: '{{1}}', server_image: '{{2}}', kind: '{{3}}', compose_file: '{{project.compose_file}}', url_variable: 'DATABASE_UR[LI]'}
  then:
    - set: {unusual: '^services\.{{server}}\.(env_file|command|secrets|extends|<<|environment(.*\$|=[[{*]|\.<<)|volumes.*initdb)'}
    - {when: {kind: redis}, set: {url_variable: REDIS_URL}}
  first:
    - when: {project.names: '^{{server}}$'}
    - when: {source: '{{url_variable}}'}
    - when: {source: '(://|:[^ /"'']*@|@tcp\(){{server}}[:/)"'']|([hH]ost|Addr)["'']? *[=:] *["'']{{server}}[:"'']|(host|Host|Server)={{server}}[; ].*[uU]ser'}
      then:
        - first: [{when: {kind: redis}, set: {has_own_redis: 'yes'}}, {when: {kind: mongo}, set: {has_own_mongo: 'yes'}}, {set: {has_own_database: 'yes'}}]
        - when: {project.compose: '{{unusual}}'}
          add: {steps: '{{name}} connects to the host "{{server}}" of {{compose_file}}: copy that service from the output of flotilla import compose'}
        - unless: {project.compose: '{{unusual}}'}
          add: {needs: '{{server}}', after: '{{server}}'}
          why: 'Its code names the host "{{server}}", which {{compose_file}} defines.'
          then:
            - unless: {project.compose_servers: '^{{server}}$'}
              add: {project.compose_servers: '{{server}}'}
              unset: server_env
              set: {servers: 'postgres 5432 /var/lib/postgresql, mysql 3306 /var/lib/mysql, mariadb 3306 /var/lib/mysql, redis 6379 /data, mongo 27017 /data/db'}
              when: {servers: '{{kind}} ([0-9]+) ([a-z/]+)'}
              then:
                - set: {server_port: '{{1}}', server_data: '{{2}}', member_name: '{{name}}', name: '{{server}}'}
                - each: {project.compose: '^services\.{{server}}\.environment[.=]([A-Za-z_][A-Za-z0-9_]*)=(.*)'}
                  set: {variable: '{{1}}', value: '{{2}}'}
                  unless: {variable: '^PGDATA$'}
                  add: {server_env: '{{variable}}: {{value|yaml}}'}
                - when: {server_env: 'PASSWORD|AUTH_METHOD'}
                  add: {steps: 'flotilla.yaml has the password of {{server}} from {{compose_file}}, which anyone with the repository knows: before you store real data, replace it with a secret there and in the code'}
                - when: {kind: postgres}
                  add: {server_env: 'PGDATA: /var/lib/postgresql/pgdata'}
                - expand: {text: compose_server.yaml}
                - expand: {text: member.yaml}
                - set:
                    name: '{{member_name}}'
                    project.several: 'yes'
                    project.body: "{{project.body}}{{text}}\n"
                    project.found_lines: "{{project.found_lines}}\n{{server}}: the image {{server_image}} in {{compose_file}}\n"
