# Node.js: the package manager, the build, and either the production server or the directory of a static site.

# A module in another language can have a package.json for its styles and scripts.
- first:
    - when: {language: node}
    - when: {language: 'python|go', template: '', package: '^scripts\.build='}
      unless: is_parent
      set: {has_assets: 'yes', ignore: '{{ignore}}, node_modules'}
      add: {include: ['**/static', dist, public]}
      why: package.json has a build script, which runs first.
    - set: {lacks_node: 'yes'}

# The lock file is at the top of a workspace, which may also be above the project.
- unless: lacks_node
  set: {has: '^(dev)?[dD]ependencies\.', lock_dir: '', install_cd: '{{cd}}', yarn_linker: ''}
  first:
    - when: workspace
      set: {lock_dir: '{{top}}{{workspace}}', install_cd: '', in_workspace: 'yes'}
      group: 'node {{workspace}}'
      then: [{when: {workspace: '(.+)/$'}, set: {install_cd: 'cd {{1}} && '}}]
    - when: is_workspace
      set: {in_workspace: 'yes'}
      group: 'node {{dir}}'
    - when: is_top
      no_file: '{package-lock.json,pnpm-lock.yaml,yarn.lock,bun.lock,bun.lockb,.git}'
      file: {'{../,../../}{package.json,pnpm-workspace.yaml}': '^(workspaces(\.packages)?|packages)=.*(\*|{{folder}})'}
      set: {lock_dir: '{{file|dir}}', install_cd: 'cd {{file|dir}} && ', outer_workspace: '{{file|dir}}'}
      why: '{{file}} defines the workspace, whose lock file and packages are used.'
  default: {top_package: '{{package}}'}
  then:
    - when: {lock_dir: .}
      load: {top_package: '{{lock_dir}}package.json'}
    - first:
        - file: '{{lock_dir}}pnpm-{lock,workspace}.yaml'
          set: {manager: pnpm, version: '10', install: install --no-frozen-lockfile}
          then:
            - file: {'{{lock_dir}}pnpm-lock.yaml': '^lockfileVersion=5'}
              set: {version: '7'}
            - file: {'{{lock_dir}}pnpm-lock.yaml': '^lockfileVersion=6'}
              set: {version: '8'}
            - file: '{{lock_dir}}pnpm-lock.yaml'
              set: {install: install --frozen-lockfile --prod=false}
        # By default, Yarn 2 and later keep the packages outside the project.
        - file: {'{{lock_dir}}yarn.lock': '^__metadata:'}
          set: {manager: yarn, version: '4', install: install --immutable, yarn_linker: 'YARN_NODE_LINKER=node-modules ', download: '@yarnpkg/cli-dist'}
        - file: '{{lock_dir}}yarn.lock'
          set: {manager: yarn, version: '1', install: install --frozen-lockfile --production=false, yarn_linker: 'YARN_NODE_LINKER=node-modules '}
        - file: '{{lock_dir}}bun.lock{,b}'
          set: {manager: bun, version: '1', install: install --frozen-lockfile}
        - file: '{{lock_dir}}{package-lock,npm-shrinkwrap}.json'
          set: {manager: npm, install: ci --no-audit --no-fund --include=dev}
        - set: {manager: npm, install: install --no-save --no-audit --no-fund --include=dev}
          unset: file
    - when: file
      why: '{{file}} selects {{manager}}.'
    - when: {top_package: '^packageManager={{manager}}@([0-9]+\.[0-9]+\.[0-9]+)'}
      set: {version: '{{1}}'}
    - default: {download: '{{manager}}'}
      first:
        - when: {manager: ^npm}
        - program: '{{manager}}'
        - why: 'This machine has no {{manager}}, so npx runs version {{version}}.'
          set: {manager_command: 'npx --yes --package {{download}}@{{version}} {{manager}}'}
    - default: {manager_command: '{{manager}}'}
      set: {run_script: '{{yarn_linker}}{{manager_command}} run', build_variables: ''}
      add: {build: '{{install_cd}}{{yarn_linker}}{{manager_command}} {{install}}'}
    - when: {outer_workspace: '', manager: pnpm, package: '^name=([@A-Za-z0-9_./-]+)$'}
      add: {build: '{{install_cd}}{{manager_command}} --filter ''{{1}}^...'' run --if-present build'}
    - when: {outer_workspace: '', manager: ^npm}
      add: {build: '{{install_cd}}npm run build --workspaces --if-present'}

