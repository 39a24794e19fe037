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
  set: {has: '^(dev)?[dD]ependencies\.', lock_dir: '', install_cd: '{{cd}}'}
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
    # If there are several lock files, "packageManager" decides.
    - set: {named: ''}
      then: [{when: {top_package: '^packageManager=(npm|pnpm|yarn|bun)@'}, set: {named: '{{1}}'}}]
    - first:
        - unless: {named: '^(npm|yarn|bun)'}
          file: '{{lock_dir}}pnpm-lock.yaml'
          set: {manager: pnpm, version: '10', install: install --frozen-lockfile --prod=false}
          then:
            - file: {'{{file}}': '^lockfileVersion=5'}
              set: {version: '7', needs_version: 'yes'}
            - file: {'{{file}}': '^lockfileVersion=6'}
              set: {version: '8', needs_version: 'yes'}
        - unless: {named: '^(npm|pnpm|bun)'}
          file: '{{lock_dir}}yarn.lock'
          set: {manager: yarn, version: '1', install: install --frozen-lockfile --production=false}
          then:
            - file: {'{{file}}': '^__metadata:'}
              set: {version: '4', needs_version: 'yes'}
            - file: {'{{file}}': '^__metadata:\n +version: [1-4]$'}
              set: {version: '2'}
            - file: {'{{file}}': '^__metadata:\n +version: [56]$'}
              set: {version: '3'}
        - unless: {named: '^(npm|pnpm|yarn)'}
          file: '{{lock_dir}}bun.lock{,b}'
          set: {manager: bun, version: '1', install: install --frozen-lockfile}
        - file: '{{lock_dir}}{package-lock,npm-shrinkwrap}.json'
          set: {manager: npm, install: ci --no-audit --no-fund --include=dev}
          # The first format is that of npm 6, which did not install peer dependencies.
          then: [{file: {'{{file}}': '^dependencies\.'}, no_file: {'{{file}}': '^packages\.'}, set: {install: '{{install}} --legacy-peer-deps'}}]
        - unset: file
          first:
            - when: {named: '^(yarn|bun)'}
              set: {manager: '{{named}}', version: '1', install: install}
            - unless: {named: pnpm}
              no_file: '{{lock_dir}}pnpm-workspace.yaml'
              set: {manager: npm, install: install --no-save --no-audit --no-fund --include=dev}
            - set: {manager: pnpm, version: '10', install: install --no-frozen-lockfile --prod=false}
              unset: file
    - when: file
      why: '{{file}} selects {{manager}}.'
    - first:
        - when: {top_package: '^packageManager={{manager}}@([0-9]+\.[0-9]+\.[0-9]+)'}
          set: {version: '{{1}}', needs_version: 'yes'}
        - when: {manager: pnpm, top_package: '^engines\.pnpm=[~^]?([0-9]+(\.[0-9]+){0,2})'}
          set: {version: '{{1}}', needs_version: 'yes'}
    # Yarn 1 rejects a newer Node.js than "engines" names. Later versions keep the packages outside the project.
    - when: {manager: yarn}
      first:
        - when: {version: '^1(\.|$)'}
          set: {manager_variables: 'YARN_IGNORE_ENGINES=true '}
        - set: {manager_variables: 'YARN_NODE_LINKER=node-modules ', download: '@yarnpkg/cli-dist'}
          replace: [install, '--frozen.*', --immutable]
    - default: {download: '{{manager}}'}
      first:
        - when: {manager: ^npm}
        - unless: needs_version
          program: '{{manager}}'
        - why: 'npx runs version {{version}} of {{manager}}.'
          set: {manager_command: 'npx --yes --package {{download}}@{{version}} {{manager}}'}

    # node.sh reads the version at each deployment. Every Node.js that can run it satisfies a range such as ">=16".
    - load: {node_version: '{{lock_dir}}{.nvmrc,.node-version,.tool-versions,mise.toml}'}
      replace: [node_version, '^(node(js)? *=? *"?|v)', '']
      then:
        - when: {top_package: '^engines\.node=(.*)'}
          add: {node_version: '{{1}}'}
        - when: {node_version: '^[ ~^v=]*([0-9]|1[0-7])([. ][^|]*)?$'}
          why: 'Node.js {{1}} is too old for Flotilla, so the project runs with a newer version.'
        - when: {node_version: '^([ ~^v=]*18|[ ~^v=>]*(19|[2-9][0-9]))\b|^[ ~^v=>]*[0-9].*[|<]'}
          set: {node_dir: '{{dir}}{{lock_dir}}'}
          then:
            - when: workspace
              set: {node_dir: '{{workspace}}'}
            - replace: [node_dir, '^(.+)$', 'NODE_DIR={{1}} ']
            - set: {cd: '{{node_dir}}. .flotilla/node.sh && {{cd}}', install_cd: '{{node_dir}}. .flotilla/node.sh && {{install_cd}}'}
              why: The project names a version of Node.js, which is downloaded if this machine has another one.

    - default: {manager_command: '{{manager}}'}
      set: {run_script: '{{manager_variables}}{{manager_command}} run', build_variables: '', install_command: '{{install_cd}}{{manager_variables}}{{manager_command}} {{install}}'}
      add: {build: '{{install_command}}'}
    - when: {outer_workspace: '', package: '^name=([@A-Za-z0-9_./-]+)$'}
      first:
        - when: {manager: pnpm}
          add: {build: '{{install_cd}}{{manager_command}} --filter ''{{1}}^...'' run --if-present build'}
        - when: {manager: ^npm}
          add: {build: '{{install_cd}}npm run build --workspaces --if-present'}
        - when: {manager: bun}
          add: {build: '{{install_cd}}{{run_script}} --filter ''*'' build'}
        - when: {install: immutable, version: '^[4-9]'}
          add: {build: '{{install_cd}}{{manager_variables}}{{manager_command}} workspaces foreach --all --topological-dev run build'}
        - add: {steps: 'To build the workspace''s shared packages too, run flotilla init in {{lock_dir}} instead'}

    # "build_script" has the text of the build script, and of the scripts that it runs.
    - set: {build_script: ''}
      first:
        - when: {package: '^scripts\.(heroku-postbuild)=(.*)'}
          set: {build_name: '{{1}}', build_script: '{{2}}'}
        - when: {package: '^scripts\.(build)=(.*)'}
          set: {build_name: '{{1}}', build_script: '{{2}}'}
        - when: {package: '^scripts\.(build:prod|build:production|docs:build|build:docs|compile)=(.*)'}
          set: {build_name: '{{1}}', build_script: '{{2}}'}
        - when: {package: '^scripts\.(prestart)=(.*\b(tsc|babel|webpack)\b.*)'}
          set: {build_name: '{{1}}', build_script: '{{2}}'}
    - when: build_name
      set: {first_script: '{{build_script}}'}
      each: {package: '^scripts\.(([A-Za-z0-9_-]+)[A-Za-z0-9:_-]*)=(.*)'}
      set: {script: '{{1}}', family: '{{2}}', script_text: '{{3}}'}
      first:
        - when: {first_script: '\b(run|npm-run-all|yarn|pnpm|concurrently)\b.*[ "'':]({{script}}([ "'']|$)|{{family}}:\*)'}
          add: {build_script: '{{script_text}}'}
        - when: {script: '^post{{build_name}}$'}
          add: {build_script: '{{script_text}}'}
    # Webpack 4 uses a hash function that Node.js has disabled.
    - when: {package: '{{has}}((react-scripts|webpack|@vue/cli-service|laravel-mix)=[~^]?[1-4]|(next|@angular/cli)=[~^]?([1-9]|1[01])|(nuxt|gatsby|vuepress)=[~^]?[12])\.'}
      set: {build_variables: 'NODE_OPTIONS=--openssl-legacy-provider '}

