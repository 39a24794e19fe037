# Decides which modules are services, which of them use a Dockerfile, and their names.

- then:
    - when: is_library
      unset: template
    - when: template
      unless: problem
      add: {project.found: '{{path}}'}

# The script at the top of a workspace may only start one of its members.
- when: {is_workspace: '', command: '\b(apps|packages|services)/', project.found: '\n'}
  set: {is_library: 'yes'}
  unset: template

# A Dockerfile at the top builds the whole repository, unless a build or a workspace has several services.
- file: '{Containerfile,Dockerfile}'
  set: {dockerfile: '{{file}}'}
  first:
    - when: {is_parent: '', project.found: '\n'}
    - when: {problem: Eureka}
    - when: project.no_dockerfile
      then: [{unless: [template, is_top], default: {problem: 'it has only a Dockerfile.'}}]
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
    - when: support
      add: {steps: 'Check that the image has production settings, or else remove flotilla.yaml and run flotilla init --no-dockerfile'}
    - when: {dir: ., instructions: '{{copies}}{{dir}}'}
      set: {context: ., context_dir: '', build_file: '{{dir}}{{dockerfile}}'}
      why: 'The {{dockerfile}} copies {{dir}}, so the image is built from the top of the repository.'
    - first:
        - when: {build: '', instructions: '{{copies}}({{dir}})?(target|build|dist|out|\.next|\.output|\$\{?JAR[A-Z_]*)\b'}
          why: 'The {{dockerfile}} copies the output of the build, so the build runs first.'
        - unset: build
    # An image needs no EXPOSE, so the port may be only in its command, or in the source.
    - first:
        - when: {instructions: '^[[:blank:]]*(EXPOSE|expose)[[:blank:]]+([0-9]+)'}
          set: {port: '{{2}}'}
        - when: {instructions: '^[[:blank:]]*(CMD|ENTRYPOINT).*(port[", =]+|0\.0\.0\.0:|[" ]:|http\.server[", ]+)([0-9]{2,5})'}
          set: {port: '{{3}}'}
        - when: {instructions: '^[[:blank:]]*(CMD|ENTRYPOINT).*(uvicorn|fastapi)'}
          set: {port: '8000'}
        - file: {'{,src/}*.{js,mjs,ts}': '\.listen\('}
          then: [{file: {'{{file}}': '(\.listen\(|(port|PORT) *= *)([0-9]{2,5})'}, set: {port: '{{3}}'}}]
        - when: spring
          set: {port: '8080'}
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
    - unset: [bundle, support, problem, is_library, has_volume, django, prepare_note, writable, site]
      set: {description: a Dockerfile, template: dockerfile.yaml}

- when: is_top
  first:
    - when: template
      unless: [problem, is_front_end]
      first: [{when: {uses_dockerfile: '', is_parent: ''}, set: {project.top_is_all: 'yes'}}, {set: {project.top_is_application: 'yes'}}]
    - when: project.found
    - when: problem
    - file: index.html
      set: {description: a static site, template: static.yaml, spa: 'false', upload: ., has_sources: 'yes'}

# A front end can write its output into the module that serves it.
- when: {template: static, site: '^\.\./([A-Za-z0-9_-]+)/(.*)'}
  set: {project.embedding: '{{dir}}../{{1}}/', project.embedded_site: '{{2}}', project.embedded_build: '{{build}}', is_library: 'yes'}
  replace: [project.embedding, '[^/]+/\.\./', '']
  unset: template
- when: {project.embedding: '^{{dir}}$', template: ''}
  unless: uses_dockerfile
  add: {build: '{{project.embedded_build}}', include: '{{project.embedded_site}}'}
  why: 'The front end is built into {{project.embedded_site}}, which this service serves.'

- first:
    - when: {project.top_is_all: ''}
      unless: is_top
    - when: [is_folder, project.top_is_application]
      then:
        - when: template
          unless: [problem, process]
          add: {project.notes: '{{path}} is treated as a part of the application at the top. To deploy it separately, run: flotilla init {{path}}'}
    - when: problem
      add: {project.problems: '{{path}} is not deployed: {{problem}}'}
    - when: template
      set: {service: 'yes'}
      default: {name: '{{folder|name}}', upload: '{{path}}', support_dir: '{{dir}}'}
    - when: {is_library: '', member_of: ''}
      unless: is_parent
      add: {project.libraries: '{{path}}'}

- when: service
  set: {project.has_service: 'yes'}

- when: is_top
  unless: project.has_service
  first:
    - when: project.problems
      set: {reason: '{{project.problems}}'}
      replace: [reason, '^\. is not deployed: ', 'The project cannot be deployed: ']
      default: {project.error: '{{reason}}'}
    - when: is_library
      set: {project.error: 'No module of the project starts a server. Name the command in a Procfile, as "web: COMMAND".'}
    - file: '*'
      no_file: start.sh
      set: {project.error: 'No known project type was detected. Add a Dockerfile, or name the command in a Procfile, as "web: COMMAND".'}
    - set: {service: 'yes', unknown: 'yes', template: plain.yaml, command: ./start.sh, name: '{{folder|name}}', upload: .}
      add: {steps: Set "run" to the command that starts your service}

- when: service
  then:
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