# The nodes need not have a package manager, so a command has the text of each script that it runs.
- when: {language: node}
  set: {libraries: '{{package}}', passes: command command command release release}
  load: {source: '**/*.{js,mjs,cjs,ts}', config: '{vite,next,nuxt,astro,svelte,react-router,vue}.config.{js,mjs,cjs,ts,mts}'}
  then:
    - replace: [libraries, '^([^d]|d[^e]|de[^p]).*\n', '']
    - replace: [config, '^[[:blank:]]*//.*', '']
    - unless: command
      first:
        - when: {package: '^scripts\.(start:prod(uction)?)=(.*)'}
          set: {command: '{{3}}'}
          why: 'The script "{{1}}" starts it.'
        - when: {package: '^scripts\.start=(.+)'}
          set: {command: '{{1}}'}
    - replace: [command, '^(npm run|yarn|yarn run|pnpm|pnpm run) build *&& *', '']
    - each: {passes: '([a-z]+)'}
      set: {key: '{{1}}'}
      when: {'{{key}}': '^(.*&& *|.*; *|[A-Z_]+=[^ ]* +)?(npm|yarn|pnpm|bun)( run| run-script)? ([A-Za-z0-9:_-]+) *(&&.*|;.*)?$'}
      then:
        - set: {before: '{{1}}', script: '{{4}}', rest: '{{5}}'}
        - when: {package: '^scripts\.{{script}}=(.*)'}
          set: {'{{key}}': '{{before}}{{1}} {{rest}}'}
    - replace: [command, '\bnpx (--yes )?| +$', '']
    - replace: [release, '\bnpx (--yes )?| +$', '']
    - when: {command: '^(tsc[^&]*[^& ]) *&& *(.*)'}
      set: {command: '{{2}}', compile: 'npx {{1}}'}

    # Development servers and file watchers are replaced.
    - replace: [command, '\bNODE_ENV=dev(elopment)?', NODE_ENV=production]
    - replace: [command, '\bnodemon( -[-a-zA-Z]+)* ([^ -][^ ]*)\.ts$', 'ts-node {{2}}.ts']
    - replace: [command, '\bnodemon( --inspect[^ ]*| -L| --legacy-watch)*( [^ -][^ ]*)$', 'node{{2}}']
    - replace: [command, '\b(node|tsx) (--watch|watch) ', '{{1}} ']
    - replace: [command, '\bts-node-dev( --respawn)?', ts-node]
    - replace: [command, '\bnest start.*', node dist/main]
    - when: {command: '\b(react-scripts start|(craco|react-app-rewired|docusaurus|expo) start|vite( dev| serve| preview| --|$)|ng serve|vue-cli-service serve|(next|nuxt|nuxi|astro|remix|react-router|vitepress) (dev|preview)|next$|gatsby (develop|serve)|webpack(-dev-server| serve)|parcel|eleventy.*--(serve|watch)|nodemon|concurrently|turbo|lerna|nx)\b'}
      set: {development_command: '{{command}}'}
      unset: command
      why: '"{{development_command}}" is for development, and is not used.'
    - when: {is_workspace: '', command: '\b(npm|yarn|pnpm|bun) |^cd '}
      unset: command
    - when: {command: '^(serve|http-server|sirv) ', package: '^scripts\.build='}
      set: {file_server: '{{command}}'}
      unset: command