# The nodes need not have a package manager, so a command has the text of each script that it runs.
- when: {language: node}
  set: {libraries: '{{package}}', passes: command command command release release}
  load: {source: '**/*.{js,mjs,cjs,ts,jsx,tsx,vue,svelte,astro}', config: '{vite,next,nuxt,astro,svelte,react-router,vue,docusaurus,webpack}.config.{js,mjs,cjs,ts,mts}'}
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
        - when: {package: '^scripts\.(dev|server?)=((nodemon|node|tsx|ts-node|ts-node-dev|bun) .*)'}
          unless: {build_script: .}
          set: {command: '{{2}}'}
          why: 'There is no "start" script, so the script "{{1}}" names the server.'
    # A script that only starts the project of a folder leaves that to the folder's own rules.
    - when: {command: '(^cd |&& cd |--prefix[ =]|--cwd |\bnode(mon)? )(\./)?([A-Za-z0-9_-]+)'}
      unless: [is_parent, has_procfile]
      file: {'{{4}}/package.json': '^dependencies\.'}
      set: {is_parent: 'yes'}
      unset: command
    - replace: [command, '^(npm run|yarn|yarn run|pnpm|pnpm run|bun run) {{build_name}} *&& *', '']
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
    - replace: [command, '\b((export|set) PORT=[0-9]+ *&& *|PORT=[0-9]+ +)', '']
    - when: {command: '\bnodemon .*(--exec|-x)[ =]+["'']?([^"'']*)["'']?(.*)'}
      set: {command: '{{2}}{{3}}'}
    - replace: [command, '\bnodemon( --inspect[^ ]*| -L| --legacy-watch| (-w|--watch|-e|--ext|-i|--ignore) [^ ]+)*( [^ -][^ ]*)$', 'node{{3}}']
    - replace: [command, '\b(pm2|pm2-runtime|forever)( start)? ([^ ]*\b(server|index|app|main|www)(\.[mc]?js)?)( .*|$)', 'node {{3}}']
    - replace: [command, '\b(node|tsx|bun|bun run) (--watch|watch|--hot) ', '{{1}} ']
    - replace: [command, '\bts-node-dev( --respawn| --poll| --clear| --exit-child| --no-notify)*', ts-node]
    - when: {package: '{{has}}ts-node='}
      replace: [command, '\bnode ([^ ]*\.ts)$', 'ts-node {{1}}']
    - replace: [command, '\bnest start.*', node dist/main]
    - replace: [command, '^(cp [^&]*&& *)*node (\./)?\.next/standalone/.*', next start]
    # The file .env is not uploaded, and Node.js would fail without it.
    - replace: [command, ' --(inspect[^ ]*|env-file[ =]\.env[^ ]*)', '']
    - add:
        development_commands:
          - '(react-scripts|craco|react-app-rewired|docusaurus|expo) start|scripts/start\.js|eleventy.*--(serve|watch)'
          - '(vite|next|nuxi|astro)$|vite (serve|--[^ ]*)|(ng|vue-cli-service|webpack|ember|hexo|gatsby) (s|serve|server|develop)'
          - '(vite|next|nuxt|nuxi|astro|remix|react-router|vitepress|vuepress|rsbuild|vinxi|wrangler|quasar) (vite:)?(dev|preview)'
          - 'webpack-dev-server|parcel|live-server|lite-server|browser-sync|nodemon|concurrently|run-p|npm-run-all|turbo|lerna|nx'
      each: {development_commands: '(.+)'}
      when: {command: '\b({{1}})( |$)'}
      unless: {command: '^concurrently( +(-[^ ]*|["'']node [^"'']*["'']))+$'}
      set: {development_command: '{{command}}'}
      unset: command
      why: '"{{development_command}}" is for development, and is not used.'
    - when: {is_workspace: '', command: '\b(npm|yarn|pnpm|bun) |^cd '}
      unset: command
    - when: {command: '^(serve|http-server|sirv) ', build_script: .}
      set: {file_server: '{{command}}'}
      unset: command

