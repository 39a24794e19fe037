# Decides which modules are services, which of them use a Dockerfile, and their names.

- then:
    - when: is_library
      unset: template
    - when: {site: '(^|/)\.\.?/?$'}
      unless: has_sources
      set: {problem: 'its build writes the site to {{site}}, so its sources would be public. Let the build write to a directory such as dist.'}
    - when: {template: '', is_inner: ''}
      no_file: index.html
      add: {project.inner_programs: '/{{path}}'}
    - when: template
      unless: problem
      add: {project.found: '{{path}}'}

# The script at the top of a workspace may only start one of its members.
- when: {is_workspace: '', command: '\b(apps|packages|services)/', project.found: '\n'}
  set: {is_library: 'yes'}
  unset: template

# A front end is a part of the server that embeds it, receives its output, or names its output in the source.
- when: {language: node, build_command: ''}
  unless: [process, is_workspace]
  first: [{when: site, set: {output: '{{dir}}{{site}}'}}, {when: is_library, set: {output: '{{dir}}'}}]
  then:
    - when: output
      set: {depths: '123', served_build: '{{build}}'}
      then:
        - each: {depths: .}
          replace: [output, '(^|/)(\./|[^/.][^/]*/\.\./)', '{{1}}']
        # Its .env may name the development address of that server, which is the site's own origin in production.
        - no_file: .env.production
          load: {development_env: .env}
          each: {development_env: '^((VITE|REACT_APP|VUE_APP)_[A-Z0-9_]*)=["'']?http://(localhost|127\.0\.0\.1):[0-9]+(/[A-Za-z0-9_/-]*)?["'']?$'}
          set: {assignment: '{{1}}={{4}}'}
          replace: [served_build, '^({{cd}})(.* run )', '{{1}}{{assignment}} {{2}}']
        - each: {served_build: '(.+)'}
          add: {project.front_end_builds: '{{path}} {{1}}'}
        - add: {project.front_ends: '{{path}} {{output}}'}

- when: template
  unless: [site, problem, is_front_end]
  each: {project.front_ends: '^([^ ]+) (.*[^/])(/?)$'}
  set: {front_end: '{{1}}', output: '{{2}}', output_slash: '{{3}}', copy_to: ''}
  then:
    - unset: is_served
    - first:
        - when: {embeds: '^({{front_end}}|{{output}})(/|$)'}
          set: {is_served: embeds it}
        - when: {output_slash: .}
        - when: {output: '^{{dir}}([^.].*)'}
          set: {inner_output: '{{1}}', pattern: '{{1}}'}
          replace: [pattern, /, '["'', /]+']
          first:
            - unless: {output: '^{{front_end}}/|^[^/]*$', front_end: '^\.$'}
              set: {is_served: serves it}
            - when: {source: '{{pattern}}\b'}
              unless: {language: java}
              set: {is_served: serves it}
          then: [{when: is_served, add: {include: '{{below}}{{inner_output}}'}}]
        # The output is outside of the server's directory, so the release is the whole repository.
        - when: {template: python, dir: '^[^/]+/$', output: '^[A-Za-z0-9_/-]+$'}
          then: [{set: {words: '{{output}}'}, replace: [words, /, '["'', /]+']}]
          when: {source: '(\.\.|\.parent|parents\[[0-9]]|_DIR|_ROOT)["'', /]+{{words}}\b'}
          set: {is_served: serves it, upload: ., below: '{{dir}}', command: '{{cd}}{{command}}'}
          then:
            - replace: [ignore, ', /', ', /{{dir}}']
            - replace: [release, '^(.+)$', '{{cd}}{{1}}']
            - replace: [writable, '^(.+)$', '{{dir}}{{1}}']
            - replace: [include, '^\.flotilla$', '{{dir}}.flotilla']
          add: {include: '{{output}}'}
    # A Makefile often copies the output to the directory that Go embeds.
    - unless: {is_served: '', output_slash: .}
      each: {embeds: '^{{dir}}((.*/)?(dist|build|public|static|web|www|ui|frontend|assets))$'}
      set: {embedded: '{{1}}'}
      first:
        - file: '{{embedded}}/*'
          unless: {embedded: '(dist|build)$'}
        - set: {is_served: 'embeds it from {{embedded}}', copy_to: '{{dir}}{{embedded}}'}
    - when: is_served
      add: {project.served_front_ends: '{{front_end}}'}
      set: {builds_front_end: 'yes'}
      why: 'The front end in {{front_end}} is built first, because this service {{is_served}}.'
      then:
        - unless: {package: '^scripts\.(build|heroku-postbuild)=.*\b{{front_end}}\b'}
          each: {project.front_end_builds: '^{{front_end}} (.+)'}
          add: {build: '{{1}}'}
        - when: {copy_to: .}
          add: {build: 'mkdir -p {{copy_to}} && cp -R {{output}}/. {{copy_to}}'}
        - when: {language: 'go|python'}
          unless: {ignore: node_modules}
          set: {ignore: '{{ignore}}, node_modules'}