# The frameworks. "site" is the directory of a static site, and "output" is a directory that a server needs.
- when: {language: node}
  set: {description: a Node.js project, build_script: ''}
  then: [{when: {package: '^scripts\.build=(.*)'}, set: {build_script: '{{1}}'}}]
  first:
    # The build for a worker would remove the standalone server of Next.js, so it runs separately.
    - when: {worker: '', build_script: 'next build'}
      group: 'worker {{dir}}'
    - when: [worker, command]
    - when: {build_script: 'next build', config: 'output *: *["'']export'}
      set: {description: a static Next.js site, site: out}
    - when: {build_script: 'next build'}
      unless: {command: '\b(node|tsx|ts-node) '}
      set: {description: a Next.js project, is_next: 'yes', is_front_end: 'yes', build_variables: 'NEXT_PRIVATE_STANDALONE=true ', command: HOSTNAME=$HOST node server.js}
    - when: {build_script: 'nux[ti] generate'}
      set: {description: a static Nuxt site, site: .output/public}
    - when: {package: '{{has}}(nuxt|nitro|@solidjs/start)=', build_script: .}
      unless: {package: '{{has}}nuxt=[~^]?2'}
      set: {description: a Nuxt or Nitro project, is_front_end: 'yes'}
      default: {command: node .output/server/index.mjs}
    - when: {config: '@sveltejs/adapter-node'}
      set: {description: a SvelteKit project, is_front_end: 'yes'}
      default: {command: node build/index.js}
      add: {env: ['PROTOCOL_HEADER: x-forwarded-proto', 'HOST_HEADER: x-forwarded-host']}
    - when: {config: '@sveltejs/adapter-static'}
      set: {description: a static SvelteKit site, site: build}
    - when: {package: '{{has}}@sveltejs/kit='}
      unless: command
      set: {problem: 'its SvelteKit adapter builds for another platform. Use @sveltejs/adapter-node in svelte.config.js.'}
    - when: {config: '@astrojs/node'}
      set: {description: an Astro server, is_front_end: 'yes'}
      default: {command: node dist/server/entry.mjs}
    - when: {package: '{{has}}@react-router/dev=', config: 'ssr *: *false'}
      set: {description: a React Router application, site: build/client, spa: 'true'}
    - when: {package: '{{has}}@(react-router|remix-run)/serve='}
      set: {description: a React Router or Remix server, is_front_end: 'yes'}
      default: {command: 'react-router-serve build/server/index.js'}
    - when: command
    - when: {package: '{{has}}astro=', build_script: .}
      set: {description: a static Astro site, site: dist}
    - when: {build_script: '\bng build'}
      load: {angular: angular.json}
      set: {description: an Angular application, spa: 'true', site: dist}
      then:
        - when: {angular: '^projects\.([A-Za-z0-9_-]+)\.'}
          set: {site: 'dist/{{1}}'}
        - when: {angular: '\.build\.options\.outputPath(\.base)?=([A-Za-z0-9_][A-Za-z0-9_/-]*)$'}
          set: {site: '{{2}}'}
        - when: {angular: '\.build\.builder=.*:application$'}
          set: {site: '{{site}}/browser'}
    - when: {build_script: '(react-scripts|craco|react-app-rewired) build'}
      set: {description: a Create React App project, site: build, spa: 'true'}
      then: [{when: {package: '{{has}}react-scripts=[~^]?[1-4]\.'}, set: {build_variables: 'NODE_OPTIONS=--openssl-legacy-provider '}}]
    - when: {build_script: 'vue-cli-service build'}
      set: {description: a Vue CLI project, site: dist, spa: 'true'}
    - when: {build_script: 'gatsby build'}
      set: {description: a Gatsby site, site: public}
    - when: {build_script: 'docusaurus build'}
      set: {description: a Docusaurus site, site: build}
    - when: {build_script: 'vitepress build ?([A-Za-z0-9_-]*)'}
      set: {description: a VitePress site, site: './{{1}}/.vitepress/dist'}
    - when: {build_script: eleventy}
      set: {description: an Eleventy site, site: _site}
      then: [{file: {'{.eleventy,eleventy.config}.{js,mjs,cjs}': '^[[:blank:]]*output: *["'']([A-Za-z0-9_][A-Za-z0-9_/-]*)["'']'}, set: {site: '{{1}}'}}]
    - when: {build_script: 'expo export'}
      set: {description: an Expo application, site: dist, spa: 'true'}
    - when: {build_script: '\b(vite|parcel|webpack|rsbuild)\b'}
      file: '{,src/,public/}index.html'
      set: {description: 'a front end that is built with {{1}}', site: dist, spa: 'true'}
      then: [{when: {config: 'outDir *: *["''](\./)?([A-Za-z0-9_.][A-Za-z0-9_./-]*)["'']'}, set: {site: '{{2}}'}}]
    - when: file_server
      set: {command: '{{file_server}}'}
    - when: is_parent
      set: {is_library: 'yes'}
    - when: is_inner
      unless: {source: '\.listen\(|[sS]erver\('}
      no_file: index.html
      set: {is_library: 'yes'}
    - when: {package: '^main=([A-Za-z0-9_.][A-Za-z0-9_./-]*)$'}
      file: '{{1}}'
      set: {command: 'node {{file}}'}
      why: 'package.json names {{file}} as "main".'
    - when: {build_script: ., package: '^main=((\./)?(dist|build|lib)/[A-Za-z0-9_./-]*)$'}
      set: {command: 'node {{1}}'}
      why: 'package.json names {{1}} as "main".'
    - file: '{,src/}{server,index,app,main}.{js,mjs}'
      no_file: index.html
      set: {command: 'node {{file}}'}
      why: '{{file}} is the usual name of a server.'
    - file: {'{server,index,app,main}.{js,mjs}': '\.listen\('}
      set: {command: 'node {{file}}'}
    - file: index.html
      unless: {build_script: .}
      unset: [language, build]
    - set: {problem: 'no production command was found. Add a "start" script to package.json that runs the server, or a Dockerfile.'}