# The frameworks. "site" is the directory of a static site, and "output" is a directory that a server needs.
- when: {language: node}
  set: {description: a Node.js project}
  then:
    - when: {package: '{{has}}prisma='}
      file: 'prisma/{schema.prisma,schema}'
      # Prisma's configuration requires the variable, although this command does not connect.
      set: {generate_command: '{{cd}}DATABASE_URL=postgresql://unused npx prisma generate'}
      first:
        - when: process
        - file: prisma/migrations
          unless: {command: 'prisma migrate'}
          default: {release: prisma migrate deploy}
        - unless: {command: 'prisma '}
          add: {steps: '{{folder}} has no Prisma migrations, so no tables are created: run npx prisma migrate dev, and add "prisma migrate deploy" as "release"'}
    # Nx derives a project's build from its configuration files, and also builds its libraries.
    - file: '{{lock_dir}}nx.json'
      unless: {is_parent: '', build_script: '^([^n]|n[^x])'}
      load: {nx: '{project,package}.json'}
      set: {nx_command: '{{lock_dir}}node_modules/.bin/nx build', nx_output: dist, build_variables: 'NX_DAEMON=false '}
      unset: build_name
      then:
        - when: {config: '(outDir *:|path *: *(path\.)?join\(__dirname,) *["''](\./)?([A-Za-z0-9_.][A-Za-z0-9_./-]*)["'']'}
          set: {nx_output: '{{4}}'}
        - when: {nx: 'targets\.build\.options\.outputPath=([A-Za-z0-9_][A-Za-z0-9_./-]*)$'}
          set: {nx_output: '{{lock_dir}}{{1}}'}
        - first:
            - file: 'next.config.*'
              set: {build_script: next build, nx_command: '{{nx_command}} --skip-nx-cache'}
              then: [{when: {nx: '=@nx/next:build'}, set: {nx_command: '{{lock_dir}}node_modules/.bin/next build'}}]
            - when: {nx: 'targets\.build\.executor=.*:application$'}
              set: {site: '{{nx_output}}/browser'}
            - file: '{,src/}index.html'
              set: {site: '{{nx_output}}'}
            - when: {nx: '=@nx/js:node$'}
              set: {command: 'node {{nx_output}}/main.js', libraries: '{{libraries}}{{top_package}}'}
            - unless: command
              unset: nx_command
              set: {is_library: 'yes'}
  first:
    - when: is_library
    - when: site
      set: {description: a front end that is built with Nx, spa: 'true'}
    # The build for a worker would remove the standalone server of Next.js, so it runs separately.
    - when: {worker: '', build_script: 'next build'}
      group: 'worker {{dir}}'
    - when: [worker, command]
    - when: {build_script: 'next build', config: 'output *: *["'']export'}
      set: {description: a static Next.js site, site: out}
    - when: {build_script: 'next export'}
      set: {description: a static Next.js site, site: out}
    # The standalone server needs Next.js 12, and has no packages for other commands.
    - when: {build_script: 'next build'}
      unless: {command: '\b(node|tsx|ts-node) |&&', release: '', package: '{{has}}next=[~^]?([1-9]|1[01])\.'}
      set: {description: a Next.js project, is_next: 'yes', is_front_end: 'yes', build_variables: '{{build_variables}}NEXT_PRIVATE_STANDALONE=true ', command: HOSTNAME=$HOST node server.js}
    - when: {build_script: 'next build'}
      set: {description: a Next.js project, is_front_end: 'yes'}
      default: {command: next start}
    - when: {package: '{{has}}nuxt=[~^]?[12]\.', build_script: .}
      first:
        - when: {build_script: 'nuxt generate'}
          set: {description: a static Nuxt site, site: dist}
        - set: {description: a Nuxt project, is_front_end: 'yes', outputs: .nuxt}
          default: {command: nuxt start}
    - when: {build_script: 'nux[ti] generate'}
      set: {description: a static Nuxt site, site: .output/public}
    - when: {package: '{{has}}(nuxt|nitro|@solidjs/start)=', build_script: .}
      set: {description: a Nuxt or Nitro project, is_front_end: 'yes', outputs: .output}
      replace: [command, '^nux[ti] start$', node .output/server/index.mjs]
      default: {command: node .output/server/index.mjs}
      then: [{when: {config: '\bpreset *:'}, set: {build_variables: '{{build_variables}}NITRO_PRESET=node-server '}}]
    - when: {config: '@sveltejs/adapter-static'}
      unless: {config: '@sveltejs/adapter-node'}
      set: {description: a static SvelteKit site, site: build}
      then:
        - when: {config: '\bpages *: *["'']([A-Za-z0-9_][A-Za-z0-9_/-]*)["'']'}
          set: {site: '{{1}}'}
        - when: {config: '\bfallback *: *["'']((index|200|app|fallback)\.html)'}
          set: {spa: 'true', bundle: '{{cd}}{ test -f {{site}}/index.html || cp {{site}}/{{1}} {{site}}/index.html; }'}
    - when: {config: '@sveltejs/adapter-(node|auto|vercel|netlify)'}
      set: {description: a SvelteKit project, is_front_end: 'yes'}
      add: {env: ['PROTOCOL_HEADER: x-forwarded-proto', 'HOST_HEADER: x-forwarded-host']}
      first:
        - unless: {config: '@sveltejs/adapter-node'}
          set: {run_script: 'node .flotilla/sveltekit.cjs env {{run_script}}', command: node build/index.js}
          add: {support: sveltekit.cjs}
          why: 'Its adapter ({{1}}) builds for another platform, so the build uses @sveltejs/adapter-node instead.'
        - when: {config: '\bout *: *["'']([A-Za-z0-9_][A-Za-z0-9_/-]*)["'']'}
          set: {outputs: '{{1}}'}
          default: {command: 'node {{1}}/index.js'}
        - default: {command: node build/index.js}
    - when: {package: '{{has}}@sveltejs/kit='}
      unless: command
      set: {problem: 'its SvelteKit adapter builds for another platform. Use @sveltejs/adapter-node in svelte.config.js.'}
    - when: {config: '@astrojs/node'}
      set: {description: an Astro server, is_front_end: 'yes'}
      default: {command: node dist/server/entry.mjs}
    - when: {config: '@astrojs/(vercel|netlify|cloudflare)', source: 'output *: *["''](server|hybrid)|prerender *= *false'}
      set: {problem: 'its Astro adapter builds a server for another platform. Run: npx astro add node'}
    - when: {package: '{{has}}@(react-router|remix-run)/dev=', config: 'ssr *: *false'}
      set: {description: a React Router application, site: build/client, spa: 'true'}
    - when: {package: '{{has}}@(react-router|remix)(-run)?/serve='}
      set: {description: a React Router or Remix server, is_front_end: 'yes'}
      default: {command: '{{2}}-serve build/server/index.js'}
    - when: command
    - when: {package: '{{has}}(@react-router/dev|@remix-run/dev|@tanstack/(react|solid)-start)='}
      set: {problem: 'it renders pages on a server, but has no "start" script that runs one. Add that script to package.json.'}
    - when: {package: '{{has}}astro=', build_script: .}
      set: {description: a static Astro site, site: dist}
      then: [{when: {config: 'outDir *: *["''](\./)?([A-Za-z0-9_.][A-Za-z0-9_./-]*)["'']'}, set: {site: '{{2}}'}}]
    - when: {build_script: '\bng build'}
      load: {angular: angular.json}
      set: {description: an Angular application, spa: 'true', site: dist}
      then:
        - when: {angular: '^projects\.([A-Za-z0-9_-]+)\.'}
          set: {site: 'dist/{{1}}'}
        - when: {angular: '\.build\.options\.outputPath(\.base)?=([A-Za-z0-9_][A-Za-z0-9_/-]*)$'}
          set: {site: '{{2}}'}
        - when: {package: '{{has}}@angular/cli=[~^]?([1-9]|1[01])\.', first_script: 'ng build$'}
          set: {build_flags: --prod}
        - first:
            - when: {angular: '\.build\.options\.ssr\.entry='}
              set: {description: an Angular server, is_front_end: 'yes', command: 'node {{site}}/server/server.mjs'}
              unset: site
              then: [{when: {project.host: '^[A-Za-z0-9.-]+$'}, add: {env: 'NG_ALLOWED_HOSTS: {{project.host}}'}}]
            - when: {angular: '\.build\.options\.outputPath\.browser=([A-Za-z0-9_/-]*)$'}
              set: {site: '{{site}}/{{1}}'}
            - when: {angular: '\.build\.builder=.*:application$'}
              set: {site: '{{site}}/browser'}
    - when: {build_script: '(react-scripts|craco|react-app-rewired)( .*)? build|scripts/build\.js', package: '{{has}}react-(scripts|dev-utils)=|(react-scripts|craco|react-app-rewired) build'}
      set: {description: a Create React App project, site: build, spa: 'true'}
      # The address in "homepage" would become the prefix of all files.
      then: [{when: {package: '^homepage='}, set: {build_variables: '{{build_variables}}PUBLIC_URL=/ '}}]
    - when: {build_script: 'vue-cli-service build'}
      set: {description: a Vue CLI project, site: dist, spa: 'true'}
    - when: {build_script: 'gatsby build'}
      set: {description: a Gatsby site, site: public}
    - when: {build_script: 'docusaurus build'}
      set: {description: a Docusaurus site, site: build}
      then:
        - when: {config: '^ *baseUrl *: *["''](/[A-Za-z0-9_][A-Za-z0-9_./-]*)["'']'}
          set: {build_flags: '--out-dir build{{1}}'}
          add: {steps: 'Open the site at {{1}}, which is its "baseUrl"'}
    - when: {build_script: '(vitepress|vuepress) build ?(\./)?([A-Za-z0-9_][A-Za-z0-9_/-]*)?'}
      set: {description: 'a site that is built with {{1}}', site: './{{3}}/.{{1}}/dist'}
      replace: [site, '^\./+', '']
      load: {config: '{{site|dir}}config.{js,mjs,ts,mts}'}
    - when: {build_script: 'hexo g'}
      set: {description: a Hexo site, site: public}
    - when: {build_script: eleventy}
      set: {description: an Eleventy site, site: _site}
      then: [{file: {'{.eleventy,eleventy.config}.{js,mjs,cjs}': '^[[:blank:]]*output: *["'']([A-Za-z0-9_][A-Za-z0-9_/-]*)["'']'}, set: {site: '{{1}}'}}]
    - when: {build_script: 'expo export'}
      set: {description: an Expo application, site: dist, spa: 'true'}
    - when: {build_script: '\b(vite|parcel|webpack|rsbuild)\b'}
      file: '{,src/,public/,app/}index.html'
      set: {description: 'a front end that is built with {{1}}', site: dist, spa: 'true'}
      then:
        - when: {config: '^[[:blank:]]*root *: *["''](\./)?([A-Za-z0-9_][A-Za-z0-9_/-]*)["'']'}
          set: {vite_root: '{{2}}/', site: '{{2}}/dist'}
        - when: {config: '(outDir *: *|(outDir|path) *: *(path\.)?(resolve|join)\(__dirname, *)["''](\./)?([A-Za-z0-9_.][A-Za-z0-9_./-]*)["'']'}
          set: {site: '{{6}}'}
          then: [{unless: {'1': __dirname}, set: {site: '{{vite_root}}{{site}}'}}]
        - when: {build_script: '--(outDir|dist-dir)[ =](\./)?([A-Za-z0-9_.][A-Za-z0-9_./-]*)'}
          set: {site: '{{3}}'}
    - when: {file_server: ' (\./)?(build|dist|out|public|_site|www)\b'}
      set: {description: a front end, site: '{{2}}'}
      then: [{when: {file_server: ' (-s|--single)\b'}, set: {spa: 'true'}}]
    - when: file_server
      set: {command: '{{file_server}}'}
    - when: {is_workspace: '', manager: bun}
      file: {'{server,index,app,main}.{js,ts}': '\.listen\(|\bBun\.'}
      set: {command: 'bun {{file}}'}
    - when: is_parent
      set: {is_library: 'yes'}
    - when: is_inner
      unless: {source: '\.listen\(|[sS]erver?\('}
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
    - when: {manager: bun}
      file: '{,src/}{server,index,app,main}.ts'
      set: {command: 'bun {{file}}'}
      why: '{{file}} is the usual name of a server.'
    - when: {package: '{{has}}(tsx|ts-node)='}
      file: '{,src/}{server,index,app,main}.ts'
      no_file: index.html
      set: {command: '{{2}} {{file}}'}
      why: '{{file}} is the usual name of a server.'
    - when: {build_script: '\`(npx )?(tailwindcss|@tailwindcss/cli|sass|postcss|lessc) '}
      file: index.html
      set: {description: a static site, site: ., has_sources: 'yes'}
      add: {include: '**/*.css'}
    - file: index.html
      unless: {build_script: .}
      unset: [language, build]
    - set: {problem: 'no production command was found. Add a "start" script to package.json that runs the server, or a Dockerfile.'}