- when: {project.served_front_ends: '^{{path}}$'}
  set: {is_library: 'yes', is_served_front_end: 'yes'}
  unset: template

# A Dockerfile at the top builds the whole repository, unless a build or a workspace has several services.
- file: '{Containerfile,Dockerfile}'
  set: {dockerfile: '{{file}}'}
  first:
    # A Go module has a copy for each of its commands, and the image runs only one of them.
    - when: [main_package, is_top, project.top_is_all]
      unset: template
    - when: [is_top, project.is_second_run]
      set: {uses_dockerfile: 'yes', project.top_is_all: 'yes'}
      add: {project.notes: 'To deploy the parts of the repository as separate services instead, run: flotilla init --entry SERVICE'}
    - when: {is_parent: '', project.found: '\n'}
    - when: {problem: Eureka}
    - when: is_served_front_end
    - when: project.no_dockerfile
      then: [{unless: [template, is_top, is_library], set: {problem: 'it can be built only with its {{dockerfile}}, which --no-dockerfile turns off.'}}]
    - when: {is_top: '', project.found: ''}
      unless: project.has_builder
      add: {project.notes: 'The {{dockerfile}} is not used, because this machine has no buildah, podman or docker.'}
    - when: template
      unless: [project.has_builder, problem]
      why: 'The {{dockerfile}} is not used, because this machine has no buildah, podman or docker.'
    - when: {member_of: '', is_library: ''}
    - when: {commands: '.\n.'}
      why: 'The {{dockerfile}} is not used, because the module has several commands.'
    - set: {uses_dockerfile: 'yes'}