- unless: lacks_node
  when: language
  then:
    - when: {package: '{{has}}prisma='}
      file: prisma/schema.prisma
      add: {build: '{{cd}}npx prisma generate'}
      then: [{file: prisma/migrations, unless: process, default: {release: prisma migrate deploy}}]
    - first:
        - when: [is_workspace, is_library]
        - when: {package: '^scripts\.(heroku-postbuild|build)='}
          then: [{when: {package: '^scripts\.(heroku-postbuild)='}}]
          set: {build_command: '{{cd}}{{build_variables}}{{run_script}} {{1}}'}
        - when: compile
          set: {build_command: '{{cd}}{{compile}}'}
    - when: build_command
      add: {build: '{{build_command}}'}
    - when: in_workspace
      each: {package: '{{has}}([@A-Za-z0-9_./-]+)='}
      add: {group.dependencies: '{{2}}'}
    - when: {workspace: '', package: '^name=([@A-Za-z0-9_./-]+)$'}
      set: {package_name: '{{1}}'}
      add: {group.packages: '{{1}}'}

# The packages of a workspace that others depend on are built first, and before them those that have no such dependency.
- when: {package_name: '', group.dependencies: '^{{package_name}}$'}
  then:
    - unless: {package: '^scripts\.start=', site: ''}
      set: {is_library: 'yes'}
      unset: [command, problem]
    - each: {package: '{{has}}([@A-Za-z0-9_./-]+)='}
      when: {group.packages: '^{{2}}$'}
      set: {is_late: 'yes'}
    - when: build_command
      first: [{when: is_late, add: {group.late_libraries: '{{build_command}}'}}, {add: {group.libraries: '{{build_command}}'}}]

- when: {language: node}
  unless: [is_library, problem]
  then:
    - when: {in_workspace: '', build: '\`(.*)'}
      set: {own_build: '{{build}}', build: '{{1}}'}
      add: {build: ['{{group.libraries}}', '{{group.late_libraries}}', '{{own_build}}']}
  first:
    - when: site
      set: {template: static.yaml, upload: '{{dir}}{{site}}', is_front_end: 'yes'}
      default: {spa: 'false'}
      why: 'The build writes the site to {{site}}, and only that directory is served.'
    - when: is_next
      set: {template: next.yaml, command: '. .flotilla/env.sh && {{command}}'}
      add: {support: [prepare.cjs, env.sh, gateway.cjs], bundle: '{{cd}}node .flotilla/prepare.cjs --next'}
      then:
        - when: release
          add: {steps: 'The standalone server of Next.js cannot run "{{release}}": run that command before you deploy'}
          unset: release
    - set: {template: node.yaml, enter: '', below: ''}
      add: {support: [prepare.cjs, env.sh, gateway.cjs], bundle: '{{cd}}node .flotilla/prepare.cjs'}
      then:
        # A member of a workspace needs the packages at the top, so the whole workspace is uploaded.
        - when: {workspace: '', dir: '^{{workspace}}(.*)/$'}
          set: {below: '{{1}}/', enter: 'cd {{1}} && ', upload: './{{workspace}}'}
        - when: outer_workspace
          file: '{{outer_workspace}}{,*/}{{folder}}/package.json'
          then:
            - when: {file: '^(\.\./)+(.*)/package\.json$'}
              set: {below: '{{2}}/', enter: 'cd {{2}} && ', upload: '{{outer_workspace}}'}
        - add: {include: '{{below}}.flotilla'}
        - first:
            - when: {below: .}
              add: {include: ['**/node_modules', '**/dist', '**/build', '**/lib', '**/.output']}
            - when: is_workspace
              add: {include: ['**/node_modules', '**/dist', '**/build', '**/lib']}
            - when: {libraries: .}
              add: {include: node_modules}
        - when: {build_script: '\b(cd|--prefix) ([A-Za-z0-9_-]+)'}
          add: {include: ['{{2}}/build', '{{2}}/dist']}
        - when: {build_script: 'next build'}
          add: {include: '{{below}}.next', writable: '{{below}}.next'}
        - when: {build_command: '', command: '\bnode (\./)?(dist|build|lib|out|bin)(/|$)'}
          add: {include: '{{below}}{{2}}'}
        - when: {command: '\b(npm|yarn|pnpm|bun) '}
          add: {steps: 'The command of {{folder}} runs {{1}}: install that program on the nodes, or name the server''s own command in "run"'}
        - set: {command: '{{enter}}. .flotilla/env.sh && {{command}}'}
        - when: release
          set: {release: '{{enter}}. .flotilla/env.sh && {{release}}'}