# A site that was made for a path such as /repository/ on GitHub Pages is built for the top of its own host.
- when: {site: '', first_script: '(vite|astro|vitepress) build[^&;|]*$', config: '^[[:blank:]]*base *:.*["'']/[A-Za-z0-9]'}
  set: {build_flags: --base /}

# A server can serve the build output of a front end in another folder. The front end is then not a service.
- when: {site: '^(build|dist|out)\b', dir: '^[A-Za-z0-9_/-]+$'}
  add: {project.node_sites: '{{dir}}'}
  set: {'project.variables_of_{{dir}}': '{{build_variables}}', 'project.install_of_{{dir}}': '{{install_command}}'}

- when: {language: node, command: ''}
  unless: [site, worker, is_front_end]
  each: {project.node_sites: '^((.*/)?([^/]+)/)$'}
  set: {other: '{{1}}', other_folder: '{{3}}'}
  when: {source: '\b(static|sendFile|root|join|resolve)\b.*["''`/]{{other_folder}}["''/, ]+(build|dist|out)\b'}
  then:
    - set: {served_site: '{{other}}', served_output: '{{other}}{{2}}', is_front_end: 'yes', builds_front_end: 'yes'}
      add: {project.served: '{{other}}'}
      why: 'It serves {{served_output}}, so that front end is built with it.'
    - when: {build_script: '\b{{other_folder}}\b', 'project.variables_of_{{other}}': '(.*)'}
      set: {script_builds_site: 'yes', build_variables: '{{1}}'}
    - when: {'project.install_of_{{other}}': '(.*)'}
      unless: {build_script: '\bnpm (install|i|ci)\b'}
      add: {build: '{{1}}'}