- when: uses_dockerfile
  load: {instructions: '{{dockerfile}}'}
  set: {context: '{{path}}', context_dir: '{{dir}}', copies: '^[[:blank:]]*(COPY|ADD|copy|add)( +--(chown|chmod|link)[^ ]*)* +(\./)?'}
  unset: [steps, is_front_end]
  then:
    - unless: builds_front_end
      unset: reasons
    - when: support
      add: {steps: 'Check that the image has production settings, or else remove flotilla.yaml and run flotilla init --no-dockerfile'}
    - when: {dir: ., instructions: '{{copies}}{{dir}}'}
      set: {context: ., context_dir: '', build_file: '{{dir}}{{dockerfile}}'}
      why: 'The {{dockerfile}} copies {{dir}}, so the image is built from the top of the repository.'
    - first:
        - when: {build: '', instructions: '{{copies}}({{dir}})?(target|build|dist|out|\.next|\.output|\$\{?JAR[A-Z_]*)\b'}
          why: 'The {{dockerfile}} copies the output of the build, so the build runs first.'
        - when: builds_front_end
          unless: {instructions: '\b(npm|yarn|pnpm|bun)\b'}
        - unset: build
    # An image without a Go compiler copies a binary, which is the path that its command also names.
    - when: main_package
      unless: {instructions: '\bgo +(build|install)\b|FROM .*golang'}
      each: {instructions: '{{copies}}([A-Za-z0-9_/-]*[A-Za-z0-9_]) +([A-Za-z0-9_./-]+)$'}
      set: {copied: '{{5}}', names: '{{5}}|{{6}}'}
      replace: [names, '[^|]*/|\.', '']
      no_file: '{{top}}{{context_dir}}{{copied}}/*'
      then:
        - replace: [names, '\|$', '']
          when: {instructions: '^[[:blank:]]*(CMD|ENTRYPOINT).*[ "/]({{names}})([ "]|$)'}
          add: {build: '{{cd}}GOOS=linux GOARCH=$FLOTILLA_ARCH CGO_ENABLED=0 {{cgo}}go build -o {{top}}{{context_dir}}{{copied}} {{main_package}}'}
          why: 'The {{dockerfile}} copies the binary {{copied}}, so that is built first.'
    # An image needs no EXPOSE, so the port may be only in its command, or in the source.
    - set: {exposed: '{{instructions}}'}
      each: {instructions: '^[[:blank:]]*(ARG|ENV) +([A-Za-z_]+)[= ]"?([0-9]+)"?$'}
      set: {variable: '{{2}}', value: '{{3}}'}
      replace: [exposed, '\$([{]{{variable}}(:-[0-9]+)?}|{{variable}}\b)', '{{value}}']
    - replace: [exposed, '\b[0-9]+/udp\b|\b(9229|5005|5678|2345)(/tcp)?\b', '']
    - set: {last_stage: '{{exposed}}', expose: '^[[:blank:]]*(EXPOSE|expose)[[:blank:]]+([0-9]+)'}
      replace: [last_stage, '\`(.*\n)*[[:blank:]]*(FROM|from) ', '']
    - first:
        - when: {last_stage: '{{expose}}'}
          set: {port: '{{2}}'}
        - when: {last_stage: '\`(.*/)?(nginx|httpd|caddy)\b'}
          unless: {last_stage: '^[[:blank:]]*(CMD|ENTRYPOINT).*[0-9]{2}'}
        - when: {exposed: '{{expose}}'}
          set: {port: '{{2}}'}
        - when: {exposed: '^[[:blank:]]*(EXPOSE|expose)[[:blank:]]+\$'}
        - when: {instructions: '^[[:blank:]]*(CMD|ENTRYPOINT).*(port[", =]+|0\.0\.0\.0:|[" ]:|http\.server[", ]+)([0-9]{2,5})'}
          set: {port: '{{3}}'}
        - when: {instructions: '^[[:blank:]]*(CMD|ENTRYPOINT).*(uvicorn|fastapi)'}
          set: {port: '8000'}
        - file: {'{,src/}*.{js,mjs,ts}': '\.listen\('}
          then: [{file: {'{{file}}': '(\.listen\(|(port|PORT) *= *)([0-9]{2,5})'}, set: {port: '{{3}}'}}]
        - when: spring
          set: {port: '8080'}
        - when: {language: go, source: '(Run|Start|Listen|Serve|Addr)[(:] *("tcp", *)?"[0-9.]*:([0-9]{2,5})"'}
          set: {port: '{{3}}'}
        - unless: {is_top: '', template: '', folder: 'web|front|api|server|service|app|ui|site|proxy|nginx'}
          set: {worker: 'yes'}
          why: 'The {{dockerfile}} names no port, so it is a worker.'
    - when: spring
      add:
        env:
          - 'SERVER_FORWARDHEADERSSTRATEGY: native'
          - 'SERVER_TOMCAT_REMOTEIP_INTERNALPROXIES: .*'
          - 'SERVER_TOMCAT_REMOTEIP_REMOTEIPHEADER: X-Real-IP'
          - 'SERVER_PORT: {{port}}'
          - '{{image_env}}'
      then: [{when: management_port, add: {env: 'MANAGEMENT_SERVER_PORT: 18081'}}]
    - when: application
      add: {env: 'FORWARDED_ALLOW_IPS: ''*'''}
    # The image's own command replaces that of the web process. Other commands of a Procfile run in the image.
    - unset: [command, release]
      when: {process: '', procfile: '^{{process}}[[:blank:]]*:[[:blank:]]*(.+)'}
      set: {command: '{{1}}'}
    - when: {has_own_release: '', procfile: '^release[[:blank:]]*:[[:blank:]]*(.+)'}
      set: {release: '{{1}}'}
    - when: {django: '', settings: MEDIA_ROOT}
      add: {steps: 'Uploaded files are lost with each container of {{folder}}: add a volume for MEDIA_ROOT under "volumes"'}
    - unset: [bundle, support, problem, is_library, has_volume, django, prepare_note, writable, site]
      set: {description: a Dockerfile, template: dockerfile.yaml}
    - when: {is_inner: '', last_stage: '\`(.*/)?(postgres|postgis|mysql|mariadb|mongo|redis)([:@ ]|$)'}
      set: {problem: 'its image is a database ({{2}}), which needs a volume and a password. Use flotilla add, or flotilla import compose.'}

- when: is_top
  first:
    - when: template
      unless: [problem, is_front_end]
      first: [{when: {uses_dockerfile: '', is_parent: ''}, set: {project.top_is_all: 'yes'}}, {set: {project.top_is_application: 'yes'}}]
    - when: problem
    - when: [project.found, language]
    - file: index.html
      set: {description: a static site, template: static.yaml, spa: 'false', upload: ., has_sources: 'yes', project.top_is_site: 'yes'}
      then: [{when: project.inner_programs, set: {is_front_end: 'yes', entry_rank: '0', entry_reason: it is the site at the top of the repository}}]