- unless: lacks_node
  when: language
  then:
    # Without this setting, npm install would rewrite the lock file.
    - when: {build_script: '\bnpm (install|i)\b'}
      set: {build_variables: '{{build_variables}}npm_config_save=false '}
    - when: build_flags
      first: [{when: {manager: ^npm}, set: {build_flags: ' -- {{build_flags}}'}}, {set: {build_flags: ' {{build_flags}}'}}]
    - when: generate_command
      add: {own_build: '{{generate_command}}'}
    - first:
        - when: [is_parent, is_library]
          unless: has_assets
        - when: nx_command
          set: {build_command: '{{cd}}{{build_variables}}{{nx_command}}'}
        - when: build_name
          set: {build_command: '{{cd}}{{build_variables}}{{run_script}} {{build_name}}{{build_flags}}'}
        - when: compile
          set: {build_command: '{{cd}}{{compile}}'}
        - when: {command: '\bnode (\./)?(dist|build|lib|out)/', package: '{{has}}typescript='}
          file: tsconfig.json
          set: {build_command: '{{cd}}npx tsc'}
    - when: build_command
      add: {own_build: '{{build_command}}'}
    - when: {dir: ., project.served: '^{{dir}}$'}
      set: {is_library: 'yes', is_served_front_end: 'yes', 'project.build_of_{{dir}}': '{{own_build}}'}
    - when: in_workspace
      each: {package: '{{has}}([@A-Za-z0-9_./-]+)='}
      add: {group.dependencies: '{{2}}', own_dependencies: '{{2}}'}
    - when: {workspace: '', package: '^name=([@A-Za-z0-9_./-]+)$'}
      set: {package_name: '{{1}}'}

# The packages of a workspace that others depend on are built first.
- when: {package_name: '', group.dependencies: '^{{package_name}}$'}
  set: {'group.build_of_{{package_name}}': '{{own_build}}', 'group.needs_of_{{package_name}}': '{{own_dependencies}}'}
  add: {group.waiting: '{{package_name}}'}
  unless: {package: '^scripts\.start=', site: ''}
  then:
    - set: {is_library: 'yes'}
      unset: [command, problem]
    - when: {release: prisma}
      add: {project.steps: '{{path}} has migrations: add "prisma migrate deploy" for that directory to "release" in one service'}

# Each pass takes the packages that wait for no other package. The last pass also takes those of a cycle.
- when: group.waiting
  set: {passes: 123456789z}
  each: {passes: '(.)'}
  then:
    - set: {pass: '{{1}}'}
      each: {group.waiting: '(.+)'}
      then:
        - set: {member: '{{1}}'}
          unset: is_blocked
          when: {'group.needs_of_{{1}}': '\`((.|\n)+)', pass: '[0-9]'}
          then:
            - set: {member_needs: '{{1}}'}
              each: {member_needs: '(.+)'}
              when: {group.waiting: '^{{1}}$'}
              then: [{set: {is_blocked: 'yes'}}]
        - unless: is_blocked
          replace: [group.waiting, '^{{member}}$', '']
          when: {'group.build_of_{{member}}': '\`((.|\n)+)'}
          add: {group.libraries: '{{1}}'}