# A site that is served from its sources must not show the keys and the programs among them.
- when: has_sources
  set: {ignore: ", '*.pem', '*.key', '*.php', '*.py', '*.sqlite*', Dockerfile, 'docker-compose*', 'compose.y*ml'"}
  then: [{when: [is_top, project.inner_programs], set: {ignore: '{{ignore}}, {{project.inner_programs|list}}'}}]

- when: {is_top: '', project.top_is_application: '', language: 'go|python'}
  unless: [django, uses_dockerfile]
  set: {project.top_is_api: 'yes'}
- when: {project.top_is_api: '', template: static, path: '^(front-?end|client|web|webapp|ui)$'}
  set: {is_separate_site: 'yes'}

- first:
    - when: {project.top_is_all: ''}
      unless: is_top
    - when: [is_folder, project.top_is_site]
      file: index.html
    - when: [is_folder, project.top_is_application]
      unless: is_separate_site
      then:
        - when: template
          unless: [problem, process]
          add: {project.notes: '{{path}} is treated as a part of the application at the top. To deploy it separately, run: flotilla init {{path}}'}
    - when: problem
      add: {project.problems: '{{path}} is not deployed: {{problem}}', project.missing: '{{folder|name}}'}
    - when: template
      set: {service: 'yes'}
      default: {name: '{{folder|name}}', upload: '{{path}}', support_dir: '{{dir}}'}
    - when: {is_library: '', member_of: ''}
      unless: [is_parent, is_served_front_end]
      add: {project.libraries: '{{path}}'}

- when: service
  set: {project.has_service: 'yes'}
  unless: process
  then: [{when: project.has_owner, set: {project.has_owners: 'yes'}}, {set: {project.has_owner: 'yes'}}]

- when: is_top
  unless: project.has_service
  first:
    - when: project.problems
      set: {reason: '{{project.problems}}'}
      replace: [reason, '^\. is not deployed: ', 'The project cannot be deployed: ']
      default: {project.error: '{{reason}}'}
    - when: is_library
      set: {project.error: 'No module of the project starts a server. Name the command in a Procfile, as "web: COMMAND".'}
    - then: [{each_file: '*', set: {has_files: 'yes'}}]
      when: has_files
      no_file: start.sh
      set: {project.error: 'No known project type was detected. Add a Dockerfile, or name the command in a Procfile, as "web: COMMAND".'}
    - set: {service: 'yes', unknown: 'yes', template: plain.yaml, command: ./start.sh, name: '{{folder|name}}', upload: .}
      add: {steps: Set "run" to the command that starts your service}

- when: service
  then:
    - when: {is_inner: '', name: '(^|-)(worker|consumer)s?$'}
      unless: {worker: '', port: '', language: 'java|go', source: '[lL]isten|[sS]erver|Flask\(|FastAPI\('}
      set: {worker: 'yes'}
      why: Its name is that of a worker, and it starts no server.
    # The only service has the project's name, unless it registers itself under another one.
    - unless: [project.has_owners, project.entry, registers]
      set: {name: '{{project.id}}'}
    - when: {name: '^{{registered_name|name}}$', registered_name: ''}
      why: 'spring.application.name is {{registered_name}}, which is also its name in the registry, logs and traces.'
    - when: {project.names: '^{{name}}$'}
      unless: process
      set: {name: '{{path|name}}'}
    - set: {owner: '{{name}}'}
    - when: process
      set: {full_name: '{{name}}-{{process}}', name: '{{full_name|name}}'}
      add: {after: '{{owner}}'}
    - when: project.names
      set: {project.several: 'yes'}
    - add: {project.names: '{{name}}'}
    - when: config_server
      set: {project.config_server: '{{name}}'}
    # Git usually ignores the directories of packages and build output.
    - when: {template: 'plain|node|static'}
      then: [{when: has_sources, unset: site}]
      unless: site
      set: {usual: node_modules vendor dist build target out .output}
      each: {usual: '([^ ]+)'}
      set: {output: '{{1}}'}
      first:
        - when: {include: '{{output}}(/|$)'}
        - when: {command: '(^|[ /=]){{output}}/'}
          add: {include: '{{below}}{{output}}'}
        - when: {language: 'java|rust'}
        - file: '{{output}}/'
          add: {include: '{{below}}{{output}}'}
    - when: has_sources
      set: {site: .}