- unless: lacks_node
  when: language
  then:
    - when: {in_workspace: '', group.libraries: ''}
      add: {build: '{{group.libraries}}'}
    - when: {served_site: '', 'project.build_of_{{served_site}}': '\`((.|\n)+)'}
      unless: script_builds_site
      add: {build: '{{1}}'}
    - add: {build: '{{own_build}}'}

# Variables with these prefixes are copied into the browser's files by the build. The others are read by the server.
- when: {language: node}
  unless: [is_library, problem]
  set: {in_browser: '(VITE|REACT_APP|NEXT_PUBLIC|VUE_APP|GATSBY|EXPO_PUBLIC)_[A-Z0-9_]+'}
  load: {env_files: '.env{,.production}'}
  then:
    - each: {source: '\benv\.({{in_browser}})'}
      unless: {env_files: '^{{1}} *='}
      add: {build_inputs: '{{1}}'}
    - load: {env_example: '.env{,.example,.sample}'}
      each: {env_example: '^({{in_browser}})'}
      add: {provided: '{{1}}'}
    - each: {source: 'import *\{([^}]*)} *from *["'']\$env/static/'}
      set: {imported: '{{1}}'}
      then: [{each: {imported: '([A-Z][A-Z0-9_]+)'}, add: {build_inputs: '{{1}}', provided: '{{1}}'}}]
    # Auth.js reads these variables itself. The secret is generated as if the source named it.
    - when: {libraries: '\.(next-auth|@auth/(sveltekit|express))='}
      unless: site
      add: {source: env.AUTH_SECRET, env: 'AUTH_TRUST_HOST: ''true''', provided: AUTH_TRUST_HOST}
      then:
        - when: {libraries: '\.next-auth=[~^]?[1-4]\.'}
          add: {source: env.NEXTAUTH_SECRET}
        - when: {project.host: '^[A-Za-z0-9.-]+$', libraries: '\.next-auth='}
          add: {env: 'NEXTAUTH_URL: https://{{project.host}}', provided: NEXTAUTH_URL}
    - when: build_inputs
      add: {steps: 'The build of {{folder}} reads these variables, so export those that it needs before you deploy: {{build_inputs|list}}'}
    - each: {source: '(if *\(!process\.env\.([A-Z][A-Z0-9_]+)\) *\{?[[:space:]]*(throw|process\.exit)|getOrThrow(<[a-z]+>)?\(["'']([A-Z][A-Z0-9_]+))'}
      add: {required: '{{2}}{{5}}'}
    - each: {source: '\bprocess\.env\.([A-Z][A-Z0-9_]+)(!? *[,;)}]|!?$| as )'}
      set: {variable: '{{1}}'}
      unless: {variable: '^({{in_browser}}|CI|DEBUG|PWD|TZ|PUBLIC_URL|NETLIFY|VERCEL|(NODE|NEXT|VERCEL|JEST|DEV|TEST)_.*)$'}
      add: {mentioned: '{{variable}}'}
    - when: {package: '^scripts\.((db:)?migrate(:up|:latest|:deploy)?|migration:run)=(.*)'}
      unless: [release, site, process]
      add: {steps: 'To migrate the database of {{folder}} before each release, set "release" to the command of the script "{{1}}"'}

- when: {language: node}
  unless: [is_library, problem]
  first:
    - when: site
      set: {template: static.yaml, upload: '{{dir}}{{site}}', is_front_end: 'yes'}
      default: {spa: 'false'}
      why: 'The build writes the site to {{site}}, and only that directory is served.'
    - when: is_next
      set: {template: next.yaml, command: '. .flotilla/env.sh && {{command}}'}
      add: {support: [prepare.cjs, env.sh, gateway.cjs], bundle: '{{cd}}node .flotilla/prepare.cjs --next'}
    - set: {template: node.yaml, enter: '', below: '', runtime_flag: ''}
      then:
        - when: {command: '\bbun '}
          set: {runtime_flag: ' --bun'}
        - add: {support: [prepare.cjs, env.sh, gateway.cjs], bundle: '{{cd}}node .flotilla/prepare.cjs{{runtime_flag}}'}
        - when: {served_site: '', dir: '^(.+)/$'}
          set: {below: '{{1}}/', enter: 'cd {{1}} && ', upload: .}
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
            - when: {command: '^node \.output/server/index\.mjs$'}
              unless: release
            - when: in_workspace
              add: {include: ['**/node_modules', '**/dist', '**/build', '**/lib', '**/generated']}
            - when: outer_workspace
              add: {include: ['**/node_modules', '**/dist', '**/build', '**/lib', '**/generated']}
            - when: {command: '^node ', libraries: '\`\'''}
              unless: release
            - add: {include: '{{below}}node_modules'}
        # A server's command need not name the directories that the build writes.
        - when: own_build
          add: {outputs: [dist, build, public]}
          then:
            - when: {command: '\bnode (\./)?(lib|out|bin|\.output)(/|$)'}
              add: {outputs: '{{2}}'}
            - when: generate_command
              add: {outputs: '**/generated'}
            - when: {build_script: '(\bcd|--prefix) ([A-Za-z0-9_-]+)'}
              add: {outputs: ['{{2}}/build', '{{2}}/dist']}
        - each: {outputs: '(.+)'}
          add: {include: '{{below}}{{1}}'}
        - when: served_site
          add: {include: '{{served_output}}'}
        - when: {build_script: 'next build'}
          add: {include: '{{below}}.next', writable: '{{below}}.next'}
        - when: {command: '\b(npm|yarn|pnpm) '}
          add: {steps: 'The command of {{folder}} runs {{1}}: install that program on the nodes, or name the server''s own command in "run"'}
        - set: {command: '{{enter}}. .flotilla/env.sh && {{command}}'}
        - when: release
          set: {release: '{{enter}}. .flotilla/env.sh && {{release}}'}
